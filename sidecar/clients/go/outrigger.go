package outrigger

import (
	"context"
	"errors"
	"sync/atomic"

	"google.golang.org/grpc"

	"outrigger.dev/client/wire"
)

// Application is a running state machine. It is safe for concurrent use.
type Application struct {
	client *Client
	// The state machine has its own connection, so that calls that wait for it cannot block its stream.
	connection *grpc.ClientConn
	feed       wire.ConsensusClient
	ended      chan struct{}
	// applier is the id of the goroutine that calls the state machine.
	applier atomic.Uint64

	machineName string
	// Only the applier changes state, and it holds lock while it does.
	lock      *stateLock
	state     state
	readiness readiness
	changes   changes
	// connectedAt is the last command that was committed when the stream began; nil while there is none. Only the applier uses it.
	connectedAt *uint64
	// lastDigestError keeps a Digest that always fails from filling the log.
	lastDigestError string
}

// Start runs a state machine beside the member at this address: 127.0.0.1:2382 in a pod, OUTRIGGER_APP with outrigger-local. It does not wait for the
// member; [Application.WaitReady] does.
//
// A member has one state machine. A second one logs an error and takes over when the first one ends. Its reads wait for that, and fail with
// [ErrAlreadyConnected] at their context's deadline. After a second, its proposals go through the first state machine if both have the same type name;
// otherwise they behave like reads.
func Start(address string, machine StateMachine) (*Application, error) {
	return StartWith(address, machine, StartOptions{})
}

// StartWith is [Start] with options.
func StartWith(address string, machine StateMachine, options StartOptions) (*Application, error) {
	if machine == nil {
		return nil, errors.New("the state machine is nil: to only propose, use Connect")
	}
	state, err := newState(machine, options)
	if err != nil {
		return nil, err
	}
	client, err := Connect(address)
	if err != nil {
		return nil, err
	}
	connection, err := dial(address)
	if err != nil {
		return nil, errors.Join(err, client.Close())
	}
	a := &Application{
		client:      client,
		connection:  connection,
		feed:        wire.NewConsensusClient(connection),
		ended:       make(chan struct{}),
		machineName: machineName(machine),
		lock:        newStateLock(address),
		state:       state,
	}
	client.admit = a.admit
	go a.run(client.lifetime)
	go client.Watch(client.lifetime, a.changes.setCluster)
	return a, nil
}

// Close stops the state machine and closes the connections. Pending calls return an error.
func (a *Application) Close() error {
	if a.applier.Load() == goroutineID() {
		return ErrReentrant
	}
	a.client.stop()
	<-a.ended
	a.lock.unregister()
	return errors.Join(a.client.Close(), a.connection.Close())
}

// Propose replicates a command and returns this replica's result. It retries until the context ends, and the command is applied at most once.
func (a *Application) Propose(ctx context.Context, command []byte) ([]byte, error) {
	return a.ProposeWith(ctx, command, ProposeOptions{})
}

// ProposeAs is Propose with an idempotency key of 1 to 256 bytes. A later call with the same key, on any member, returns the first result, or
// [ErrKeyReused] if its command differs.
func (a *Application) ProposeAs(ctx context.Context, key string, command []byte) ([]byte, error) {
	result, err := a.client.ProposeAs(ctx, key, command)
	return result, a.explain(err)
}

// ProposeWith is Propose with options.
func (a *Application) ProposeWith(ctx context.Context, command []byte, options ProposeOptions) ([]byte, error) {
	result, err := a.client.ProposeWith(ctx, command, options)
	return result, a.explain(err)
}

// ProposeMany applies the commands in their order; see [Client.ProposeMany].
func (a *Application) ProposeMany(ctx context.Context, commands [][]byte) ([][]byte, error) {
	results, err := a.client.ProposeMany(ctx, commands)
	return results, a.explain(err)
}

// ProposeManyAs is ProposeMany with an idempotency key; see [Client.ProposeManyAs].
func (a *Application) ProposeManyAs(ctx context.Context, key string, commands [][]byte) ([][]byte, error) {
	results, err := a.client.ProposeManyAs(ctx, key, commands)
	return results, a.explain(err)
}

// Watch reports the leader and the members; see [Client.Watch].
func (a *Application) Watch(ctx context.Context, tell func(*wire.WatchResponse)) {
	a.client.Watch(ctx, tell)
}
