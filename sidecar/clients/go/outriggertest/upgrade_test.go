package outriggertest

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"

	outrigger "outrigger.dev/client"
)

// seats sells seats. Version 2 adds a cancellation, a count of commands, and a layout that other builds load as empty.
type seats struct {
	bug   string
	sold  map[string]bool
	count int
}

type savedSeats struct {
	Sold, Hall []string
	Count      int
}

func (s *seats) Apply([]byte) []byte { panic("the library must call ApplyWithContext") }

func (s *seats) ApplyWithContext(c outrigger.ApplyContext, command []byte) []byte {
	return s.ApplyVersion(c, command, 0)
}

func (s *seats) ApplyVersion(c outrigger.ApplyContext, command []byte, version uint32) []byte {
	if version == 2 || s.bug == "counts early" {
		s.count++
	}
	switch verb, seat, _ := strings.Cut(string(command), " "); {
	case verb == "sell":
		s.sold[seat] = true
	case verb == "cancel" && (version == 2 || s.bug == "cancels early"):
		delete(s.sold, seat)
	case verb == "cancel" && s.bug == "rejects":
		return []byte("unknown")
	case verb == "count":
		return fmt.Appendf(nil, "%d at %d", len(s.sold), version)
	}
	return []byte("ok")
}

func (s *seats) Save() []byte {
	var saved bytes.Buffer
	_ = s.SaveVersion(&saved, 0)
	return saved.Bytes()
}

func (s *seats) Load(state []byte) error {
	if s.sold, s.count = map[string]bool{}, 0; state == nil {
		return nil
	}
	return s.LoadVersion(bytes.NewReader(state), 0)
}

func (s *seats) SaveVersion(w io.Writer, version uint32) error {
	var saved savedSeats
	for seat := range s.sold {
		saved.Sold = append(saved.Sold, seat)
	}
	if version == 2 || s.bug == "saves early" {
		saved = savedSeats{Hall: saved.Sold, Count: s.count}
	}
	if s.bug == "one layout" {
		all := append(saved.Sold, saved.Hall...)
		saved = savedSeats{all, all, s.count}
	}
	return json.NewEncoder(w).Encode(saved)
}

func (s *seats) LoadVersion(r io.Reader, version uint32) error {
	if s.bug == "panics" {
		panic("unknown layout")
	}
	var saved savedSeats
	err := json.NewDecoder(r).Decode(&saved)
	if version == 2 || s.bug == "forgets old layout" {
		saved.Sold = saved.Hall
	}
	for _, seat := range saved.Sold {
		s.sold[seat] = true
	}
	if s.bug != "forgets count" {
		s.count = saved.Count
	}
	return err
}

func (s *seats) DigestVersion(uint32) []byte {
	_, digest, _ := strings.Cut(s.bug, "digests ")
	return []byte(digest)
}

func seatsBuild(minVersion, version uint32, bug string) Build {
	return Build{
		New:   func() outrigger.StateMachine { return &seats{bug: bug, sold: map[string]bool{}} },
		Start: outrigger.StartOptions{MinVersion: minVersion, Version: version},
	}
}

func commaSeparated(text string) [][]byte {
	return bytes.Split([]byte(text), []byte(","))
}

func TestACorrectUpgradeReturnsTheResultsFromBothSidesOfTheRise(t *testing.T) {
	commands := commaSeparated("sell a,sell b,count")
	for want, upgrade := range map[string]Upgrade{
		"ok,ok,2 at 1,ok,1 at 2": {Old: seatsBuild(1, 1, ""), New: seatsBuild(1, 2, ""), Commands: commands},
		"ok,ok,2 at 0,ok,2 at 0": {Old: seatsBuild(0, 0, ""), New: seatsBuild(0, 0, ""), Commands: commands},
		"ok,0 at 2":              {Old: seatsBuild(0, 0, ""), New: seatsBuild(0, 2, "")},
	} {
		upgrade.NewCommands = commaSeparated("cancel a,count")
		if got := bytes.Join(CheckUpgrade(t, upgrade), []byte(",")); string(got) != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestAnUnsafeUpgradeNamesItsPhaseAndCommand(t *testing.T) {
	first, undeclared := seatsBuild(1, 1, ""), seatsBuild(0, 0, "")
	for i, c := range []struct {
		old, next Build
		phase     Phase
		text      string
	}{
		{first, seatsBuild(1, 2, "saves early"), Rollback, `in a rollback, at command 1, "sell a"`},
		{undeclared, seatsBuild(0, 0, "saves early"), Rollback, `command 1, "sell a"`},
		{first, seatsBuild(1, 2, "cancels early"), Rollback, `command 3, "cancel a"`},
		{undeclared, seatsBuild(0, 0, "cancels early"), Rollback, `command 3, "cancel a"`},
		{seatsBuild(0, 0, "rejects"), undeclared, Mixed, `the old build returned "unknown"`},
		{first, seatsBuild(1, 2, "forgets old layout"), Mixed, "that the old build saved"},
		{first, seatsBuild(1, 2, "panics"), Mixed, "failed to load the state after command 1: panic: unknown layout"},
		{seatsBuild(1, 1, "digests a"), seatsBuild(1, 2, "digests b"), Mixed, "different digest"},
		{first, seatsBuild(1, 2, "one layout"), Mixed, "ignores its version"},
		{first, seatsBuild(1, 2, "counts early"), Rise, "at the rise, command 3"},
		{first, seatsBuild(1, 2, "forgets count"), AfterRise, `command 4, "cancel a"`},
	} {
		_, err := RunUpgrade(Upgrade{Old: c.old, New: c.next, Commands: commaSeparated("sell a,sell b"), NewCommands: commaSeparated("cancel a")})
		if found, isFound := errors.AsType[*UpgradeError](err); !isFound || found.Phase != c.phase || !strings.Contains(err.Error(), c.text) {
			t.Errorf("case %d: %v", i, err)
		}
	}
}

func TestBuildsWithoutACommonVersionAreRefused(t *testing.T) {
	_, err := RunUpgrade(Upgrade{Old: seatsBuild(1, 1, ""), New: seatsBuild(2, 2, ""), Commands: commaSeparated("count")})
	if err == nil || !strings.Contains(err.Error(), "add version 1") {
		t.Fatal(err)
	}
}

func TestASingleBuildIsCheckedAtItsNewestVersion(t *testing.T) {
	build := seatsBuild(1, 2, "")
	if results := Check(t, build.New, commaSeparated("sell a,count"), Options{Start: build.Start}); string(results[1]) != "1 at 2" {
		t.Fatalf("%q", results)
	}
}
