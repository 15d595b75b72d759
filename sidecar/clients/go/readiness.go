package outrigger

import (
	"context"
	"errors"
	"fmt"
	"strings"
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

// isServing is false for a replica whose versions are refused, although its state can still be read locally.
func (s replicaStatus) isServing() bool {
	return s.isReady() && !isUnsupported(s.streamError)
}

// standsBy reports whether a read must wait for the takeover. One without a deadline may use a state that this process already has.
func (s replicaStatus) standsBy(ctx context.Context) bool {
	_, hasDeadline := ctx.Deadline()
	return hasDeadline && s.refusal != nil
}

// refusalAtDeadline returns an error if a call's time has run out while another state machine is connected.
func (s replicaStatus) refusalAtDeadline(cause error) error {
	if errors.Is(cause, context.DeadlineExceeded) && errors.Is(s.streamError, ErrAlreadyConnected) {
		return s.streamError
	}
	return nil
}

// notReady explains why a call gave up waiting for the replica.
func (s replicaStatus) notReady(cause error) error {
	if err := s.refusalAtDeadline(cause); err != nil {
		return err
	}
	if s.streamError == nil {
		return fmt.Errorf("the member has not given the state yet: %w", cause)
	}
	return fmt.Errorf("the member has not given the state yet: %w (%v)", cause, s.streamError)
}

// WaitReady returns once the state machine has every command that was committed when it first connected. If another state machine is connected to the
// member, it returns [ErrAlreadyConnected] at the context's deadline, or after about a second if there is none. While the member refuses the
// replica's versions, it waits until the context ends.
func (a *Application) WaitReady(ctx context.Context) error {
	if isInCallback(a.client.address) {
		return ErrReentrant
	}
	for a.client.lifetime.Err() == nil {
		status := a.readiness.get()
		// Programs make this call to learn whether they are the second replica, and would otherwise never be told.
		if _, hasDeadline := ctx.Deadline(); !hasDeadline && status.refusal != nil {
			return status.refusal
		}
		if status.isServing() {
			return nil
		}
		if err := a.client.rest(ctx); err != nil {
			return status.notReady(err)
		}
	}
	return errClosed
}

// explain adds the member's text to the error of a call, if the member refuses the replica's versions.
func (a *Application) explain(err error) error {
	if !errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, ErrUnknown) {
		return err
	}
	if refused := a.readiness.get().streamError; isUnsupported(refused) && !strings.Contains(err.Error(), refused.Error()) {
		return fmt.Errorf("%w (%v)", err, refused)
	}
	return err
}

// admit implements Client.admit.
func (a *Application) admit(ctx context.Context) (hasReplica bool, err error) {
	for {
		status := a.readiness.get()
		if status.isServing() {
			return true, nil
		}
		if status.refusal != nil && status.refusal.machine == a.machineName && a.machineName != "" {
			return false, nil
		}
		if err := a.client.rest(ctx); err != nil {
			return false, fmt.Errorf("nothing was proposed in time: %w", status.notReady(err))
		}
	}
}
