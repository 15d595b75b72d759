package outrigger

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"sync"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"outrigger.dev/client/wire"
)

const maxCommandBytes = 1 << 20

// ProposeOptions changes how one command is proposed.
type ProposeOptions struct {
	// Key is an idempotency key of up to 256 bytes, as for [Client.ProposeAs]. Empty means none.
	Key string
	// Deprecated: CheckKey is ignored, because the commands of a Key are always compared.
	CheckKey bool
	// Shrinks marks a command that makes the state smaller. It may use a reserve when the state has outgrown its limit and the log is full.
	Shrinks bool
}

// Propose replicates a command and returns the result from this pod's state machine. It retries until the context ends, and the command is applied at
// most once.
func (c *Client) Propose(ctx context.Context, command []byte) ([]byte, error) {
	return c.ProposeWith(ctx, command, ProposeOptions{})
}

// ProposeAs is Propose with an idempotency key of 1 to 256 bytes. A later call with the same key, on any member, returns the first result, or
// [ErrKeyReused] if its command differs.
func (c *Client) ProposeAs(ctx context.Context, key string, command []byte) ([]byte, error) {
	if key == "" {
		return nil, badKey(key)
	}
	return c.ProposeWith(ctx, command, ProposeOptions{Key: key})
}

// ProposeWith is Propose with options.
func (c *Client) ProposeWith(ctx context.Context, command []byte, options ProposeOptions) ([]byte, error) {
	if isInCallback(c.address) {
		return nil, ErrReentrant
	}
	if len(options.Key) > maxNameBytes {
		return nil, badKey(options.Key)
	}
	slots, by := &c.slots, newApplyBy(ctx)
	if options.Shrinks {
		slots = &c.shrinkingSlots
	}
	if err := slots.acquire(ctx, len(command), by); err != nil {
		return nil, err
	}
	defer slots.release(len(command))
	hasKey := options.Key != ""
	wrapped := &wire.SessionCommand{Session: []byte(options.Key), Sequence: 1, Data: command, IsKey: hasKey}
	if !hasKey {
		wrapped.Session, wrapped.Sequence = c.idle.take()
	} else {
		wrapped.Digest = commandDigest(command)
	}
	for isRetry := false; ; isRetry = true {
		result, err := c.proposeInSession(ctx, wrapped, options.Shrinks, by)
		if err != nil {
			// Reuse is safe: replicas drop a late command once a higher sequence number is applied.
			if !hasKey && (wrapped.Sequence > 1 || errors.Is(err, ErrUnknown) || errors.Is(err, ErrResultLost)) {
				c.idle.put(wrapped.Session, wrapped.Sequence)
			}
			return nil, err
		}
		if result.status != wire.SessionResult_EXPIRED {
			if !hasKey {
				c.idle.put(wrapped.Session, wrapped.Sequence)
			}
			if result.status != wire.SessionResult_APPLIED {
				return nil, ErrResultLost
			}
			return result.data, nil
		}
		// The command was certainly not applied, so it may begin a new session with a newer count.
		if !hasKey {
			wrapped.Session, wrapped.Sequence = []byte(rand.Text()), 1
		}
		if isRetry {
			if err := c.rest(ctx); err != nil {
				return nil, fmt.Errorf("nothing was proposed in time: so many others propose that this session is forgotten again and again: %w", err)
			}
		}
	}
}

func checkLength(bytes int) error {
	if bytes > maxCommandBytes {
		return fmt.Errorf("%w: a command has at most 1 MiB with its key, and this one %d bytes", ErrRefused, bytes)
	}
	return nil
}

func badKey(key string) error {
	return fmt.Errorf("%w: a key has 1 to %d bytes, and this one %d", ErrRefused, maxNameBytes, len(key))
}

// idleSessions are those that no call is using.
type idleSessions struct {
	mutex sync.Mutex
	stack []idleSession
}

type idleSession struct {
	name         []byte
	lastSequence uint64
}

// take returns an idle session and its next sequence number, or a new session.
func (s *idleSessions) take() (name []byte, sequence uint64) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if len(s.stack) == 0 {
		return []byte(rand.Text()), 1
	}
	top := s.stack[len(s.stack)-1]
	s.stack = s.stack[:len(s.stack)-1]
	return top.name, top.lastSequence + 1
}

