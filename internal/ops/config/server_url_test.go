package config

import (
	"fmt"
	"strings"
	"testing"
)

// TestVariableWithoutBraces: it is not replaced in a URL. A password that only begins like one is not shown.
func TestVariableWithoutBraces(t *testing.T) {
	for _, file := range []string{
		`cluster { port: 1, routes: [%q] }`,
		`gateway { name: a, port: 2, gateways: [{name: b, url: %q}] }`,
		`leafnodes { remotes: [{url: %q}] }`,
	} {
		for credentials, warns := range map[string]bool{"u:$PW": true, "$PW": true, "u:$ecret": false, "u:a$PW": false} {
			text := fmt.Sprintf(file, "nats://"+credentials+"@h:1")
			o, err := Parse("x.conf", []byte(text))
			if err != nil {
				t.Fatal(err)
			}
			if got := fmt.Sprint(o.Warnings); strings.Contains(got, "write ${PW}") != warns || strings.Contains(got, "ecret") {
				t.Errorf("%s has the warnings %s", text, got)
			}
		}
	}
}
