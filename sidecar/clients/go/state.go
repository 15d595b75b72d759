package outrigger

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"outrigger.dev/client/internal/appversion"
	"outrigger.dev/client/wire"
)

const (
	// tooLargeBytes is the length that a result is cut to, which the member reports as too large; a much longer one would end the stream.
	tooLargeBytes  = 512<<10 + 1
	maxDigestBytes = 1 << 10
	// sharedResultsBytes is the largest allocation that holds several results.
	sharedResultsBytes = 4 << 10
	// collectBytes is the size of a streamed state from which a load forces garbage collections. Left alone, the collector lets the heap double.
	collectBytes = 16 << 20
	// positionRecord has the cluster, and the number and the term of the last command.
	positionRecord = "position"
)

// state is the state machine with its sessions and its position in the log.
type state struct {
	machine                 StateMachine
	codec                   codec
	ignoresDigest           bool
	sessions                *sessions
	cluster, position, term uint64
	supported               appversion.Range
	// version is the application version in force at position.
	version uint32
	// needsReset says that the durable state has an unsupported version. The replica counts as empty, but keeps that state until a member accepts it.
	needsReset bool
	// applying is the number of the last command that apply began.
	applying uint64
	// replayUpTo is the last command that was committed when this process first connected; nil until then.
	replayUpTo *uint64
	// answers is memory that apply reuses, and ids has the command of each.
	answers []*wire.Answer
	ids     []commandID
}

func newState(machine StateMachine, options StartOptions) (state, error) {
	supported := appversion.Range{Min: options.MinVersion, Max: options.Version}
	if err := declareVersions(machine, supported); err != nil {
		return state{}, err
	}
	codec, err := newCodec(machine, options, supported)
	if err != nil {
		return state{}, err
	}
	s := state{machine: machine, codec: codec, ignoresDigest: options.IgnoreDigest, sessions: newSessions(), supported: supported}
	durable, isDurable := machine.(Durable)
	if !isDurable {
		return s, nil
	}
	records, err := durable.Records()
	if err != nil {
		return s, fmt.Errorf("the state's records cannot be read: %w", err)
	}
	if position, isThere := records[positionRecord]; isThere {
		if len(position) != 24 {
			return s, errors.New("the record of the position is none of this library's")
		}
		if s.version, err = appversion.Read(records); err != nil {
			return s, err
		}
		if s.needsReset = !supported.Contains(s.version); s.needsReset {
			return s, nil
		}
		s.cluster, s.position, s.term = binary.BigEndian.Uint64(position), binary.BigEndian.Uint64(position[8:]), binary.BigEndian.Uint64(position[16:])
	}
	s.sessions, err = sessionsIn(records)
	return s, err
}

func (s *state) isReplayed() bool {
	return s.replayUpTo != nil && *s.replayUpTo <= s.position
}

// apply returns answers that are valid until its next call.
func (s *state) apply(commands []*wire.Command) ([]*wire.Answer, error) {
	contextual, takesContext := optional[ContextApplier](s.machine)
	versioned, takesVersion := optional[VersionApplier](s.machine)
	for len(s.answers) < len(commands) {
		s.answers, s.ids = append(s.answers, new(wire.Answer)), append(s.ids, commandID{})
	}
	answers := s.answers[:len(commands)]
	var command wire.SessionCommand
	size, began := 0, time.Now()
	// Small results share allocations.
	var spare []byte
	for i, given := range commands {
		// Data is allocated anew, because the state machine may keep it.
		command = wire.SessionCommand{Session: command.Session[:0]}
		if command.UnmarshalVT(given.Data) != nil {
			// A command that no client library made is refused like one without a session. So is a skipped one, whose data is empty.
			command = wire.SessionCommand{}
		}
		s.applying, s.ids[i] = given.Number, idOf(&command)
		isKeyReused := s.sessions.isKeyReused(&command)
		outcome := s.sessions.apply(&command, func(data []byte) []byte {
			if takesVersion && s.supported.Max > 0 {
				return versioned.ApplyVersion(contextOf(given), data, given.Version)
			}
			if takesContext {
				return contextual.ApplyWithContext(contextOf(given), data)
			}
			return s.machine.Apply(data)
		})
		length := outcome.SizeVT()
		if length > len(spare) {
			spare = make([]byte, max(length, min(length*(len(commands)-i), sharedResultsBytes)))
		}
		result := spare[:length]
		spare = spare[length:]
		if _, err := outcome.MarshalToSizedBufferVT(result); err != nil {
			return nil, err
		}
		s.position, s.term, s.version = given.Number, given.Term, given.Version
		*answers[i] = wire.Answer{Number: given.Number, Result: result[:min(len(result), tooLargeBytes)], KeyReused: isKeyReused}
		// The caller sends these results, and then applies the rest. Reading the clock can cost as much as a command.
		if size += len(result); size >= answersBytes || i%4 == 0 && time.Since(began) >= answersAfter {
			answers = answers[:i+1]
			break
		}
	}
	return answers, s.commit(false)
}

