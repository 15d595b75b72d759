package main

import (
	"context"
	"net"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
)

// clients are the ways to the cluster.
type clients struct {
	// pinned has a client for each member, which knows no other.
	pinned []*clientv3.Client
	// shared knows all members.
	shared *clientv3.Client
	// slow knows all members, and reads nothing from its connections most of the time.
	slow   *clientv3.Client
	stalls *stalls
}

func newClients(endpoints []string) (*clients, error) {
	made := &clients{stalls: &stalls{}}
	for _, endpoint := range endpoints {
		client, err := newClient([]string{endpoint})
		if err != nil {
			return nil, err
		}
		made.pinned = append(made.pinned, client)
	}
	var err error
	if made.shared, err = newClient(endpoints); err != nil {
		return nil, err
	}
	made.slow, err = newClient(endpoints, grpc.WithContextDialer(made.stalls.dial),
		// The smallest windows, so that what is not read stays at the server.
		grpc.WithInitialWindowSize(64<<10), grpc.WithInitialConnWindowSize(64<<10))
	return made, err
}

func newClient(endpoints []string, options ...grpc.DialOption) (*clientv3.Client, error) {
	// By default, a member that was down for some seconds is not tried for as long again. The next fault waits for the watchers,
	// and is meant to hit a member soon after its restart.
	retry := backoff.Config{BaseDelay: 20 * time.Millisecond, Multiplier: 1.5, Jitter: 0.2, MaxDelay: 50 * time.Millisecond}
	options = append(options, grpc.WithConnectParams(grpc.ConnectParams{Backoff: retry, MinConnectTimeout: 2 * time.Second}))
	return clientv3.New(clientv3.Config{Endpoints: endpoints, DialOptions: options, Logger: zap.NewNop()})
}

const (
	// stallFor is long enough for more events than the server keeps for a stream.
	stallFor = 4 * time.Second
	readFor  = 500 * time.Millisecond
)

// stalls makes connections that read for a moment, then stand still, in turns.
type stalls struct {
	once  sync.Once
	start time.Time
	over  sync.Once
	ended chan struct{}
}

func (s *stalls) begin() {
	s.once.Do(func() { s.start, s.ended = time.Now(), make(chan struct{}) })
}

// end lets all connections read as fast as they can from now on.
func (s *stalls) end() {
	s.begin()
	s.over.Do(func() { close(s.ended) })
}

func (s *stalls) dial(within context.Context, address string) (net.Conn, error) {
	s.begin()
	connection, err := (&net.Dialer{}).DialContext(within, "tcp", address)
	if err != nil {
		return nil, err
	}
	return &stallingConnection{Conn: connection, stalls: s}, nil
}

type stallingConnection struct {
	net.Conn
	stalls *stalls
}

func (c *stallingConnection) Read(into []byte) (int, error) {
	within := time.Since(c.stalls.start) % (readFor + stallFor)
	if within > readFor {
		select {
		case <-time.After(readFor + stallFor - within):
		case <-c.stalls.ended:
		}
	}
	return c.Conn.Read(into)
}
