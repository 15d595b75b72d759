package outrigger

import (
	"testing"

	"outrigger.dev/client/wire"
)

func TestOnlyAFullBatchIsSentWhileCallersAreWaking(t *testing.T) {
	b := newBatches(nil)
	b.isRunning = true
	b.waking.Store(1)
	for range fullBatch - 1 {
		b.push(new(batched))
	}
	if len(b.changed) != 0 || b.take() != nil {
		t.Fatal("a batch that is not full did not wait for the caller that is waking")
	}
	b.push(new(batched))
	b.push(new(batched))
	if batch := b.take(); len(b.changed) != 1 || len(batch.GetProposals()) != fullBatch || b.take() != nil {
		t.Fatalf("the sender got %d signals and %d proposals", len(b.changed), len(batch.GetProposals()))
	}
	<-b.changed
	b.woke(&batched{isDelivered: true})
	if batch := b.take(); len(b.changed) != 1 || len(batch.GetProposals()) != 1 || batch.Proposals[0].Id != fullBatch+1 {
		t.Fatalf("after the last caller woke, the sender got %d signals and %v", len(b.changed), batch)
	}
}

func TestTheLastCallerWakesTheSenderOnlyIfSomethingWaits(t *testing.T) {
	for _, isCancelling := range []bool{false, true} {
		b, answered, other := newBatches(nil), new(batched), new(batched)
		b.isRunning = true
		b.push(answered)
		b.push(other)
		b.take()
		b.record([]*wire.BatchedOutcome{{Id: answered.proposal.Id}})
		if isCancelling {
			b.cancel(other)
		}
		<-b.changed
		b.cancel(answered)
		if isWoken, hasMessage := len(b.changed) == 1, b.take() != nil; isWoken != isCancelling || hasMessage != isCancelling {
			t.Errorf("with a cancellation: %t, woken: %t, a message: %t", isCancelling, isWoken, hasMessage)
		}
	}
}