// digester is nil if the state machine has no digest, or if it is ignored.
func (s *state) digester() func() []byte {
	if s.ignoresDigest {
		return nil
	}
	if digester, isFound := optional[VersionDigester](s.machine); isFound && s.supported.Max > 0 {
		return func() []byte { return digester.DigestVersion(s.version) }
	}
	if digester, isFound := optional[Digester](s.machine); isFound {
		return digester.Digest
	}
	return nil
}

// digest returns nil if the state machine offers none.
func (s *state) digest() []byte {
	digester := s.digester()
	if digester == nil {
		return nil
	}
	digest := digester()
	if len(digest) > maxDigestBytes {
		sum := sha256.Sum256(digest)
		return sum[:]
	}
	// It is used after the lock is released, and may point into the state.
	return slices.Clone(digest)
}

// save writes the state machine's own state to data and returns a whole SessionState that reads from it. Later commands do not affect the result.
func (s *state) save(data *spool) (saved io.Reader, size int64, err error) {
	if err := s.codec.save(data, s.version); err != nil {
		return nil, 0, err
	}
	envelope := s.sessions.export()
	envelope.Method = s.codec.method()
	return frameState(envelope, data.reader(), s.codec.needsRecord())
}

// load replaces the state by a SessionState.
func (s *state) load(saved *io.SectionReader, position, term uint64, version uint32) error {
	envelope, data, err := splitState(saved)
	if err != nil {
		return fmt.Errorf("the saved state is not of a client library: %w", err)
	}
	if err := s.codec.load(data, envelope.Method, version); err != nil {
		return fmt.Errorf("the application cannot load its saved state: %w", err)
	}
	s.sessions, s.position, s.term, s.version = sessionsOf(envelope), position, term, version
	return s.commit(true)
}

func (s *state) reset() error {
	s.sessions, s.cluster, s.position, s.term, s.replayUpTo = newSessions(), 0, 0, 0, nil
	s.version, s.needsReset = s.supported.Min, false
	if err := s.machine.Load(nil); err != nil {
		return fmt.Errorf("the state cannot be emptied: %w", err)
	}
	return s.commit(true)
}

// commit persists a durable state machine's changes.
func (s *state) commit(isNew bool) error {
	durable, isDurable := s.machine.(Durable)
	if !isDurable {
		s.sessions.changed = nil
		return nil
	}
	records, err := s.sessions.records()
	if err != nil {
		return err
	}
	position := binary.BigEndian.AppendUint64(nil, s.cluster)
	position = binary.BigEndian.AppendUint64(position, s.position)
	records[positionRecord] = binary.BigEndian.AppendUint64(position, s.term)
	appversion.Write(records, s.version)
	if err := durable.Commit(records, isNew); err != nil {
		return fmt.Errorf("the durable state cannot be committed: %w", err)
	}
	return nil
}
