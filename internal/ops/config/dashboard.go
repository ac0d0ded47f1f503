package config

import (
	"slices"
	"strings"

	"dunlin/internal/proto/conflang"
)

// Values of Options.Dashboard.
const (
	DashboardOn      = "on"
	DashboardNoLogin = "no_login"
	DashboardOff     = "off"
)

var dashboardModes = []string{DashboardOn, DashboardNoLogin, DashboardOff}

// setDashboard reads the key. Without quotes, on and off are booleans.
func setDashboard(_ *reader, o *Options, v *conflang.Value) {
	switch {
	case v.Kind != conflang.Bool:
		o.Dashboard = strings.ToLower(v.Str)
	case !v.Bool:
		o.Dashboard = DashboardOff
	default:
		o.Dashboard = DashboardOn
	}
	if o.Dashboard == DashboardOn {
		o.Dashboard = "" // so that a reload sees no change when the default is spelled out
	}
}

func (v *validation) dashboard() {
	switch mode := v.o.Dashboard; {
	case mode == "" || mode == DashboardOn:
	case !slices.Contains(dashboardModes, mode):
		v.fail("dashboard", "dashboard is %q; expected one of %s", mode, strings.Join(dashboardModes, ", "))
	case v.o.AnonymousDashboard:
		v.fail(v.later("dashboard", "anonymous_dashboard"), "anonymous_dashboard has no effect with dashboard: %s; expected only one of them", mode)
	}
}
