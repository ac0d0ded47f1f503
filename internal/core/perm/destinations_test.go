package perm_test

import (
	"testing"

	"dunlin/internal/core/perm"
)

func TestPatternsAsDestinations(t *testing.T) {
	given, err := perm.Compile(&perm.Permissions{
		Publish:   &perm.Subjects{Allow: []string{"a.>", "b.*"}, Deny: []string{"a.secret.>"}},
		Subscribe: &perm.Subjects{Allow: []string{"in.*", "work q"}},
	})
	if err != nil {
		t.Fatal(err)
	}
	again, err := perm.Compile(given.Lists())
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range []*perm.Set{given, again} {
		for pattern, want := range map[string]bool{"a.open.>": true, "b.*": true, "a.>": false, "a.*.x": false, "b.>": false, "*.x": false} {
			if s.CanPublishAll([]byte(pattern)) != want {
				t.Errorf("CanPublishAll(%q) is %t", pattern, !want)
			}
		}
		for c, want := range map[[2]string]bool{{"in.*", ""}: true, {"work", "q"}: true, {"in.>", ""}: false, {"work", ""}: false} {
			if s.CanReceiveAll([]byte(c[0]), []byte(c[1])) != want {
				t.Errorf("CanReceiveAll(%q) is %t", c, !want)
			}
		}
	}
}

func TestCanPublishAllSeesBucketsOfDomains(t *testing.T) {
	set, err := perm.Compile(&perm.Permissions{Publish: &perm.Subjects{Deny: []string{"$KV.secret.>"}}})
	if err != nil {
		t.Fatal(err)
	}
	for pattern, want := range map[string]bool{
		"$JS.hub.API.$KV.*.k": false, "$JS.hub.API.$KV.secret.k": false, "*.*.*.*.secret.k": false, "$JS.>": false,
		"$JS.hub.API.$KV.open.>": true, "$JS.hub.API": true, "out.>": true,
	} {
		if set.CanPublishAll([]byte(pattern)) != want {
			t.Errorf("%s is allowed: %t", pattern, !want)
		}
	}
}
