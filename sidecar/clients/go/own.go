package outrigger

import "outrigger.dev/client/wire"

// ownSessionBytes is the length of rand.Text, which names the sessions of commands without a key.
const ownSessionBytes = 26

// commandID identifies a command without a key in the whole cluster. It is zero for any other command.
type commandID struct {
	session  [ownSessionBytes]byte
	sequence uint64
}

func idOf(command *wire.SessionCommand) commandID {
	if command.IsKey || len(command.Session) != ownSessionBytes {
		return commandID{}
	}
	return commandID{[ownSessionBytes]byte(command.Session), command.Sequence}
}

// deliverOwn gives the callers in this process the results that its replica has committed, which saves them a round trip to the member.
// ids[i] is the command of answers[i].
func (b *batches) deliverOwn(ids []commandID, answers []*wire.Answer) {
	for _, p := range b.recordOwn(ids, answers) {
		p.done <- struct{}{}
	}
}

func (b *batches) recordOwn(ids []commandID, answers []*wire.Answer) []*batched {
	b.mutex.Lock()
	defer b.mutex.Unlock()
	if len(b.byCommand) == 0 {
		return nil
	}
	delivered := make([]*batched, 0, min(len(answers), len(b.byCommand)))
	for i, answer := range answers {
		p := b.byCommand[ids[i]]
		// The member reports a result that is too large.
		if p == nil || len(answer.Result) >= tooLargeBytes {
			continue
		}
		delete(b.byCommand, p.id)
		b.inFlight[p.proposal.Id] = nil
		p.outcome.response = &wire.ProposeResponse{Result: answer.Result}
		p.isDelivered, delivered = true, append(delivered, p)
	}
	b.waking.Add(int64(len(delivered)))
	return delivered
}
