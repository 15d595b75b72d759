package outrigger

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"outrigger.dev/client/wire"
)

// briefly is the deadline of a call that must time out.
const briefly = 200 * time.Millisecond

// journal appends every command to its state. Each method first calls hook with its name.
type journal struct {
	text []byte
	hook func(method string)
}

func (j *journal) enter(method string) {
	if j.hook != nil {
		j.hook(method)
	}
}

func (j *journal) Apply(command []byte) []byte {
	j.enter("Apply")
	j.text = append(j.text, command...)
	return j.text
}

func (j *journal) Save() []byte {
	j.enter("Save")
	return j.text
}

func (j *journal) Digest() []byte {
	j.enter("Digest")
	return j.text
}

func (j *journal) Load(state []byte) error {
	j.enter("Load")
	if j.text = state; string(state) == "corrupt" {
		return errors.New("bad checksum")
	}
	return nil
}

type streamingJournal struct{ *journal }

func (j streamingJournal) SaveStateTo(w io.Writer) error {
	if len(j.text) == 0 {
		return errors.New("nothing to save")
	}
	_, err := w.Write(j.text)
	return err
}

// LoadStateFrom appends, so it relies on the Load(nil) before it.
func (j streamingJournal) LoadStateFrom(r io.Reader) error {
	text, err := io.ReadAll(r)
	j.text = append(j.text, text...)
	return err
}

type contextEcho struct{ nothing }

func (contextEcho) ApplyWithContext(c ApplyContext, _ []byte) []byte {
	return fmt.Append(nil, c.Number, c.Time, c.Seed)
}

func TestTheContextComesFromTheCommand(t *testing.T) {
	m := startMember(t)
	m.start(contextEcho{})
	stream := m.accept(0)
	if stream.hello.OffersDigest || stream.hello.Machine != "contextEcho" {
		t.Fatal(stream.hello)
	}
	if got := stream.apply(commandAt(1, "")); got != "1 1970-01-01 00:00:00 +0000 UTC 1" {
		t.Errorf("without a time and a seed: %s", got)
	}
	stamped := commandAt(2, "")
	stamped.TimeMillis, stamped.Seed = 1500, 77
	if got := stream.apply(stamped); got != "2 1970-01-01 00:00:01.5 +0000 UTC 77" {
		t.Error(got)
	}
}

func TestADigestOfMoreThan1KiBIsHashed(t *testing.T) {
	m := startMember(t)
	m.start(&journal{})
	stream := m.accept(0)
	text := stream.apply(commandAt(1, strings.Repeat("x", 1024)))
	if got := stream.digest(); !stream.hello.OffersDigest || got.Number != 1 || string(got.Digest) != text {
		t.Fatal(stream.hello, got)
	}
	sum := sha256.Sum256([]byte(stream.apply(commandAt(2, "x"))))
	if got := stream.digest(); got.Number != 2 || !bytes.Equal(got.Digest, sum[:]) {
		t.Fatal(got)
	}
}

func TestAnswersCarryTheSessionCountAndAReusedKey(t *testing.T) {
	m := startMember(t)
	m.start(&journal{})
	stream := m.accept(0)
	keyed := func(number uint64, data string) *wire.Command {
		return &wire.Command{Number: number, Data: encode(&wire.SessionCommand{Session: []byte("k"), Sequence: 1, Data: []byte(data), Digest: commandDigest([]byte(data))})}
	}
	stream.giveCommands(keyed(1, "a"), keyed(2, "b"), &wire.Command{Number: 3, Skipped: true})
	got := stream.take().GetAnswers()
	first, second := got.Answers[0], got.Answers[1]
	if got.GetSessionsBegun() != 1 || first.KeyReused || !second.KeyReused || !bytes.Equal(first.Result, second.Result) {
		t.Fatal(got)
	}
	if text := stream.digest().Digest; string(text) != "a" {
		t.Fatalf("the state is %q", text)
	}
}

