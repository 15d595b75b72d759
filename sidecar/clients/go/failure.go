package outrigger

import (
	"context"
	"fmt"
	"log"
	"path"
	"runtime"
	"strings"
	"time"

	"outrigger.dev/client/wire"
)

const (
	reportTimeout = time.Second
	maxErrorBytes = 1 << 10
)

// report sends an error of the state machine to the member. It is best effort.
func (a *Application) report(operation wire.ReportFailureRequest_Operation, number uint64, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), reportTimeout)
	defer cancel()
	_, _ = a.feed.ReportFailure(ctx, &wire.ReportFailureRequest{Operation: operation, Number: number, Error: truncate(err.Error(), maxErrorBytes)})
}

// mustChange changes the state under the lock. If change fails or panics, the state may be half changed: the failure is reported for the command that
// *number then names, and the process ends with the lock held. It returns an error only if ctx ends before the change.
func (a *Application) mustChange(ctx context.Context, operation wire.ReportFailureRequest_Operation, number *uint64, change func() error) error {
	if err := a.lock.acquire(ctx, a.applier.Load()); err != nil {
		return err
	}
	defer func() {
		if value := recover(); value != nil {
			a.report(operation, *number, panicError(value))
			panic(value)
		}
	}()
	if err := change(); err != nil {
		a.report(operation, *number, err)
		log.Fatalf("outrigger: %v", err)
	}
	a.publish()
	a.changes.stateChanged()
	a.lock.release()
	return nil
}

// inspect calls a function that only reads the state, under the lock. It returns a panic as an error.
func (a *Application) inspect(ctx context.Context, read func() error) error {
	if err := a.lock.acquire(ctx, a.applier.Load()); err != nil {
		return err
	}
	defer a.lock.release()
	return attempt(read)
}

// panicError describes a panic and the line that raised it. It must be called directly by the deferred function that recovered.
func panicError(value any) error {
	var callers [16]uintptr
	frames := runtime.CallersFrames(callers[:runtime.Callers(3, callers[:])])
	for {
		frame, hasMore := frames.Next()
		isRuntime := strings.HasPrefix(frame.Function, "runtime.") || strings.HasPrefix(frame.Function, "internal/runtime/")
		if !isRuntime || !hasMore {
			return fmt.Errorf("panic: %v (%s:%d)", value, path.Base(frame.File), frame.Line)
		}
	}
}

// truncate returns valid UTF-8, which protobuf requires of strings.
func truncate(text string, maxBytes int) string {
	return strings.ToValidUTF8(text[:min(len(text), maxBytes)], "?")
}

// attempt returns a panic as an error.
func attempt(call func() error) (err error) {
	defer func() {
		if value := recover(); value != nil {
			err = panicError(value)
		}
	}()
	return call()
}
