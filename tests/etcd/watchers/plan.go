package main

// The keys of the writers in tests/src/workload.rs and tests/tools/src/watchers/bundles.rs.
const (
	first      = "\x00"
	toTheEnd   = "\x00"
	oneKey     = "run/0000000003"
	deletedKey = "run/0000000015"
	bundles    = "set/"
	afterThem  = "set0"
)

// plan says who watches what. Every member has watchers that know no other member and never close their call, so that some go
// through whatever happens to it.
func plan(endpoints []string, clients *clients) []*watcher {
	everything := opened{Key: first, End: toTheEnd, PrevKV: true, Created: true}
	ofBundles := opened{Key: bundles, End: afterThem, Created: true}
	withoutDeletes, onlyDeletes := ofBundles, ofBundles
	withoutDeletes.NoDeletes, onlyDeletes.NoPuts, onlyDeletes.PrevKV = true, true, true
	needingALeader := opened{Key: oneKey, Created: true, NeedsLeader: true}

	var all []*watcher
	var anyOne []way
	for number, endpoint := range endpoints {
		bound := []way{{clients.pinned[number], endpoint}}
		anyOne = append(anyOne, bound...)
		all = append(all,
			&watcher{name: "everything through " + endpoint, request: everything, ways: bound, standsFor: endpoint},
			&watcher{name: "puts of bundles from now on through " + endpoint, request: withoutDeletes, start: now, ways: bound},
			&watcher{name: "a key while there is a leader through " + endpoint, request: needingALeader, ways: bound})
	}
	shared, slow := []way{{clients.shared, ""}}, []way{{clients.slow, ""}}
	return append(all,
		&watcher{name: "a key", request: opened{Key: deletedKey, PrevKV: true}, ways: shared},
		&watcher{name: "deletions of bundles", request: onlyDeletes, ways: shared},
		&watcher{name: "some keys", request: opened{Key: "run/", End: oneKey, PrevKV: true}, ways: shared},
		&watcher{name: "bundles in parts", request: opened{Key: bundles, End: afterThem, PrevKV: true}, ways: shared, fragment: true},
		&watcher{name: "everything, read slowly", request: everything, ways: slow},
		&watcher{name: "bundles, read slowly", request: opened{Key: bundles, End: afterThem, PrevKV: true}, ways: slow},
		&watcher{name: "deletions, read slowly", request: onlyDeletes, ways: slow},
		&watcher{name: "everything, in turns through each member", request: everything, ways: anyOne, closes: true},
		&watcher{name: "a key, again and again", request: opened{Key: oneKey}, ways: shared, closes: true},
		&watcher{name: "bundles, again and again from now on", request: ofBundles, start: now, ways: anyOne, closes: true},
		&watcher{name: "bundles, again and again from far back", request: opened{Key: bundles, End: afterThem, PrevKV: true, Created: true},
			start: back, ways: append(shared, anyOne...), closes: true})
}
