package outrigger

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/protobuf/proto"

	"outrigger.dev/client/wire"
)

// pause is the time between two tries.
const pause = 50 * time.Millisecond

// Client proposes commands without running a state machine. The state machine in another process of the pod computes the results, so a Client reads by
// proposing a command that changes nothing. It is safe for concurrent use.
type Client struct {
	address    string
	connection *grpc.ClientConn
	member     stub
	// lifetime ends with Close.
	lifetime context.Context
	stop     context.CancelFunc

	// admit waits until a command may be proposed. hasReplica says that a replica in this process keeps begun up to date.
	admit func(context.Context) (hasReplica bool, err error)
	// begun is a lower bound of the number of sessions that have begun. It is not a maximum: a restore lowers it.
	begun atomic.Uint64
	idle  idleSessions
	// Proposals that wait for room in the log must not block one that makes room.
	slots, shrinkingSlots slots
}

// Connect returns a client of the member at this address: 127.0.0.1:2382 in a pod, OUTRIGGER_APP with outrigger-local. It does not wait for the member.
//
// If the sidecar or the state machine's library predates this function, proposals fail with [errors.ErrUnsupported] once the cluster has seen 16,384
// sessions and idempotency keys.
func Connect(address string) (*Client, error) {
	connection, err := dial(address)
	if err != nil {
		return nil, err
	}
	c := &Client{address: address, connection: connection, member: newStub(connection)}
	c.lifetime, c.stop = context.WithCancel(context.Background())
	c.admit = func(context.Context) (bool, error) { return false, nil }
	return c, nil
}

// Close closes the connection. Pending calls return an error.
func (c *Client) Close() error {
	c.stop()
	return c.connection.Close()
}

// Watch calls tell with the leader and the members, now and after each change, until the context ends or Close is called. It is a hint: another member
// may already lead. While the local member is unreachable, LeaderId is 0.
func (c *Client) Watch(ctx context.Context, tell func(*wire.WatchResponse)) {
	for ctx.Err() == nil {
		var leaderless *wire.WatchResponse
		if stream, err := c.member.Watch(ctx, &wire.WatchRequest{}); err == nil {
			for seen, err := stream.Recv(); err == nil; seen, err = stream.Recv() {
				leaderless = proto.Clone(seen).(*wire.WatchResponse)
				leaderless.LeaderId = 0
				tell(seen)
			}
		}
		if leaderless != nil && ctx.Err() == nil {
			tell(leaderless)
		}
		if c.rest(ctx) != nil {
			return
		}
	}
}

// rest waits before another try. It returns an error if the context has ended or the client is closed.
func (c *Client) rest(ctx context.Context) error {
	return c.restFor(ctx, pause)
}

func (c *Client) restFor(ctx context.Context, delay time.Duration) error {
	select {
	case <-time.After(delay):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-c.lifetime.Done():
		return errClosed
	}
}

func dial(address string) (*grpc.ClientConn, error) {
	connection, err := grpc.NewClient(address,
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		// A dead member is noticed by pings, as the member notices a dead application.
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: 5 * time.Second}),
		// Fixed HTTP/2 windows. By default they grow with the sender's speed, and then hold much of a saved state that is loaded slowly.
		grpc.WithStaticStreamWindowSize(2<<20),
		grpc.WithStaticConnWindowSize(4<<20),
		// Most batches then take one system call.
		grpc.WithReadBufferSize(128<<10),
		grpc.WithWriteBufferSize(128<<10),
		grpc.WithDefaultCallOptions(grpc.ForceCodecV2(grpcCodec{})),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: backoff.Config{BaseDelay: pause, Multiplier: 1.6, MaxDelay: time.Second}, MinConnectTimeout: time.Second}),
	)
	if err != nil {
		return nil, fmt.Errorf("%q is no address of a member: %w", address, err)
	}
	return connection, nil
}