func TestAStateIsSavedAsItWasLoaded(t *testing.T) {
	state := encode(&wire.SessionState{Data: pattern(3*pieceBytes + 5), Begun: 7, Applied: 8, Sessions: []*wire.Session{{Session: []byte("a"), Begun: 7, Digest: 3}}})
	for record, machine := range map[string]StateMachine{bySave: &journal{}, inFormat2 + bySaveTo: streamingJournal{&journal{}}} {
		m, state := startMember(t), append([]byte(record), state...)
		m.start(machine)
		stream := m.accept(0)
		stream.apply(commandAt(1, "replaced"))
		if got := stream.load(9, state); got.Answers[0].Number != 9 || got.GetSessionsBegun() != 7 {
			t.Fatal(got)
		}
		stream.askToSave()
		stream.giveCommands(commandAt(10, "later"))
		stream.take()
		if !bytes.Equal(receive(t, m.uploads), state) {
			t.Errorf("%T saved another state than it loaded", machine)
		}
	}
}

func TestAReentrantCallFailsAtOnce(t *testing.T) {
	m, machine := startMember(t), &journal{}
	apps, checked := make(chan *Application, 1), make(chan string, 8)
	ctx, client := within(t, patience), m.connect()
	machine.hook = func(method string) {
		app := <-apps
		apps <- app
		_, viaApp := app.Propose(ctx, nil)
		_, viaClient := client.ProposeAs(ctx, "key", nil)
		errs := []error{viaApp, viaClient, app.Read(ctx, func() {}), app.ReadLocal(ctx, func() {}), app.WaitReady(ctx)}
		if method != "Read" {
			errs = append(errs, app.Close())
		}
		for i, err := range errs {
			if !errors.Is(err, ErrReentrant) {
				t.Errorf("call %d from %s: %v", i, method, err)
			}
		}
		checked <- method
	}
	app := m.start(machine)
	apps <- app
	stream := m.accept(0)
	stream.apply(commandAt(1, "a"))
	stream.askToSave()
	stream.load(2, receive(t, m.uploads))
	stream.digest()
	check(t, app.Read(ctx, func() { machine.hook("Read") }))
	for _, want := range []string{"Apply", "Save", "Load", "Digest", "Read"} {
		if got := receive(t, checked); got != want {
			t.Fatalf("got %s, want %s", got, want)
		}
	}
}

func TestACallbackMayCallAnotherCluster(t *testing.T) {
	m, other := startMember(t), startMember(t)
	app, otherApp := m.start(nothing{}), other.start(nothing{})
	m.accept(0)
	other.accept(0)
	check(t, app.ReadLocal(within(t, patience), func() { check(t, otherApp.ReadLocal(within(t, patience), func() {})) }))
}

func TestASlowSaveBlocksNeitherProposalsNorDeadlines(t *testing.T) {
	m, saving := startMember(t), make(chan struct{})
	app := m.start(&journal{hook: func(method string) {
		if method == "Save" {
			saving <- struct{}{}
			<-t.Context().Done()
		}
	}})
	stream := m.accept(0)
	stream.apply(commandAt(1, "a"))
	stream.askToSave()
	receive(t, saving)
	for _, read := range []func(context.Context, func()) error{app.Read, app.ReadLocal} {
		if err := read(within(t, briefly), func() {}); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatal(err)
		}
	}
	done := proposing(t, app.client, ProposeOptions{})
	receive(t, m.proposals).respond(wire.SessionResult_APPLIED, nil)
	check(t, receive(t, done))
}

