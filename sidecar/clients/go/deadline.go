package outrigger

import (
	"context"
	"math"
	"time"
)

// applyBy is when the replica must have applied a command. The rest of the caller's time is for the response. The zero value has no limit.
type applyBy struct{ time.Time }

func newApplyBy(ctx context.Context) applyBy {
	deadline, hasDeadline := ctx.Deadline()
	if !hasDeadline {
		return applyBy{}
	}
	return applyBy{deadline.Add(-min(time.Until(deadline)/10, time.Second))}
}

// timeoutMs is ProposeRequest.timeout_ms.
func (by applyBy) timeoutMs() uint32 {
	if by.IsZero() {
		return math.MaxUint32
	}
	return uint32(min(max(time.Until(by.Time).Milliseconds(), 1), math.MaxUint32))
}

func (by applyBy) isOver() bool {
	return !by.IsZero() && time.Until(by.Time) <= 0
}

func (by applyBy) limit(ctx context.Context) (context.Context, context.CancelFunc) {
	if by.IsZero() {
		return ctx, func() {}
	}
	return context.WithDeadline(ctx, by.Time)
}
