package serverfuzz

import (
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"
)

// declared returns what the first group of a pattern matches in the sources of packages under internal/proto.
func declared(t *testing.T, packages, pattern string) (found []string) {
	files, err := filepath.Glob("../../proto/" + packages + "/*.go")
	if err != nil {
		t.Fatal(err)
	}
	expression := regexp.MustCompile(pattern)
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if strings.HasSuffix(file, "_test.go") {
			continue
		}
		for _, m := range expression.FindAllSubmatch(text, -1) {
			found = append(found, string(m[1]))
		}
	}
	if len(found) == 0 {
		t.Fatalf("nothing in %s matches %s", packages, pattern)
	}
	return found
}

func TestEveryCallIsMade(t *testing.T) {
	if last := declared(t, "jsapi", `(\w+)\n\tcalls\n`)[0]; last != "AccountStreamCancelMove" {
		t.Errorf("the API has a new call; set lastCall to %s, here too, and add its body to requestTypes", last)
	}
	used := map[string]bool{}
	for _, request := range requestTypes {
		used[reflect.TypeOf(request).Name()] = true
	}
	for _, name := range declared(t, "jsapi", `(?m)^type ([A-Z]\w*Request) struct`) {
		if !used[name] {
			t.Errorf("no step sends a jsapi.%s; add it to requestTypes", name)
		}
	}
}

func TestEveryHeaderFieldIsSent(t *testing.T) {
	used := map[string]bool{}
	for _, purpose := range fields {
		for _, f := range purpose {
			used[f.name] = true
		}
	}
	for _, name := range declared(t, "*", `= "((?:Nats|Nmqtt|Dunlin|KV)-[\w-]*\w)"`) {
		if !used[name] {
			t.Errorf("no step sends the header field %s; add it to fields", name)
		}
	}
}
