package outrigger

import (
	"cmp"
	"io"
	"math/rand/v2"
	"reflect"
	"time"

	"outrigger.dev/client/wire"
)

const (
	maxMachineNameBytes = 256
	maxLayers           = 64
)

// StateMachine is what an application replicates. It is called by one goroutine at a time.
type StateMachine interface {
	// Apply applies a command and returns its result, of at most 512 KiB. Reject a bad command with a result: a panic ends every replica.
	Apply(command []byte) []byte
	// Save returns the whole state. Another process, perhaps of another build, loads it: see [Versioned].
	Save() []byte
	// Load replaces the whole state; nil is the empty one.
	Load(state []byte) error
}

// Durable is a StateMachine whose state is on disk, so that a new process resumes from the last Commit.
//
// The records include the application version. A build that does not support it leaves the state untouched while the member refuses that build. Once
// the member accepts it, the library calls Load(nil) and takes the member's state.
type Durable interface {
	StateMachine
	// Commit atomically persists all changes since the last Commit together with these records. A nil value deletes one; isNew deletes all others.
	Commit(records map[string][]byte, isNew bool) error
	// Records returns all records.
	Records() (map[string][]byte, error)
}

// ContextApplier is an optional interface of a [StateMachine] that needs a clock or random numbers.
type ContextApplier interface {
	// ApplyWithContext is called instead of Apply.
	ApplyWithContext(c ApplyContext, command []byte) []byte
}

// ApplyContext describes a command. It is the same on every replica and in every replay.
type ApplyContext struct {
	// Number is the command's position in the log, from 1. Retried and skipped commands leave gaps. Numbers repeat after a backup is restored, so give
	// other systems the FencingToken instead.
	Number uint64
	// Time is in UTC, has millisecond precision and never decreases. It is the Unix epoch for a stored command without a time.
	Time time.Time
	// Seed is random, but not secret. It equals Number for a stored command without a seed.
	Seed uint64
}

// FencingToken returns (Time in milliseconds << 20) + Number, which rises with every command. It also rises across a restore, because the clock does.
// It fits an int64 but not a float64, so send it as a string in JSON. For a command without a time it equals Number.
func (c ApplyContext) FencingToken() uint64 {
	return uint64(max(c.Time.UnixMilli(), 0))<<20 + c.Number
}

// Rand returns a new generator that is seeded with Seed. Its sequence is specific to Go; replicas in several languages must use Seed directly.
func (c ApplyContext) Rand() *rand.Rand {
	return rand.New(rand.NewPCG(c.Seed, 0))
}

// Digester is an optional interface of a [StateMachine]. The members compare digests to detect states that differ although all results agree.
type Digester interface {
	// Digest returns the same bytes for equal states, on every replica and after a load. Commands and reads wait while it runs. An empty digest is not
	// compared; one of more than 1 KiB is replaced by its SHA-256.
	Digest() []byte
}

// StreamSaver is an optional interface of a [StateMachine] with a large state. Implement it together with [StreamLoader], and see [Streaming].
//
// The library buffers the state in an unlinked file in [os.TempDir], or in memory if it cannot write there. In a pod with a read-only root filesystem,
// mount an emptyDir at /tmp. Garbage from commands can still double the heap unless GOGC or GOMEMLIMIT is set.
type StreamSaver interface {
	// SaveStateTo is called instead of Save. Commands and reads wait while it runs, but not during the upload. w is buffered.
	SaveStateTo(w io.Writer) error
}

// StreamLoader is an optional interface of a [StateMachine] with a large state. The state is buffered as for a [StreamSaver].
type StreamLoader interface {
	// LoadStateFrom reads what SaveStateTo has written, once the whole state has arrived. States that Save has written still go to Load. The library
	// first calls Load(nil) to free the old state. r is buffered.
	LoadStateFrom(r io.Reader) error
}

type wrapper interface {
	Unwrap() StateMachine
}

// layers returns a state machine and those that it wraps, outermost first. An Unwrap that has another purpose may return nil or lead in a circle.
func layers(machine StateMachine) []StateMachine {
	all := []StateMachine{machine}
	for len(all) < maxLayers {
		outer, isWrapper := machine.(wrapper)
		if !isWrapper {
			break
		}
		if machine = outer.Unwrap(); machine == nil {
			break
		}
		all = append(all, machine)
	}
	return all
}

// optional finds the outermost implementation of T among a state machine and those that it wraps.
func optional[T any](machine StateMachine) (found T, isFound bool) {
	for _, layer := range layers(machine) {
		if found, isFound = layer.(T); isFound {
			break
		}
	}
	return found, isFound
}

// machineName is the innermost state machine's type name, without its package. It is empty for an unnamed type.
func machineName(machine StateMachine) string {
	all := layers(machine)
	named := reflect.TypeOf(all[len(all)-1])
	if named.Kind() == reflect.Pointer {
		named = named.Elem()
	}
	return truncate(named.Name(), maxMachineNameBytes)
}

func contextOf(command *wire.Command) ApplyContext {
	return ApplyContext{
		Number: command.Number,
		Time:   time.UnixMilli(int64(command.TimeMillis)).UTC(),
		Seed:   cmp.Or(command.Seed, command.Number),
	}
}
