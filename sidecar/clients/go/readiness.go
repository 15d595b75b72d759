package outrigger

import (
	"context"
	"fmt"
	"sync"
	"time"
)

// refusalGrace gives the member time to notice that a restarted application's previous process has ended.
const refusalGrace = time.Second

// readiness is what calls need to know about the replica. It has its own mutex, so that they do not wait for a slow Apply or Save.
type readiness struct {
	mutex sync.Mutex
	now   replicaStatus
	// refusedSince is when the current series of ALREADY_EXISTS began, or zero.
	refusedSince time.Time
}

type replicaStatus struct {
	// isReplayed says that the state has every command that was committed when this process first connected.
	isReplayed bool
	// refusal is set once another state machine has been connected for refusalGrace.
	refusal *refusal
	// streamError is why the last stream ended; nil while one is open.
	streamError error
}

// refusal is the member's ALREADY_EXISTS.
type refusal struct {
	// machine is the connected state machine's type name; empty if it or the member is too old to tell.
	machine string
	message string
}

func (r *refusal) Error() string {
	return fmt.Sprintf("%v; the member says: %s", ErrAlreadyConnected, r.message)
}

func (r *refusal) Unwrap() error {
	return ErrAlreadyConnected
}

func (r *readiness) get() replicaStatus {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	return r.now
}

func (r *readiness) setReplayed(isReplayed bool) {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	r.now.isReplayed = isReplayed
}

// setStreamError records why a stream ended, or nil for one that the member accepted.
func (r *readiness) setStreamError(err error) {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	r.now.streamError = err
	refused, isRefused := err.(*refusal)
	switch {
	case !isRefused:
		r.now.refusal, r.refusedSince = nil, time.Time{}
	case r.refusedSince.IsZero():
		r.refusedSince = time.Now()
	case time.Since(r.refusedSince) >= refusalGrace:
		r.now.refusal = refused
	}
}

func (s replicaStatus) isReady() bool {
	return s.isReplayed && s.refusal == nil
}

// refusalFor returns the error that ends a call at once. A call without a deadline waits for the takeover instead.
func (s replicaStatus) refusalFor(ctx context.Context) error {
	if _, hasDeadline := ctx.Deadline(); hasDeadline && s.refusal != nil {
		return s.refusal
	}
	return nil
}

// notReady explains why a call gave up waiting for the replica.
func (s replicaStatus) notReady(cause error) error {
	if s.streamError == nil {
		return fmt.Errorf("the member has not given the state yet: %w", cause)
	}
	return fmt.Errorf("the member has not given the state yet: %w (%v)", cause, s.streamError)
}

// WaitReady returns once the state machine has every command that was committed when it first connected. If another state machine is connected to the
// member, it returns [ErrAlreadyConnected] after about a second, with or without a deadline.
func (a *Application) WaitReady(ctx context.Context) error {
	if isInCallback(a.client.address) {
		return ErrReentrant
	}
	for a.client.lifetime.Err() == nil {
		status := a.readiness.get()
		if status.refusal != nil {
			return status.refusal
		}
		if status.isReplayed {
			return nil
		}
		if err := a.client.rest(ctx); err != nil {
			return status.notReady(err)
		}
	}
	return errClosed
}

// admit implements Client.admit.
func (a *Application) admit(ctx context.Context) (hasReplica bool, err error) {
	for {
		status := a.readiness.get()
		if status.isReady() {
			return true, nil
		}
		if status.refusal != nil && status.refusal.machine == a.machineName && a.machineName != "" {
			return false, nil
		}
		if err := status.refusalFor(ctx); err != nil {
			return false, fmt.Errorf("nothing was proposed: %w", err)
		}
		if err := a.client.rest(ctx); err != nil {
			return false, fmt.Errorf("nothing was proposed in time: %w", status.notReady(err))
		}
	}
}
