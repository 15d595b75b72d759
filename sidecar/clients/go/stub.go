package outrigger

import (
	"context"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"

	"outrigger.dev/client/wire"
)

// notProposed is the outcome of an attempt that will never be applied.
const notProposed = "not-proposed"

// stub has the member's services on one connection.
type stub struct {
	wire.ConsensusClient
	batches *batches
}

// proposal has the fields of a ProposeRequest, which cannot be copied.
type proposal struct {
	command   []byte
	following [][]byte
	shrinks   bool
	timeoutMs uint32
	// id is set if this process's replica may answer.
	id commandID
}

// proposalOutcome is how one attempt ended. The other fields apply if response is nil.
type proposalOutcome struct {
	response     *wire.ProposeResponse
	err          error
	mayBeApplied bool
}

func newStub(connection *grpc.ClientConn) stub {
	return stub{wire.NewConsensusClient(connection), newBatches(wire.NewBatchingClient(connection))}
}

// proposeOnce makes a unary call for a proposal that no batch has sent. That reports connection errors exactly.
func (s stub) proposeOnce(ctx context.Context, request proposal) proposalOutcome {
	if outcome, isHandled := s.batches.propose(ctx, request); isHandled {
		return outcome
	}
	var trailer metadata.MD
	var sentTo peer.Peer
	message := &wire.ProposeRequest{Command: request.command, Following: request.following, Shrinks: request.shrinks, TimeoutMs: request.timeoutMs}
	response, err := s.Propose(ctx, message, grpc.MaxCallRecvMsgSize(maxResponseBytes), grpc.Trailer(&trailer), grpc.Peer(&sentTo))
	// gRPC sets the peer once it has opened a stream. Without one, the request never left this process.
	return proposalOutcome{response, err, sentTo.Addr != nil && !slices.Contains(trailer.Get("outrigger-outcome"), notProposed)}
}
