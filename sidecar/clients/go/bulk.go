package outrigger

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"

	"outrigger.dev/client/wire"
)

const (
	// A member takes at most this much from one request.
	requestCommands = 32
	requestBytes    = 64 << 10
	// maxResponseBytes holds the results of such a request.
	maxResponseBytes = 17 << 20
	// framingBytes is the most that a session adds to a command.
	framingBytes = 56
)

// ProposeMany applies the commands in their order, each at most once. It is not atomic: other callers' commands may come between them.
//
// It returns a result for each command that is known to be applied, also with an error. After [ErrUnknown], up to 32 further commands may be applied.
// After [ErrResultLost] all are applied, and the lost results are nil.
func (c *Client) ProposeMany(ctx context.Context, commands [][]byte) ([][]byte, error) {
	return c.proposeMany(ctx, nil, commands)
}

// ProposeManyAs is ProposeMany with an idempotency key of 1 to 256 bytes. A later call with the same key and commands, on any member, applies only those
// that are missing, and returns the first results of the others. Other commands under that key fail with [ErrKeyReused].
func (c *Client) ProposeManyAs(ctx context.Context, key string, commands [][]byte) ([][]byte, error) {
	if key == "" || len(key) > maxNameBytes {
		return nil, badKey(key)
	}
	for _, command := range commands {
		if err := checkLength(len(command) + len(key) + framingBytes); err != nil {
			return nil, err
		}
	}
	return c.proposeMany(ctx, []byte(key), commands)
}

func (c *Client) proposeMany(ctx context.Context, key []byte, commands [][]byte) ([][]byte, error) {
	if isInCallback(c.address) {
		return nil, ErrReentrant
	}
	b, largest := bulk{client: c, key: key, commands: commands, by: newApplyBy(ctx)}, requestBytes
	for _, command := range commands {
		largest = max(largest, len(command)+framingBytes)
	}
	if err := c.slots.acquire(ctx, largest, b.by); err != nil {
		return nil, err
	}
	defer c.slots.release(largest)
	if key != nil {
		b.digest = bulkDigest(commands)
	}
	for isRetry := false; len(b.results) < len(commands); isRetry = true {
		if key != nil {
			b.next = uint64(len(b.results)) + 1
		} else if isRetry {
			b.session, b.next = []byte(rand.Text()), 1
		} else {
			b.session, b.next = c.idle.take()
		}
		b.offered, b.inDoubt = b.next-1, 0
		hasExpired, err := b.applyInSession(ctx)
		if !hasExpired && key == nil {
			c.idle.put(b.session, b.offered)
		} else if hasExpired && isRetry && err == nil {
			err = c.rest(ctx)
		}
		if err != nil {
			return b.results, err
		}
	}
	return b.results, b.lost
}

// bulk is one call of ProposeMany. Its commands have consecutive sequence numbers of one session, or consecutive positions under one key.
type bulk struct {
	client            *Client
	by                applyBy
	commands, results [][]byte
	lost              error
	session, key      []byte
	digest            uint64
	// A failed attempt may have applied the numbers up to inDoubt, even if its retry took fewer.
	next, offered, inDoubt uint64
}

// applyInSession applies the remaining commands, unless the session expires first.
func (b *bulk) applyInSession(ctx context.Context) (hasExpired bool, err error) {
	hasReplica, err := b.client.admit(ctx)
	if err != nil {
		return false, err
	}
	for begun := b.client.begun.Load(); len(b.results) < len(b.commands); {
		if b.next > b.inDoubt && b.by.isOver() {
			return false, fmt.Errorf("the remaining commands were not proposed in time: %w", context.DeadlineExceeded)
		}
		request, err := b.request(begun)
		if err != nil {
			return false, err
		}
		response, mayBeApplied, err := b.client.send(ctx, request, b.by)
		if err != nil {
			if b.next <= b.inDoubt && !mayBeApplied {
				err = fmt.Errorf("%w: %s", ErrUnknown, err.Error())
			}
			return false, err
		}
		if mayBeApplied {
			b.inDoubt = b.offered
		}
		for _, each := range append([]*wire.ProposeResponse{response}, response.Following...) {
			result, err := b.client.decode(each, b.next, hasReplica, b.next <= b.inDoubt)
			switch {
			case result.status == wire.SessionResult_APPLIED:
				b.results = append(b.results, append([]byte{}, result.data...))
			case result.status == wire.SessionResult_EXPIRED || err != nil && !errors.Is(err, ErrResultLost):
				return true, err
			default:
				b.results, b.lost = append(b.results, nil), ErrResultLost
			}
			b.next++
		}
	}
	return false, nil
}

func (b *bulk) request(begun uint64) (proposal, error) {
	var encoded [][]byte
	size := 0
	for i, data := range b.commands[len(b.results):] {
		if size += len(data); i == requestCommands || i > 0 && size > requestBytes {
			break
		}
		b.offered = b.next + uint64(i)
		wrapped := &wire.SessionCommand{Session: b.session, Sequence: b.offered, Data: data, Begun: begun}
		if b.key != nil {
			wrapped = &wire.SessionCommand{Data: data, Begun: begun, Digest: b.digest, BulkKey: b.key, BulkPosition: b.offered, IsBulk: true}
		}
		command, err := wrapped.MarshalVT()
		if err != nil {
			return proposal{}, err
		}
		encoded = append(encoded, command)
	}
	return proposal{command: encoded[0], following: encoded[1:]}, nil
}

// bulkDigest is SessionCommand.Digest for the commands of a bulk call.
func bulkDigest(commands [][]byte) uint64 {
	digest := sha256.New()
	for _, command := range commands {
		digest.Write(binary.LittleEndian.AppendUint64(nil, uint64(len(command))))
		digest.Write(command)
	}
	return max(binary.LittleEndian.Uint64(digest.Sum(nil)), 1)
}
