package outrigger

import (
	"bytes"
	"context"
	"runtime"
	"strconv"
	"sync"
	"sync/atomic"
)

// stateLocks maps the *stateLock of every running Application to its member's address.
var stateLocks sync.Map

// stateLock is a mutex whose waiters can give up. It records its holder so that a reentrant call fails instead of deadlocking.
type stateLock struct {
	slot chan struct{}
	// holder is a goroutine id, or 0.
	holder atomic.Uint64
}

func newStateLock(address string) *stateLock {
	l := &stateLock{slot: make(chan struct{}, 1)}
	stateLocks.Store(l, address)
	return l
}

func (l *stateLock) unregister() {
	stateLocks.Delete(l)
}

func (l *stateLock) acquire(ctx context.Context, goroutine uint64) error {
	select {
	case l.slot <- struct{}{}:
		l.holder.Store(goroutine)
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (l *stateLock) release() {
	l.holder.Store(0)
	<-l.slot
}

// isInCallback reports whether this goroutine holds the state of a replica of the member at this address. Calls to other clusters cannot deadlock on it.
func isInCallback(address string) bool {
	for lock, member := range stateLocks.Range {
		if holder := lock.(*stateLock).holder.Load(); holder != 0 && member == address && holder == goroutineID() {
			return true
		}
	}
	return false
}

// goroutineID parses the first line of a stack trace, "goroutine 7 [running]:". Callbacks take no context that could carry a marker instead.
func goroutineID() uint64 {
	var trace [32]byte
	digits, _, _ := bytes.Cut(bytes.TrimPrefix(trace[:runtime.Stack(trace[:], false)], []byte("goroutine ")), []byte(" "))
	id, _ := strconv.ParseUint(string(digits), 10, 64)
	return id
}
