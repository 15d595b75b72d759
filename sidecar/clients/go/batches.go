package outrigger

import (
	"container/list"
	"context"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"outrigger.dev/client/wire"
)

const (
	// maxInFlight is the member's limit for one stream. Further proposals wait in the queue.
	maxInFlight = 1024
	// A command over maxBatchedBytes gains little from a batch, and would delay the others.
	maxBatchedBytes = 16 << 10
	// A message takes no further command once it has batchBytes.
	batchBytes = 256 << 10
	// A message with fullBatch proposals is sent without waiting for further callers, so that the member and those callers work in parallel.
	fullBatch = 128
	// reopenAfter is how long proposals are unary calls after a stream has failed.
	reopenAfter = time.Second
)

// batches sends proposals on one stream, which opens on first use and ends with the connection. A batch is whatever is queued, so no proposal waits
// for a timer or for the outcome of another.
type batches struct {
	service wire.BatchingClient
	// changed tells the sender that there may be something to send.
	changed chan struct{}
	// waking counts the callers that have an outcome and have not run yet. Many will propose again at once, so a batch that is not full waits for them.
	waking atomic.Int64

	mutex       sync.Mutex
	isRunning   bool
	pausedUntil time.Time
	lastID      uint64
	// lastCount is the number of proposals in the last message.
	lastCount int
	// unsent has *batched, and is bounded by the number of waiting callers.
	unsent list.List
	// inFlight has nil for a proposal whose caller has its result, because the member counts it until it has responded.
	inFlight map[uint64]*batched
	// byCommand has the waiting proposals of inFlight that have an id.
	byCommand map[commandID]*batched
	cancelled []uint64
}

// batched is a proposal whose caller waits for done.
type batched struct {
	proposal    wire.BatchedProposal
	id          commandID
	element     *list.Element
	isSent      bool
	isDelivered bool
	outcome     proposalOutcome
	done        chan struct{}
}

var spareBatched = sync.Pool{New: func() any { return &batched{done: make(chan struct{}, 1)} }}

func newBatches(service wire.BatchingClient) *batches {
	return &batches{service: service, changed: make(chan struct{}, 1), inFlight: map[uint64]*batched{}, byCommand: map[commandID]*batched{}}
}

// propose makes one attempt. Unless isHandled, nothing was sent and the caller must make a unary call.
func (b *batches) propose(ctx context.Context, request proposal) (outcome proposalOutcome, isHandled bool) {
	if len(request.command) > maxBatchedBytes || len(request.following) > 0 || ctx.Err() != nil {
		return outcome, false
	}
	p := spareBatched.Get().(*batched)
	p.proposal.Command, p.proposal.Shrinks, p.proposal.TimeoutMs = request.command, request.shrinks, request.timeoutMs
	p.id = request.id
	if !b.push(p) {
		return outcome, false
	}
	select {
	case <-p.done:
		b.woke(p)
		outcome, isHandled = p.outcome, p.isSent
		// After a response, neither the sender nor the receiver refers to p.
		if outcome.response != nil {
			*p = batched{done: p.done}
			spareBatched.Put(p)
		}
		return outcome, isHandled
	case <-ctx.Done():
		return proposalOutcome{err: status.FromContextError(ctx.Err()).Err(), mayBeApplied: b.cancel(p)}, true
	}
}

func (b *batches) push(p *batched) bool {
	b.mutex.Lock()
	defer b.mutex.Unlock()
	if !b.isRunning {
		if time.Now().Before(b.pausedUntil) {
			return false
		}
		b.isRunning = true
		go func() { b.pause(b.run()) }()
	}
	b.lastID++
	p.proposal.Id, p.element = b.lastID, b.unsent.PushBack(p)
	if b.waking.Load() == 0 || b.unsent.Len() == fullBatch {
		b.wake()
	}
	return true
}

// expectsMore reports whether other callers are likely to add to the next message. After a message with one proposal, there is probably one caller.
func (b *batches) expectsMore() bool {
	b.mutex.Lock()
	defer b.mutex.Unlock()
	return b.unsent.Len() < fullBatch && (b.lastCount != 1 || b.unsent.Len() != 1)
}

func (b *batches) cancel(p *batched) (isSent bool) {
	// woke takes the mutex, so it must run after the unlock. Nothing changes p once it is neither queued nor in flight.
	defer b.woke(p)
	b.mutex.Lock()
	defer b.mutex.Unlock()
	b.unsent.Remove(p.element)
	if b.inFlight[p.proposal.Id] != nil {
		delete(b.inFlight, p.proposal.Id)
		delete(b.byCommand, p.id)
		b.cancelled = append(b.cancelled, p.proposal.Id)
		b.wake()
	}
	return p.isSent
}

