package outrigger

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"outrigger.dev/client/wire"
)

// The bounds are those of all client libraries, because a state that one of them saves is loaded by another: sidecar/clients/sessions.json has the
// rules as examples.
const (
	maxSessions     = 16_384
	maxNameBytes    = 256
	maxResultBytes  = 16 << 10
	maxResultsBytes = 1 << 20
)

// known is a session: its last command, and that one's result.
type known struct {
	*wire.Session
	name string
	// older and newer link it into the ring of sessions.results; nil if its result is not kept.
	older, newer *known
}

// sessions apply each command once, however often it is proposed.
type sessions struct {
	begun, applied uint64
	byName         map[string]*known
	// order has the sessions in the order in which they began.
	order []*known
	// results is the sentinel of a ring of the sessions whose results are kept, in the order of their last commands. results.newer is evicted first.
	results      known
	resultsBytes int
	// changed are the names whose records are not those of the last call of records. It is nil if no records are needed.
	changed map[string]struct{}
}

func newSessions() *sessions {
	s := &sessions{byName: map[string]*known{}, changed: map[string]struct{}{}}
	s.results.older, s.results.newer = &s.results, &s.results
	return s
}

// commandDigest is SessionCommand.digest. 0 stands for no digest.
func commandDigest(command []byte) uint64 {
	sum := sha256.Sum256(command)
	return max(binary.LittleEndian.Uint64(sum[:]), 1)
}

// isKeyReused reports whether a command repeats its session's last sequence number with other data. Both commands must have a digest.
func (s *sessions) isKeyReused(command *wire.SessionCommand) bool {
	if command.Digest == 0 {
		return false
	}
	one, isKnown := s.byName[string(command.Session)]
	return isKnown && command.Sequence == one.Sequence && one.Digest != 0 && one.Digest != command.Digest
}

func (s *sessions) apply(command *wire.SessionCommand, apply func([]byte) []byte) wire.SessionResult {
	one, isKnown := s.byName[string(command.Session)]
	if isKnown && command.Sequence <= one.Sequence {
		if command.Sequence < one.Sequence || one.Result == nil {
			return wire.SessionResult{Status: wire.SessionResult_RESULT_GONE}
		}
		return wire.SessionResult{Status: wire.SessionResult_APPLIED, Data: one.Result}
	}
	mayBeForgotten := command.Sequence > 1 || s.begun >= maxSessions && command.Begun <= s.begun-maxSessions
	if !isKnown && (mayBeForgotten || len(command.Session) == 0 || len(command.Session) > maxNameBytes) {
		return wire.SessionResult{Status: wire.SessionResult_EXPIRED}
	}
	data := apply(command.Data)
	if !isKnown {
		s.begun++
		one = &known{Session: &wire.Session{Session: slices.Clone(command.Session), Begun: s.begun}}
		s.add(one)
		if len(s.byName) > maxSessions {
			s.forgetOldest()
		}
	}
	s.applied++
	one.Sequence, one.Applied, one.Digest = command.Sequence, s.applied, command.Digest
	s.markChanged(one)
	if len(data) <= maxResultBytes {
		s.keepResult(one, append([]byte{}, data...))
	} else {
		s.forgetResult(one)
	}
	return wire.SessionResult{Status: wire.SessionResult_APPLIED, Data: data}
}

func (s *sessions) markChanged(one *known) {
	if s.changed != nil {
		s.changed[one.name] = struct{}{}
	}
}

func (s *sessions) add(one *known) {
	one.name = string(one.Session.Session)
	s.byName[one.name] = one
	s.order = append(s.order, one)
}

func (s *sessions) forgetOldest() {
	one := s.order[0]
	s.order[0], s.order = nil, s.order[1:]
	s.forgetResult(one)
	delete(s.byName, one.name)
	s.markChanged(one)
}

func (s *sessions) keepResult(one *known, result []byte) {
	s.unlink(one)
	one.Result, one.older, one.newer = result, s.results.older, &s.results
	one.older.newer, s.results.older = one, one
	s.resultsBytes += len(result)
	for s.resultsBytes > maxResultsBytes {
		s.forgetResult(s.results.newer)
	}
}

func (s *sessions) forgetResult(one *known) {
	if one.newer != nil {
		s.unlink(one)
		one.Result = nil
		s.markChanged(one)
	}
}

// unlink stops counting a session's result as kept.
func (s *sessions) unlink(one *known) {
	if one.newer != nil {
		one.older.newer, one.newer.older = one.newer, one.older
		one.older, one.newer = nil, nil
		s.resultsBytes -= len(one.Result)
	}
}

// export returns a SessionState without data. It shares memory with the sessions, so it is valid until the next command.
func (s *sessions) export() *wire.SessionState {
	state := &wire.SessionState{Begun: s.begun, Applied: s.applied}
	for _, one := range s.order {
		state.Sessions = append(state.Sessions, one.Session)
	}
	return state
}

func sessionsOf(state *wire.SessionState) *sessions {
	loaded := newSessions()
	loaded.begun, loaded.applied = state.Begun, state.Applied
	slices.SortFunc(state.Sessions, func(a, b *wire.Session) int { return int(int64(a.Begun - b.Begun)) })
	for _, one := range state.Sessions {
		loaded.add(&known{Session: one})
		loaded.changed[string(one.Session)] = struct{}{}
	}
	slices.SortFunc(state.Sessions, func(a, b *wire.Session) int { return int(int64(a.Applied - b.Applied)) })
	for _, one := range state.Sessions {
		if one.Result != nil {
			loaded.keepResult(loaded.byName[string(one.Session)], one.Result)
		}
	}
	return loaded
}

// The records of a durable state machine: one for each session, whose names the application's own cannot have, and one with the rest.
const sessionRecord, sessionsRecord = "session/", "sessions"

// records takes what has changed since the last call.
func (s *sessions) records() (map[string][]byte, error) {
	all, err := proto.Marshal(&wire.SessionState{Begun: s.begun, Applied: s.applied})
	if err != nil {
		return nil, err
	}
	records := map[string][]byte{sessionsRecord: all}
	for name := range s.changed {
		records[sessionRecord+name] = nil
		if one, isKnown := s.byName[name]; isKnown {
			if records[sessionRecord+name], err = proto.Marshal(one.Session); err != nil {
				return nil, err
			}
		}
	}
	clear(s.changed)
	return records, nil
}

// sessionsIn gives the sessions of all records.
func sessionsIn(records map[string][]byte) (*sessions, error) {
	var state wire.SessionState
	if err := proto.Unmarshal(records[sessionsRecord], &state); err != nil {
		return nil, err
	}
	for name, record := range records {
		if len(name) > len(sessionRecord) && name[:len(sessionRecord)] == sessionRecord {
			one := &wire.Session{}
			if err := proto.Unmarshal(record, one); err != nil {
				return nil, fmt.Errorf("the record %q is none of this library's: %w", name, err)
			}
			state.Sessions = append(state.Sessions, one)
		}
	}
	loaded := sessionsOf(&state)
	clear(loaded.changed)
	return loaded, nil
}
