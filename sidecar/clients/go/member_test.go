package outrigger

import (
	"context"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"outrigger.dev/client/wire"
)

const patience = time.Minute

// fakeMember is a member whose Apply streams and proposals a test serves step by step.
type fakeMember struct {
	wire.UnimplementedConsensusServer
	t       *testing.T
	address string

	streams   chan *fakeStream
	proposals chan *fakeProposal
	uploads   chan []byte
	failures  chan *wire.ReportFailureRequest
	// connected is the name of another state machine that holds the member, if any.
	connected atomic.Pointer[string]
	hasQuorum atomic.Bool
	version   atomic.Uint32
	// leaders feeds the Watch stream. The member's own id is 1.
	leaders chan uint64
}

type fakeStream struct {
	wire.Consensus_ApplyServer
	t     *testing.T
	hello *wire.AppHello
	end   chan error
}

type fakeProposal struct {
	*wire.SessionCommand
	shrinks  bool
	response chan *wire.ProposeResponse
	// outcome fails the call with this trailer.
	outcome chan string
}

func startMember(t *testing.T) *fakeMember {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	m := &fakeMember{
		t: t, address: listener.Addr().String(), leaders: make(chan uint64, 1),
		streams: make(chan *fakeStream), proposals: make(chan *fakeProposal), uploads: make(chan []byte, 8), failures: make(chan *wire.ReportFailureRequest, 8),
	}
	m.hasQuorum.Store(true)
	server := grpc.NewServer()
	wire.RegisterConsensusServer(server, m)
	go server.Serve(listener)
	t.Cleanup(server.Stop)
	return m
}

func (m *fakeMember) start(machine StateMachine) *Application {
	return m.startWith(machine, StartOptions{})
}

func (m *fakeMember) startWith(machine StateMachine, options StartOptions) *Application {
	app, err := StartWith(m.address, machine, options)
	check(m.t, err)
	m.t.Cleanup(func() { app.Close() })
	return app
}

func (m *fakeMember) connect() *Client {
	client, err := Connect(m.address)
	check(m.t, err)
	m.t.Cleanup(func() { client.Close() })
	return client
}

// accept welcomes the next stream and takes the empty Answers that follow.
func (m *fakeMember) accept(replayUpTo uint64) *fakeStream {
	m.t.Helper()
	s := receive(m.t, m.streams)
	s.give(&wire.ApplyResponse{Kind: &wire.ApplyResponse_Welcome{Welcome: &wire.Welcome{ClusterId: 9, ReplayUpTo: replayUpTo, Version: m.version.Load()}}})
	if first := s.take().GetAnswers(); first == nil || first.SessionsBegun == nil || len(first.Answers) > 0 {
		m.t.Fatalf("the response to Welcome is %v", first)
	}
	return s
}

func (m *fakeMember) Apply(stream wire.Consensus_ApplyServer) error {
	hello, err := stream.Recv()
	if err != nil {
		return err
	}
	if other := m.connected.Load(); other != nil {
		stream.SetTrailer(metadata.Pairs("outrigger-machine-bin", *other))
		return status.Error(codes.AlreadyExists, "process 4711 is connected")
	}
	s := &fakeStream{stream, m.t, hello.GetHello(), make(chan error)}
	for streams := m.streams; ; streams = nil {
		select {
		case streams <- s:
		case err := <-s.end:
			return err
		case <-stream.Context().Done():
			return nil
		}
	}
}