// woke records that the caller of p has stopped waiting.
func (b *batches) woke(p *batched) {
	if !p.isDelivered || b.waking.Add(-1) > 0 {
		return
	}
	b.mutex.Lock()
	defer b.mutex.Unlock()
	if b.unsent.Len() > 0 || len(b.cancelled) > 0 {
		b.wake()
	}
}

func (b *batches) wake() {
	select {
	case b.changed <- struct{}{}:
	default:
	}
}

// run serves one stream, and returns why it ended once its sender has stopped.
func (b *batches) run() error {
	var sender sync.WaitGroup
	defer sender.Wait()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	stream, err := b.service.Propose(ctx)
	if err != nil {
		return err
	}
	// Nothing is sent until the member accepts the stream, so a refusal leaves no proposal in doubt.
	if _, err := stream.Recv(); err != nil {
		return err
	}
	sender.Go(func() { b.send(ctx, stream) })
	for {
		batch, err := stream.Recv()
		if err != nil {
			return err
		}
		b.deliver(batch.Outcomes)
	}
}

func (b *batches) send(ctx context.Context, stream wire.Batching_ProposeClient) {
	for {
		select {
		case <-b.changed:
		case <-ctx.Done():
			return
		}
		// Go runs a woken goroutine next, ahead of the other callers that are ready to propose.
		if b.expectsMore() {
			runtime.Gosched()
		}
		for batch := b.take(); batch != nil; batch = b.take() {
			if stream.Send(batch) != nil {
				// Recv returns the cause.
				return
			}
		}
	}
}

// take returns the next message, or nil. Its proposals count as sent from now on.
func (b *batches) take() *wire.ProposalBatch {
	b.mutex.Lock()
	defer b.mutex.Unlock()
	count := min(b.unsent.Len(), maxInFlight-len(b.inFlight), fullBatch)
	if b.waking.Load() > 0 && count < fullBatch || count == 0 && len(b.cancelled) == 0 {
		return nil
	}
	batch := &wire.ProposalBatch{Proposals: make([]*wire.BatchedProposal, 0, count), Cancelled: b.cancelled}
	b.cancelled, b.lastCount = nil, count
	for size := 0; size < batchBytes && len(batch.Proposals) < count; {
		p := b.unsent.Remove(b.unsent.Front()).(*batched)
		p.isSent, b.inFlight[p.proposal.Id] = true, p
		if p.id != (commandID{}) {
			b.byCommand[p.id] = p
		}
		batch.Proposals = append(batch.Proposals, &p.proposal)
		size += len(p.proposal.Command)
	}
	return batch
}

func (b *batches) deliver(outcomes []*wire.BatchedOutcome) {
	// The callers are released without the mutex, which their next proposals need.
	for _, p := range b.record(outcomes) {
		p.done <- struct{}{}
	}
}

// record stores the outcomes, and returns the proposals that were waiting for them.
func (b *batches) record(outcomes []*wire.BatchedOutcome) []*batched {
	b.mutex.Lock()
	defer b.mutex.Unlock()
	if len(b.inFlight) == maxInFlight {
		// These outcomes may have no caller left to wake the sender.
		b.wake()
	}
	var delivered []*batched
	for _, outcome := range outcomes {
		p := b.inFlight[outcome.Id]
		delete(b.inFlight, outcome.Id)
		if p == nil {
			continue
		}
		delete(b.byCommand, p.id)
		if p.outcome.response = outcome.Response; outcome.Response == nil {
			p.outcome.err = status.Error(codes.Code(outcome.Error.GetCode()), outcome.Error.GetMessage())
			p.outcome.mayBeApplied = outcome.Error.GetOutcome() != notProposed
		}
		p.isDelivered, delivered = true, append(delivered, p)
	}
	b.waking.Add(int64(len(delivered)))
	return delivered
}

// pause releases all callers after the stream has ended. Its status code says nothing about any one proposal.
func (b *batches) pause(cause error) {
	b.mutex.Lock()
	defer b.mutex.Unlock()
	b.isRunning, b.pausedUntil, b.cancelled = false, time.Now().Add(reopenAfter), nil
	for b.unsent.Len() > 0 {
		close(b.unsent.Remove(b.unsent.Front()).(*batched).done)
	}
	for _, p := range b.inFlight {
		if p == nil {
			continue
		}
		p.outcome = proposalOutcome{err: status.Error(codes.Unavailable, status.Convert(cause).Message()), mayBeApplied: true}
		close(p.done)
	}
	clear(b.inFlight)
	clear(b.byCommand)
}
