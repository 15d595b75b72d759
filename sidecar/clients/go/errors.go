package outrigger

import (
	"context"
	"errors"
	"fmt"
)

// Test for these errors with [errors.Is]. After any error other than ErrUnknown and ErrResultLost, the call's command was not applied.
// A call that runs out of time with nothing applied returns an error that matches its context's.
var (
	// ErrRefused means that nothing was applied, and that a retry would fail too.
	ErrRefused = errors.New("the command is refused")

	// ErrUnknown means that the command may or may not be applied. Read the state, or propose it again with the same key.
	ErrUnknown = errors.New("nobody knows whether the command is applied")

	// ErrResultLost means that the command is applied, but its result is no longer cached or was larger than 512 KiB.
	ErrResultLost = errors.New("the command is applied, and its result is lost")

	// ErrKeyReused means that the idempotency key was first used for another command. It also matches ErrRefused.
	ErrKeyReused = fmt.Errorf("%w: its idempotency key was first used for another command; use a new key for each command", ErrRefused)

	// ErrAlreadyConnected means that the time ran out while another state machine was connected; see [Start]. It also matches [context.DeadlineExceeded].
	ErrAlreadyConnected error = alreadyConnectedError{}

	// ErrReentrant means that the call came from inside a method of the state machine or a read callback, where it would deadlock. The library cannot
	// detect a callback that waits for a call on another goroutine.
	ErrReentrant = errors.New("called from inside Apply, Save, Load, Digest or a read callback, which would deadlock: return first, then make the call")
)

var (
	errClosed = errors.New("the application is closed")

	errNoSessionCount = fmt.Errorf("%w: %w: after %d sessions, a client that only proposes needs the session count of the pod's replica: run that with a current client library",
		ErrRefused, errors.ErrUnsupported, maxSessions)
)

type alreadyConnectedError struct{}

func (alreadyConnectedError) Error() string {
	return "a member has one state machine, and another one is connected: call Start in one process and Connect in the others"
}

// Is keeps programs working that expect a second state machine's calls to time out.
func (alreadyConnectedError) Is(target error) bool {
	return target == context.DeadlineExceeded
}
