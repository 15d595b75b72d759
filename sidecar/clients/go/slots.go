package outrigger

import (
	"container/list"
	"context"
	"fmt"
	"sync"
)

const (
	// maxRunning limits a client's concurrent proposals. Each needs a place in the session table.
	maxRunning = 1024
	// A proposal counts once more for each slotBytes.
	slotBytes = 8 << 10
)

// slots is a first-in, first-out semaphore for running proposals.
type slots struct {
	mutex sync.Mutex
	used  int
	// waiting has *slotRequest.
	waiting list.List
}

type slotRequest struct {
	count   int
	granted chan struct{}
}

func slotsFor(bytes int) int {
	return 1 + bytes/slotBytes
}

func (s *slots) acquire(ctx context.Context, bytes int, by applyBy) error {
	if err := checkLength(bytes); err != nil {
		return err
	}
	count := slotsFor(bytes)
	s.mutex.Lock()
	if s.waiting.Len() == 0 && s.used+count <= maxRunning {
		s.used += count
		s.mutex.Unlock()
		return nil
	}
	request := &slotRequest{count, make(chan struct{})}
	element := s.waiting.PushBack(request)
	s.mutex.Unlock()
	ctx, cancel := by.limit(ctx)
	defer cancel()
	select {
	case <-request.granted:
	case <-ctx.Done():
	}
	if ctx.Err() == nil {
		return nil
	}
	s.mutex.Lock()
	defer s.mutex.Unlock()
	select {
	case <-request.granted:
		s.used -= count
	default:
		s.waiting.Remove(element)
	}
	s.grant()
	return fmt.Errorf("nothing was proposed in time: this client is overloaded: %d earlier proposals, or 8 MiB of them, were still running: %w", maxRunning, ctx.Err())
}

func (s *slots) release(bytes int) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	s.used -= slotsFor(bytes)
	s.grant()
}

func (s *slots) grant() {
	for s.waiting.Len() > 0 && s.used+s.waiting.Front().Value.(*slotRequest).count <= maxRunning {
		request := s.waiting.Remove(s.waiting.Front()).(*slotRequest)
		s.used += request.count
		close(request.granted)
	}
}
