package outriggertest_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	outrigger "outrigger.dev/client"
	"outrigger.dev/client/outriggertest"
	"outrigger.dev/client/store"
)

// tags is a set with one selectable bug.
type tags struct {
	Set   map[string]bool
	Added int
	Stamp int64
	bug   string
}

func withBug(bug string) func() *tags {
	return func() *tags { return &tags{Set: map[string]bool{}, bug: bug} }
}

func (m *tags) Apply([]byte) []byte { panic("ApplyWithContext is called instead") }

func (m *tags) ApplyWithContext(c outrigger.ApplyContext, command []byte) []byte {
	switch verb, tag, _ := strings.Cut(string(command), " "); verb {
	case "add":
		m.Set[tag] = true
		m.Added++
	case "remove":
		delete(m.Set, tag)
	case "list":
		if m.bug == "map order" {
			return fmt.Append(nil, slices.Collect(maps.Keys(m.Set)))
		}
		return fmt.Append(nil, slices.Sorted(maps.Keys(m.Set)))
	case "count":
		return fmt.Append(nil, m.Added)
	case "year":
		if m.bug == "clock" {
			return fmt.Append(nil, time.Now().Year())
		}
		return fmt.Append(nil, c.Time.Year())
	case "stamp":
		if m.Stamp = c.Rand().Int64(); m.bug == "hidden randomness" {
			m.Stamp = rand.Int64()
		}
	case "bad":
		if m.bug == "panic" {
			panic("bad input")
		}
	}
	return nil
}

func (m *tags) Save() []byte {
	saved := *m
	if m.bug == "forgotten field" {
		saved.Added = 0
	}
	state, _ := json.Marshal(saved)
	return state
}

func (m *tags) Load(state []byte) error {
	if state == nil && m.bug != "no empty state" {
		*m = *withBug(m.bug)()
		return nil
	}
	if m.bug != "merging load" {
		clear(m.Set)
	}
	return json.Unmarshal(state, m)
}

type digested struct{ *tags }

func (m digested) Digest() []byte { return fmt.Append(nil, m.Set, m.Added, m.Stamp) }

var commands = func() (all [][]byte) {
	for line := range strings.SplitSeq("add a,add b,list,year,stamp,bad,count,remove a,add c,list", ",") {
		all = append(all, []byte(line))
	}
	return all
}()

func TestACorrectStateMachinePassesWithItsResults(t *testing.T) {
	for seed := range uint64(10) {
		options := outriggertest.Options{Seed: seed + 1, Replicas: 3 + int(seed%3), CompareSaved: true, RealClock: seed == 0}
		results := outriggertest.Check(t, func() digested { return digested{withBug("")()} }, commands, options)
		if got := fmt.Sprintf("%s", results); got != "[  [a b] 2025   2   [b c]]" {
			t.Fatal(got)
		}
	}
}

func TestEachBugIsFoundAtItsFirstCommand(t *testing.T) {
	for _, test := range []struct {
		bug                  string
		digest, compareSaved bool
		number               uint64
		kind                 outriggertest.Kind
		afterLoad            bool
	}{
		{bug: "map order", number: 3, kind: outriggertest.Result},
		{bug: "clock", number: 4, kind: outriggertest.Result},
		{bug: "forgotten field", number: 7, kind: outriggertest.Result, afterLoad: true},
		{bug: "forgotten field", digest: true, number: 1, kind: outriggertest.Digest, afterLoad: true},
		{bug: "merging load", number: 10, kind: outriggertest.Result, afterLoad: true},
		{bug: "hidden randomness", digest: true, number: 5, kind: outriggertest.Digest},
		{bug: "hidden randomness", compareSaved: true, number: 5, kind: outriggertest.SavedState},
	} {
		t.Run(test.bug, func(t *testing.T) {
			newMachine := func() outrigger.StateMachine {
				if test.digest {
					return digested{withBug(test.bug)()}
				}
				return withBug(test.bug)()
			}
			// The seed does not fix map order, so this test needs more rounds than the default to never fail by chance.
			_, err := outriggertest.Run(t, newMachine, commands, outriggertest.Options{Seed: 7, Rounds: 200, CompareSaved: test.compareSaved})
			found, isDivergence := errors.AsType[*outriggertest.Divergence](err)
			if !isDivergence || found.Number != test.number || found.Kind != test.kind || (found.LastLoad != "") != test.afterLoad {
				t.Fatal(err)
			}
			for _, part := range []string{"replicas 0 and ", fmt.Sprintf("command %d, %q", test.number, commands[test.number-1]), "OUTRIGGER_TEST_SEED=7"} {
				if !strings.Contains(err.Error(), part) {
					t.Errorf("%q is missing from: %v", part, err)
				}
			}
		})
	}
}

func TestAFailureNamesItsOperation(t *testing.T) {
	for bug, want := range map[string]string{
		"panic":          "replica 0 failed to apply command 6: panic: bad input",
		"no empty state": "replica 2 failed to empty its state with Load(nil)",
	} {
		if _, err := outriggertest.Run(t, withBug(bug), commands, outriggertest.Options{Seed: 7}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", bug, err)
		}
	}
}

func TestThePrintedSeedRepeatsTheRun(t *testing.T) {
	t.Setenv("OUTRIGGER_TEST_SEED", "")
	_, err := outriggertest.Run(t, withBug("forgotten field"), commands, outriggertest.Options{})
	first, isDivergence := errors.AsType[*outriggertest.Divergence](err)
	if !isDivergence {
		t.Fatal(err)
	}
	t.Setenv("OUTRIGGER_TEST_SEED", fmt.Sprint(first.Seed))
	if _, again := outriggertest.Run(t, withBug("forgotten field"), commands, outriggertest.Options{}); !reflect.DeepEqual(err, again) {
		t.Fatalf("%v\n%v", err, again)
	}
}

func TestACheckThatWouldTestNothingIsRefused(t *testing.T) {
	if _, err := outriggertest.Run(t, withBug(""), nil, outriggertest.Options{}); err == nil {
		t.Error("no commands passed")
	}
	for _, options := range []outriggertest.Options{{Replicas: 1}, {Rounds: -1}} {
		if _, err := outriggertest.Run(t, withBug(""), commands, options); err == nil {
			t.Errorf("%+v passed", options)
		}
	}
}

func TestAStoreExposesTheOptionalInterfacesOfItsStateMachine(t *testing.T) {
	newStore := func() *store.Store {
		opened, err := store.Open(filepath.Join(t.TempDir(), "state.db"), digested{withBug("hidden randomness")()})
		if err != nil {
			panic(err)
		}
		return opened
	}
	_, err := outriggertest.Run(t, newStore, commands, outriggertest.Options{Seed: 7, Rounds: 1})
	if found, isDivergence := errors.AsType[*outriggertest.Divergence](err); !isDivergence || found.Kind != outriggertest.Digest {
		t.Fatal(err)
	}
}
