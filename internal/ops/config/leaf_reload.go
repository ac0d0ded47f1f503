package config

import (
	"net/url"
	"reflect"
	"slices"
	"strings"
)

// leafOptions are the keys of the leafnodes block. Hubs may come and go; whether there may be any may not change.
func leafOptions() []option {
	all := leafKeys.options("leafnodes.", neverReloads, func(o *Options) any { return &o.LeafNodes })
	return append(all,
		option{"leafnodes", false, true, func(o *Options) any { return o.LeafNodes.Enabled() }},
		option{"leafnodes.authorization", true, true, func(o *Options) any { return [2]any{o.LeafNodes.Auth, o.LeafNodes.AuthTimeout} }},
		option{"leafnodes.remotes", true, true, func(o *Options) any { return o.LeafNodes.Remotes }},
		option{"leafnodes.compression", true, false, func(o *Options) any { return o.LeafNodes.Compression }},
		option{"leafnodes.tls", false, true, func(o *Options) any { return o.LeafNodes.TLS != nil }},
		option{"leafnodes.tls", true, true, func(o *Options) any { return o.LeafNodes.TLS }},
	)
}

// SameHub reports whether two remotes are one: a reload then changes it, instead of ending one and beginning another.
func (r *RemoteLeaf) SameHub(other *RemoteLeaf) bool {
	return r.Account == other.Account && r.Credentials == other.Credentials && r.Nkey == other.Nkey &&
		slices.EqualFunc(r.URLs, other.URLs, func(a, b *url.URL) bool { return a.String() == b.String() })
}

// remoteUnsupported names what only a restart can change of remotes that stay.
func remoteUnsupported(old, new *Options) (unsupported []Change) {
	before := slices.Clone(old.LeafNodes.Remotes)
	for _, r := range new.LeafNodes.Remotes {
		at := slices.IndexFunc(before, r.SameHub)
		if at < 0 {
			continue
		}
		was := before[at]
		before = slices.Delete(before, at, at+1)
		for _, k := range leafRemoteKeys.keys {
			if k.restart && k.bind != nil && !same(reflect.ValueOf(k.bind(was)).Elem().Interface(), reflect.ValueOf(k.bind(r)).Elem().Interface()) {
				unsupported = append(unsupported, Change{Name: "leafnodes.remotes." + k.name})
			}
		}
		if (was.TLS != nil) != (r.TLS != nil) || r.TLS != nil && was.TLS.Timeout != r.TLS.Timeout {
			unsupported = append(unsupported, Change{Name: "leafnodes.remotes.tls"})
		}
		if was.Migrate != r.Migrate || was.MigrateDelay != r.MigrateDelay {
			unsupported = append(unsupported, Change{Name: "leafnodes.remotes.jetstream_cluster_migrate"})
		}
		if !reflect.DeepEqual(was.Proxy, r.Proxy) {
			unsupported = append(unsupported, Change{Name: "leafnodes.remotes.proxy"})
		}
	}
	slices.SortFunc(unsupported, func(a, b Change) int { return strings.Compare(a.Name, b.Name) })
	return slices.Compact(unsupported)
}
