package outrigger

import (
	"context"
	"net"
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc"

	"outrigger.dev/client/wire"
)

// briefMember names a leader, then ends the stream.
type briefMember struct {
	wire.UnimplementedConsensusServer
}

func (briefMember) Watch(_ *wire.WatchRequest, stream wire.Consensus_WatchServer) error {
	return stream.Send(&wire.WatchResponse{LeaderId: 7})
}

func TestAWatchNamesNoLeaderUntilItHasReconnected(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	wire.RegisterConsensusServer(server, briefMember{})
	go server.Serve(listener)
	defer server.Stop()
	application, err := Start(listener.Addr().String(), largeResults{})
	if err != nil {
		t.Fatal(err)
	}
	defer application.Close()

	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	var leaders []uint64
	application.Watch(ctx, func(seen *wire.WatchResponse) {
		if leaders = append(leaders, seen.LeaderId); len(leaders) == 3 {
			cancel()
		}
	})
	if !slices.Equal(leaders, []uint64{7, 0, 7}) {
		t.Fatalf("the watch named the leaders %v", leaders)
	}
}