func TestALocalReadNeedsNoQuorumAndSeesOnlyWholeStates(t *testing.T) {
	m, machine := startMember(t), &journal{}
	m.hasQuorum.Store(false)
	app := m.start(streamingJournal{machine})
	expect := func(want string) {
		t.Helper()
		got, timeout := "no read", patience
		if want == got {
			timeout = briefly
		}
		if err := app.ReadLocal(within(t, timeout), func() { got = string(machine.text) }); got != want {
			t.Fatalf("read %q: %v", got, err)
		}
	}
	stream := m.accept(2)
	stream.apply(commandAt(1, "a"))
	expect("no read")
	stream.apply(commandAt(2, "b"))
	expect("ab")
	if err := app.Read(within(t, briefly), func() {}); !errors.Is(err, context.DeadlineExceeded) {
		t.Fatal(err)
	}

	saved := withRecord(bySaveTo, "loaded")
	stream.givePiece(5, saved[:4], false)
	// The response shows that the piece has been handled.
	stream.digest()
	expect("ab")
	stream.end <- status.Error(codes.Unavailable, "restarting")
	expect("ab")
	stream = m.accept(9)
	stream.load(5, saved)
	expect("loaded")

	stream.end <- status.Error(codes.FailedPrecondition, "another cluster")
	m.accept(1)
	expect("no read")
}

func TestASecondStateMachineIsToldAndTakesOver(t *testing.T) {
	for name, proposes := range map[string]bool{"journal": true, "Other": false, "": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := startMember(t)
			m.connected.Store(&name)
			app, ctx := m.start(&journal{}), within(t, patience)
			calls := []func(context.Context) error{
				app.WaitReady,
				func(ctx context.Context) error { return app.Read(ctx, func() {}) },
				func(ctx context.Context) error { return app.ReadLocal(ctx, func() {}) },
				func(ctx context.Context) error { _, err := app.Propose(ctx, nil); return err },
			}
			waiting := []<-chan error{background(func() error { return app.Read(t.Context(), func() {}) })}
			// Without a deadline, this returns once the refusal has outlasted its grace period.
			errs := []error{app.WaitReady(t.Context())}
			if proposes {
				calls = calls[:3]
				done := proposing(t, app.client, ProposeOptions{})
				receive(t, m.proposals).respond(wire.SessionResult_EXPIRED, new(uint64(20_000)))
				retry := receive(t, m.proposals)
				retry.respond(wire.SessionResult_APPLIED, nil)
				if err := receive(t, done); err != nil || retry.Begun != 20_000 {
					t.Fatal(err, retry)
				}
			}
			for i, call := range calls {
				waiting = append(waiting, background(func() error { return call(ctx) }))
				short := within(t, briefly)
				if errs = append(errs, call(short)); short.Err() == nil {
					t.Errorf("call %d returned before its deadline", i)
				}
			}
			for i, err := range errs {
				if !errors.Is(err, ErrAlreadyConnected) || !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "4711") {
					t.Errorf("error %d: %v", i, err)
				}
			}
			m.connected.Store(nil)
			m.accept(1).apply(commandAt(1, "a"))
			if !proposes {
				receive(t, m.proposals).respond(wire.SessionResult_APPLIED, nil)
			}
			for _, done := range waiting {
				check(t, receive(t, done))
			}
		})
	}
}

// keeper keeps each command, and returns all of them.
type keeper struct {
	nothing
	commands [][]byte
}

func (k *keeper) Apply(command []byte) []byte {
	k.commands = append(k.commands, command)
	return bytes.Join(k.commands, nil)
}

func TestLaterMessagesChangeNeitherKeptCommandsNorSessions(t *testing.T) {
	m := startMember(t)
	m.start(&keeper{})
	stream := m.accept(0)
	stream.giveCommands(commandAt(1, "a"), commandAt(2, "b"))
	stream.take()
	// A message of an unknown kind gets no response, and a skipped command must not inherit the bytes of an earlier one.
	stream.give(&wire.ApplyResponse{})
	if got := stream.apply(&wire.Command{Number: 3, Skipped: true}); got != "" {
		t.Errorf("the skipped command returned %q", got)
	}
	if got := stream.apply(commandAt(4, "c")); got != "abc" {
		t.Errorf("the state machine has %q", got)
	}
	stream.askToSave()
	var saved wire.SessionState
	check(t, saved.UnmarshalVT(receive(t, m.uploads)))
	var names []byte
	for _, session := range saved.Sessions {
		names = append(names, session.Session...)
	}
	if !bytes.Equal(names, []byte{1, 2, 4}) {
		t.Errorf("the sessions are %v", names)
	}
}