func (m *fakeMember) Propose(ctx context.Context, request *wire.ProposeRequest) (*wire.ProposeResponse, error) {
	p := &fakeProposal{&wire.SessionCommand{}, request.Shrinks, make(chan *wire.ProposeResponse), make(chan string)}
	if err := proto.Unmarshal(request.Command, p.SessionCommand); err != nil {
		return nil, err
	}
	for proposals := m.proposals; ; proposals = nil {
		select {
		case proposals <- p:
		case response := <-p.response:
			return response, nil
		case outcome := <-p.outcome:
			grpc.SetTrailer(ctx, metadata.Pairs("outrigger-outcome", outcome))
			return nil, status.Error(codes.Unavailable, "no leader")
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

func (m *fakeMember) ReadIndex(context.Context, *wire.ReadIndexRequest) (*wire.ReadIndexResponse, error) {
	if !m.hasQuorum.Load() {
		return nil, status.Error(codes.Unavailable, "no quorum")
	}
	return &wire.ReadIndexResponse{Number: 1, Version: m.version.Load()}, nil
}

func (m *fakeMember) Watch(_ *wire.WatchRequest, stream wire.Consensus_WatchServer) error {
	for {
		select {
		case leader := <-m.leaders:
			if err := stream.Send(&wire.WatchResponse{LeaderId: leader, Members: []*wire.WatchedMember{{Id: 1, IsSelf: true}, {Id: 2}}}); err != nil {
				return err
			}
		case <-stream.Context().Done():
			return nil
		}
	}
}

func (m *fakeMember) SaveSnapshot(stream wire.Consensus_SaveSnapshotServer) error {
	var saved []byte
	for {
		piece, err := stream.Recv()
		if err != nil {
			return err
		}
		if saved == nil {
			saved = make([]byte, 0, piece.TotalBytes)
		}
		if saved = append(saved, piece.Data...); piece.Last && uint64(len(saved)) == piece.TotalBytes {
			m.uploads <- saved
			return stream.SendAndClose(&wire.SaveSnapshotResponse{})
		}
	}
}

func (m *fakeMember) ReportFailure(_ context.Context, failure *wire.ReportFailureRequest) (*wire.ReportFailureResponse, error) {
	m.failures <- failure
	return &wire.ReportFailureResponse{}, nil
}

func (s *fakeStream) give(message *wire.ApplyResponse) {
	s.t.Helper()
	check(s.t, s.Send(message))
}

func (s *fakeStream) take() *wire.ApplyRequest {
	s.t.Helper()
	var message *wire.ApplyRequest
	check(s.t, receive(s.t, background(func() (err error) {
		message, err = s.Recv()
		return err
	})))
	return message
}

func (s *fakeStream) giveCommands(commands ...*wire.Command) {
	s.give(&wire.ApplyResponse{Kind: &wire.ApplyResponse_Commands{Commands: &wire.Commands{Commands: commands}}})
}

// apply returns the state machine's result.
func (s *fakeStream) apply(command *wire.Command) string {
	s.t.Helper()
	s.giveCommands(command)
	var result wire.SessionResult
	check(s.t, proto.Unmarshal(s.take().GetAnswers().Answers[0].Result, &result))
	return string(result.Data)
}

func (s *fakeStream) givePiece(number uint64, data []byte, last bool) {
	s.give(&wire.ApplyResponse{Kind: &wire.ApplyResponse_LoadSnapshot{LoadSnapshot: &wire.LoadSnapshot{Number: number, Term: 1, Data: data, Last: last}}})
}

func (s *fakeStream) load(number uint64, saved []byte) *wire.Answers {
	for ; len(saved) > pieceBytes; saved = saved[pieceBytes:] {
		s.givePiece(number, saved[:pieceBytes], false)
	}
	s.givePiece(number, saved, true)
	return s.take().GetAnswers()
}

func (s *fakeStream) askToSave() {
	s.give(&wire.ApplyResponse{Kind: &wire.ApplyResponse_TakeSnapshot{TakeSnapshot: &wire.TakeSnapshot{Save: 1}}})
}

func (s *fakeStream) digest() *wire.StateDigest {
	s.give(&wire.ApplyResponse{Kind: &wire.ApplyResponse_TakeDigest{TakeDigest: &wire.TakeDigest{}}})
	return s.take().GetDigest()
}

// respond ends a proposal. begun is nil for a replica that reports no session count.
func (p *fakeProposal) respond(status wire.SessionResult_Status, begun *uint64) {
	p.response <- &wire.ProposeResponse{Result: encode(&wire.SessionResult{Status: status}), SessionsBegun: begun}
}

// commandAt returns a command that begins its own session.
func commandAt(number uint64, data string) *wire.Command {
	return &wire.Command{Number: number, Term: 1, Data: encode(&wire.SessionCommand{Session: []byte{byte(number)}, Sequence: 1, Data: []byte(data)})}
}

func encode(message proto.Message) []byte {
	encoded, err := proto.Marshal(message)
	if err != nil {
		panic(err)
	}
	return encoded
}

func readAll(t *testing.T, reader io.Reader) []byte {
	t.Helper()
	all, err := io.ReadAll(reader)
	check(t, err)
	return all
}

func within(t *testing.T, timeout time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	t.Cleanup(cancel)
	return ctx
}

func background(call func() error) <-chan error {
	done := make(chan error, 1)
	go func() { done <- call() }()
	return done
}

func receive[T any](t *testing.T, from <-chan T) T {
	t.Helper()
	select {
	case value := <-from:
		return value
	case <-time.After(patience):
		t.Fatal("timed out")
		panic("unreachable")
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
