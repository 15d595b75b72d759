package outriggertest

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"

	"outrigger.dev/client/wire"
)

const upgradeReplicas = 16

type buildName string

const oldBuild, newBuild buildName = "the old build", "the new build"

// stage runs one log of an upgrade. It compares replicas that restart as either build with a reference that never restarts.
type stage struct {
	upgrade   Upgrade
	commands  [][]byte
	log       []*wire.Command
	reference buildName
	random    *rand.Rand

	// results and states are the reference's, by command.
	results [][]byte
	states  []fingerprint
}

// fingerprint has a state's digest, or else how often each byte occurs in its saved form, which does not depend on the order of a map.
type fingerprint struct {
	digest string
	counts [256]uint32
}

// process is a replica between two restarts.
type process struct {
	*replica
	build buildName
	// origin describes the state that it loaded, if any.
	origin string
}

// insertRise raises the version after count commands. Only the new build can then apply the whole log.
func (s *stage) insertRise(count int) {
	s.commands = slices.Insert(s.commands, count, nil)
	s.log = slices.Insert(s.log, count, &wire.Command{Term: 1, Skipped: true})
	for i := count; i < len(s.log); i++ {
		s.log[i].Number, s.log[i].Version = uint64(i+1), s.upgrade.New.Start.Version
	}
	s.reference = newBuild
}

func (s *stage) run() ([][]byte, error) {
	s.results, s.states = nil, nil
	for index := range upgradeReplicas {
		if err := s.runReplica(index); err != nil {
			return nil, err
		}
	}
	return s.results, nil
}

// runReplica applies the whole log. Replica 1 is the new build and never restarts, 2 and 3 change builds after every command, and the rest at random.
func (s *stage) runReplica(index int) error {
	first := newBuild
	if index == referenceReplica {
		first = s.reference
	} else if index%2 == 0 && s.allowsOld(0) {
		first = oldBuild
	}
	p := s.newProcess(first)
	defer func() { _ = p.close() }()
	if err := s.try(p, 0, p.start); err != nil {
		return err
	}
	for at := range s.log {
		if err := s.apply(p, at); err != nil {
			return err
		}
		next, mustUpgrade := newBuild, p.build == oldBuild && !s.allowsOld(at+1)
		if p.build == newBuild && s.allowsOld(at+1) {
			next = oldBuild
		}
		if mustUpgrade || index == 2 || index == 3 || index > 3 && s.random.IntN(4) == 0 {
			previous := p
			p = s.newProcess(next)
			err := s.transfer(previous, p, at)
			if _ = previous.close(); err != nil {
				return err
			}
		}
		if err := s.compareState(p, at); err != nil {
			return err
		}
	}
	return nil
}

// allowsOld reports whether the old build may apply the command at this index, or run at the end of the log.
func (s *stage) allowsOld(at int) bool {
	return s.log[min(at, len(s.log)-1)].Version == s.upgrade.Old.Start.Version
}

func (s *stage) newProcess(name buildName) *process {
	build := s.upgrade.New
	if name == oldBuild {
		build = s.upgrade.Old
	}
	return &process{replica: &replica{newMachine: build.New, options: build.Start}, build: name}
}

// apply compares a command's result with the reference's, or records it if there is none yet.
func (s *stage) apply(p *process, at int) error {
	var result []byte
	err := s.try(p, at, func() (err error) {
		result, err = p.apply(s.log[at])
		return err
	})
	if at == len(s.results) {
		s.results = append(s.results, result)
	}
	if err != nil || bytes.Equal(result, s.results[at]) {
		return err
	}
	return s.fault(p, at, fmt.Errorf("returned %s, but a replay by %s returned %s", quote(result), s.reference, quote(s.results[at])))
}

// compareState is like apply for the state. Two builds may save equal states differently, so the reference's build loads the state first.
func (s *stage) compareState(p *process, at int) error {
	got, err := s.fingerprint(p, at)
	if err != nil {
		return err
	}
	if at == len(s.states) {
		s.states = append(s.states, got)
	}
	want, suspect := s.states[at], p
	if got.digest != "" && want.digest != "" && got != want {
		return s.fault(p, at, fmt.Errorf("has a different digest than %s after a replay", s.reference))
	}
	if p.build != s.reference {
		loaded := s.newProcess(s.reference)
		defer loaded.close()
		if err := s.transfer(p, loaded, at); err != nil {
			return err
		}
		if got, err = s.fingerprint(loaded, at); err != nil {
			return err
		}
		// Replica 1 shows that the new build's own states load, so a later difference comes from the process's own load.
		if p.origin == "" {
			suspect = loaded
		}
	}
	if got != want {
		return s.fault(suspect, at, fmt.Errorf("has a different state than %s after a replay", s.reference))
	}
	return nil
}

func (s *stage) fingerprint(p *process, at int) (found fingerprint, err error) {
	err = s.try(p, at, func() error {
		if found.digest = string(p.digest()); found.digest != "" {
			return nil
		}
		found.counts, err = p.savedCounts()
		return err
	})
	return found, err
}

func (p *process) savedCounts() (counts [256]uint32, err error) {
	p.doing = fmt.Sprintf("save after command %d", p.position)
	data, err := p.sessions.SaveData()
	for _, value := range data {
		counts[value]++
	}
	return counts, err
}

// checkVersionIsUsed finds a new layout that is saved before the rise, even if the old build loads it by ignoring fields.
func (s *stage) checkVersionIsUsed(rise int) error {
	if rise == 0 {
		return nil
	}
	var failed error
	saved := func(build buildName, commands int) (counts [256]uint32) {
		p := s.newProcess(build)
		defer p.close()
		failed = errors.Join(failed, s.try(p, rise, func() error {
			err := p.start()
			for i := 0; i < commands && err == nil; i++ {
				_, err = p.apply(s.log[i])
			}
			if err == nil {
				counts, err = p.savedCounts()
			}
			return err
		}))
		return counts
	}
	old, early := saved(oldBuild, rise), saved(newBuild, rise)
	if old != early && old == saved(oldBuild, rise) && early == saved(newBuild, rise+1) && failed == nil {
		return s.fault(s.newProcess(newBuild), rise-1, errors.New("ignores its version when it saves: it writes the same before and after the rise, and not what the old build writes"))
	}
	return failed
}

// transfer starts one process from the state of another.
func (s *stage) transfer(from, to *process, at int) error {
	var saved []byte
	err := s.try(from, at, func() (err error) {
		saved, err = from.save()
		return err
	})
	if err != nil {
		return err
	}
	to.origin = fmt.Sprintf(", given the state that %s saved after command %d,", from.build, at+1)
	to.version = from.version
	return s.try(to, at, func() error {
		if err := to.start(); err != nil {
			return err
		}
		return to.catchUp(saved, at+1)
	})
}

// try calls the state machine, and names the operation in which it failed or panicked.
func (s *stage) try(p *process, at int, call func() error) error {
	if err := catch(call); err != nil {
		return s.fault(p, at, fmt.Errorf("failed to %s: %w", p.doing, err))
	}
	return nil
}

func (s *stage) fault(p *process, at int, what error) error {
	phase := Mixed
	switch {
	case s.log[at].Skipped:
		phase = Rise
	case !s.allowsOld(at):
		phase = AfterRise
	case p.build == oldBuild && p.origin != "":
		phase = Rollback
	}
	cause := fmt.Errorf("%s%s %w", p.build, p.origin, what)
	return &UpgradeError{Phase: phase, Number: uint64(at + 1), Command: s.commands[at], Seed: s.upgrade.Seed, cause: cause}
}
