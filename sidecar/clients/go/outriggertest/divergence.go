package outriggertest

import "fmt"

// Kind says what differs between two replicas.
type Kind string

const (
	// Result is a command's result.
	Result Kind = "result"
	// Digest is the state's digest after a command.
	Digest Kind = "digest"
	// SavedState is the saved state after a command; see [Options.CompareSaved].
	SavedState Kind = "saved state"
)

// Divergence is the first difference between two replicas.
type Divergence struct {
	// Number is the command's index plus 1.
	Number  uint64
	Command []byte
	Kind    Kind
	// Replicas are the two that differ, and Values their results, digests or SHA-256 sums of the saved state.
	Replicas [2]int
	Values   [2][]byte
	// LastLoad describes the second replica's last load. It is empty if there was none, which means that Save and Load lose nothing here.
	LastLoad string
	// Seed is the value for [Options.Seed] that repeats the run.
	Seed uint64
}

func (d *Divergence) Error() string {
	cause := "Neither has loaded a state: look for map iteration, clocks, randomness, global variables, or a Save that changes the state."
	if d.LastLoad != "" {
		cause = fmt.Sprintf("Replica %d %s: look for a field that Save omits or Load does not replace.", d.Replicas[1], d.LastLoad)
	}
	return fmt.Sprintf("replicas %d and %d diverge at command %d, %s: the %s differs\n  replica %d: %s\n  replica %d: %s\n%s\nreplay with %s=%d",
		d.Replicas[0], d.Replicas[1], d.Number, quote(d.Command), d.Kind,
		d.Replicas[0], quote(d.Values[0]), d.Replicas[1], quote(d.Values[1]), cause, seedVariable, d.Seed)
}

// precedes prefers the earlier command, and then a divergence that no load can explain.
func (d *Divergence) precedes(other *Divergence) bool {
	return other == nil || d.Number < other.Number || d.Number == other.Number && d.LastLoad == "" && other.LastLoad != ""
}

func quote(value []byte) string {
	const maxBytes = 200
	if len(value) > maxBytes {
		return fmt.Sprintf("%q... (%d bytes)", value[:maxBytes], len(value))
	}
	return fmt.Sprintf("%q", value)
}