func (s *idleSessions) put(name []byte, lastSequence uint64) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	s.stack = append(s.stack, idleSession{name, lastSequence})
}

// sessionResult has the fields of a SessionResult, which cannot be copied.
type sessionResult struct {
	status wire.SessionResult_Status
	data   []byte
}

// spareBuffers has *[]byte for encoded commands.
var spareBuffers = sync.Pool{New: func() any { return new([]byte) }}

// proposeInSession sets the command's Begun and proposes it. A result of EXPIRED means that the command was certainly not applied.
func (c *Client) proposeInSession(ctx context.Context, command *wire.SessionCommand, shrinks bool, by applyBy) (sessionResult, error) {
	hasReplica, err := c.admit(ctx)
	if err != nil {
		return sessionResult{}, err
	}
	command.Begun = c.begun.Load()
	size := command.SizeVT()
	if err := checkLength(size); err != nil {
		return sessionResult{}, err
	}
	buffer := spareBuffers.Get().(*[]byte)
	*buffer = slices.Grow((*buffer)[:0], size)[:size]
	if _, err := command.MarshalToSizedBufferVT(*buffer); err != nil {
		return sessionResult{}, err
	}
	request := proposal{command: *buffer, shrinks: shrinks}
	if hasReplica {
		request.id = idOf(command)
	}
	response, mayBeApplied, err := c.send(ctx, request, by)
	if err != nil {
		return sessionResult{}, err
	}
	// Without a response, a sender could still be reading the buffer.
	if size <= maxReusedBytes {
		spareBuffers.Put(buffer)
	}
	return c.decode(response, command.Sequence, hasReplica, mayBeApplied)
}

// decode returns EXPIRED only if no attempt can have been applied.
func (c *Client) decode(response *wire.ProposeResponse, sequence uint64, hasReplica, mayBeApplied bool) (sessionResult, error) {
	if response.SessionsBegun != nil && !hasReplica {
		c.begun.Store(*response.SessionsBegun)
	}
	if response.KeyReused {
		return sessionResult{}, ErrKeyReused
	}
	if response.ResultTooLarge {
		return sessionResult{}, ErrResultLost
	}
	var result wire.SessionResult
	if err := result.UnmarshalVT(response.Result); err != nil {
		return sessionResult{}, fmt.Errorf("%w: the pod's state machine does not use a client library: %w", ErrResultLost, err)
	}
	if result.Status == wire.SessionResult_EXPIRED {
		if mayBeApplied {
			return sessionResult{}, fmt.Errorf("%w: so many others have proposed since that nobody remembers", ErrUnknown)
		}
		if sequence == 1 && response.SessionsBegun == nil && !hasReplica {
			return sessionResult{}, errNoSessionCount
		}
	}
	return sessionResult{result.Status, result.Data}, nil
}

// send repeats the same request until it gets a response. mayBeApplied says that an earlier try may have been applied.
func (c *Client) send(ctx context.Context, request proposal, by applyBy) (response *wire.ProposeResponse, mayBeApplied bool, err error) {
	for {
		request.timeoutMs = by.timeoutMs()
		outcome := c.member.proposeOnce(ctx, request)
		if outcome.response != nil {
			return outcome.response, mayBeApplied, nil
		}
		err, mayBeApplied = outcome.err, mayBeApplied || outcome.mayBeApplied
		if mayBeApplied {
			// The replica could apply this try while the sender still reads the next one, whose caller would then reuse the buffer.
			request.id = commandID{}
		}
		code := status.Code(err)
		isFinal := code == codes.InvalidArgument || code == codes.Unimplemented
		var ended error
		if code == codes.DeadlineExceeded && !outcome.mayBeApplied {
			ended = context.DeadlineExceeded
		} else if !isFinal {
			if ended = c.rest(ctx); ended == nil {
				if mayBeApplied || !by.isOver() {
					continue
				}
				ended = context.DeadlineExceeded
			}
		}
		switch {
		case mayBeApplied:
			return nil, true, fmt.Errorf("%w: %w", ErrUnknown, err)
		case isFinal:
			return nil, false, fmt.Errorf("%w: %w", ErrRefused, err)
		default:
			return nil, false, fmt.Errorf("nothing was proposed in time: %w (%w)", err, ended)
		}
	}
}
