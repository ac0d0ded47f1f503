package config

import (
	"fmt"
	"time"

	"dunlin/internal/proto/conflang"
)

var onOffWords = []string{"enabled", "enable", "disabled", "disable"}

var compressionKey = &key{name: "compression", takes: tBool | tStr | tMap, doc: "Compression: off, accept, s2_fast, s2_better, s2_best or s2_auto.", inner: &schema{title: "compression", keys: []*key{
	{name: "mode", takes: tStr, doc: "The mode."},
	{name: "rtt_thresholds", alias: []string{"thresholds", "rtts", "rtt"}, takes: tStrs, doc: "Round trip times at which s2_auto changes the level.", check: checkDurations},
}}}

func checkDurations(v *conflang.Value) string {
	for _, s := range strs(v) {
		if _, err := time.ParseDuration(s); err != nil {
			return fmt.Sprintf("%q is not a duration; expected a number with a unit, such as \"10ms\"", s)
		}
	}
	return ""
}

func checkURLs(v *conflang.Value) string {
	for _, s := range strs(v) {
		u, err := serverURL(s)
		if err != nil || u.Host == "" && u.Opaque == "" && u.Path == "" {
			return "an entry is not a URL; expected the form nats://user:password@host:port"
		}
	}
	return ""
}
