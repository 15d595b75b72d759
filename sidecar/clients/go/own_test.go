package outrigger

import (
	cryptorand "crypto/rand"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"

	"outrigger.dev/client/wire"
)

func ownProposal(session string, sequence uint64) *batched {
	return &batched{id: idOf(&wire.SessionCommand{Session: []byte(session), Sequence: sequence}), done: make(chan struct{}, 2)}
}

func TestACallerGetsOnlyTheResultOfItsOwnCommandFromTheReplica(t *testing.T) {
	session := cryptorand.Text()
	b, p := newBatches(nil), ownProposal(session, 2)
	b.isRunning = true
	b.push(p)
	b.take()
	s := state{machine: largeResults{}, sessions: newSessions()}
	answers, err := s.apply([]*wire.Command{{Number: 1, Data: encode(&wire.SessionCommand{Session: []byte(session), Sequence: 1})}})
	check(t, err)
	if s.ids[0] != ownProposal(session, 1).id {
		t.Fatalf("the applied command is %v", s.ids[0])
	}
	key := idOf(&wire.SessionCommand{Session: []byte(session), Sequence: 2, IsKey: true})
	b.deliverOwn([]commandID{s.ids[0], key, ownProposal(cryptorand.Text(), 2).id, p.id}, []*wire.Answer{{}, {}, {}, answers[0]})
	if len(p.done) != 0 {
		t.Fatal("the caller got another command's result, or one that is too large")
	}
	b.deliverOwn([]commandID{p.id}, []*wire.Answer{{Result: []byte("own")}})
	if len(p.done) != 1 || string(p.outcome.response.GetResult()) != "own" {
		t.Fatalf("the caller got %v", p.outcome)
	}
}

func TestAProposalThatTheReplicaAnsweredCountsUntilTheMemberResponds(t *testing.T) {
	b := newBatches(nil)
	b.isRunning = true
	for range maxInFlight {
		p := ownProposal(cryptorand.Text(), 1)
		b.push(p)
		b.take()
		b.deliverOwn([]commandID{p.id}, []*wire.Answer{{}})
		b.woke(p)
	}
	b.push(new(batched))
	<-b.changed
	if b.take() != nil {
		t.Fatal("the member's limit was exceeded")
	}
	b.deliver([]*wire.BatchedOutcome{{Id: 1}})
	if len(b.changed) != 1 || len(b.take().GetProposals()) != 1 {
		t.Fatal("the waiting proposal was not sent")
	}
}

func TestTheFirstOfReplicaMemberAndCancellationEndsAProposal(t *testing.T) {
	for seed := range uint64(200) {
		random, b := rand.New(rand.NewPCG(seed, 0)), newBatches(nil)
		b.isRunning = true
		var all []*batched
		for range 8 {
			all = append(all, ownProposal(cryptorand.Text(), 1))
			b.push(all[len(all)-1])
		}
		b.take()
		endedBy := map[*batched]string{}
		for range 12 {
			p := all[random.IntN(len(all))]
			event := []string{"replica", "member", "cancel"}[random.IntN(3)]
			result := fmt.Appendf(nil, "%s %d", event, p.proposal.Id)
			switch event {
			case "replica":
				b.deliverOwn([]commandID{p.id}, []*wire.Answer{{Result: result}})
			case "member":
				b.deliver([]*wire.BatchedOutcome{{Id: p.proposal.Id, Response: &wire.ProposeResponse{Result: result}}})
			default:
				b.cancel(p)
			}
			if endedBy[p] == "" {
				endedBy[p] = event
			}
		}
		b.pause(errors.New("the stream has ended"))
		for _, p := range all {
			signals, result := 0, ""
			if by := endedBy[p]; by == "replica" || by == "member" {
				signals, result = 1, fmt.Sprintf("%s %d", by, p.proposal.Id)
			}
			if len(p.done) != signals || string(p.outcome.response.GetResult()) != result || p.outcome.mayBeApplied != (endedBy[p] == "") {
				t.Fatalf("seed %d: ended by %q, the caller has %d signals and %v", seed, endedBy[p], len(p.done), p.outcome)
			}
		}
		if len(b.byCommand) != 0 {
			t.Fatalf("seed %d: %d proposals are left", seed, len(b.byCommand))
		}
	}
}
