package outriggertest

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	outrigger "outrigger.dev/client"
)

// Build is one release of a state machine.
type Build struct {
	// New returns an empty state machine, as for [Check].
	New func() outrigger.StateMachine
	// Start has the options that the release passes to [outrigger.StartWith], with its versions.
	Start outrigger.StartOptions
}

// Upgrade describes an upgrade from one build to another.
type Upgrade struct {
	Old, New Build
	// Commands are known to both builds, and are applied at the old build's version.
	Commands [][]byte
	// NewCommands follow the rise to the new build's version. They are also tried before it, because a rollback would replay them: until the rise, the
	// new build must treat them as the old one does. Builds that declare no versions have no rise.
	NewCommands [][]byte
	// Seed is like [Options.Seed].
	Seed uint64
}

// Phase is the part of an upgrade in which a check failed.
type Phase string

const (
	// Mixed has both builds at the old version, and the new one loads the old one's states.
	Mixed Phase = "with mixed builds"
	// Rollback has the old build load the new one's states before the rise.
	Rollback Phase = "in a rollback"
	// Rise raises the version, and saves and loads the state in its new layout.
	Rise Phase = "at the rise"
	// AfterRise applies the new commands on replicas that started before or after the rise.
	AfterRise Phase = "after the rise"
)

// UpgradeError says why an upgrade is unsafe.
type UpgradeError struct {
	Phase Phase
	// Number is the command's position, from 1. The rise takes a number too, and has no Command.
	Number  uint64
	Command []byte
	// Seed is the value for [Upgrade.Seed] that repeats the run.
	Seed uint64

	cause error
}

func (e *UpgradeError) Error() string {
	command := fmt.Sprintf("at command %d, %s", e.Number, quote(e.Command))
	if e.Phase == Rise {
		command = fmt.Sprintf("command %d", e.Number)
	}
	advice := "Check that each version's layout keeps every field that is in use at that version."
	if e.Phase == Mixed || e.Phase == Rollback {
		advice = "Declare a new version, and apply, save and digest as the old build does until it is in force."
	}
	return fmt.Sprintf("%s, %s: %v\n%s\nreplay with %s=%d", e.Phase, command, e.cause, advice, seedVariable, e.Seed)
}

func (e *UpgradeError) Unwrap() error {
	return e.cause
}

// CheckUpgrade fails the test if the builds differ or fail in any [Phase]. It returns the results of the commands and the new commands. Each build
// should pass [Check] first.
//
// States are compared by digest. Without one, the saved bytes are compared regardless of their order; implement [outrigger.Digester] if equal states
// save different contents, as with compression or a timestamp. Every command costs several saves and loads, so keep the state small.
func CheckUpgrade(t *testing.T, upgrade Upgrade) [][]byte {
	t.Helper()
	results, err := RunUpgrade(upgrade)
	if err != nil {
		t.Fatal(err)
	}
	return results
}

// RunUpgrade is [CheckUpgrade], but returns the error. It is an [*UpgradeError] unless the Upgrade itself is invalid.
func RunUpgrade(upgrade Upgrade) ([][]byte, error) {
	options, err := Options{Seed: upgrade.Seed}.withDefaults()
	if err = errors.Join(err, upgrade.validate()); err != nil {
		return nil, err
	}
	upgrade.Seed = options.Seed
	s := &stage{upgrade: upgrade, commands: slices.Concat(upgrade.Commands, upgrade.NewCommands), reference: oldBuild, random: rand.New(rand.NewPCG(options.Seed, 0))}
	if s.log, err = newLog(s.commands, upgrade.Old.Start.Version, s.random); err != nil {
		return nil, err
	}
	results, err := s.run()
	if err != nil || upgrade.New.Start.Version == upgrade.Old.Start.Version {
		return results, err
	}
	rise := len(upgrade.Commands)
	s.insertRise(rise)
	if results, err = s.run(); err != nil {
		return nil, err
	}
	if err := s.checkVersionIsUsed(rise); err != nil {
		return nil, err
	}
	return slices.Delete(results, rise, rise+1), nil
}

func (u Upgrade) validate() error {
	switch from, next := u.Old.Start.Version, u.New.Start; {
	case u.Old.New == nil || u.New.New == nil:
		return errors.New("Build.New is nil: set it in Upgrade.Old and Upgrade.New")
	case len(u.Commands)+len(u.NewCommands) == 0:
		return errors.New("there are no commands to check")
	case from < next.MinVersion || from > next.Version:
		return fmt.Errorf("the old build runs at version %d, and the new one supports %d to %d: add version %[1]d to it", from, next.MinVersion, next.Version)
	}
	return nil
}
