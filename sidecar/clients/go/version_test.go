package outrigger

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"outrigger.dev/client/internal/appversion"
	"outrigger.dev/client/wire"
)

// versionEcho shows the version that each method is given.
type versionEcho struct{ journal }

func (*versionEcho) ApplyVersion(c ApplyContext, _ []byte, version uint32) []byte {
	return fmt.Append(nil, version, c.FencingToken())
}

func (*versionEcho) SaveVersion(w io.Writer, version uint32) error {
	_, err := fmt.Fprint(w, "saved at ", version)
	return err
}

func (e *versionEcho) LoadVersion(r io.Reader, version uint32) error {
	saved, err := io.ReadAll(r)
	e.text = fmt.Appendf(saved, ", loaded at %d, ", version)
	return err
}

func (e *versionEcho) DigestVersion(version uint32) []byte {
	return fmt.Appendf(nil, "%sdigest at %d", e.text, version)
}

// durableJournal keeps the records of its last commit.
type durableJournal struct {
	journal
	records map[string][]byte
}

func (d *durableJournal) Records() (map[string][]byte, error) { return d.records, nil }

func (d *durableJournal) Commit(records map[string][]byte, _ bool) error {
	d.records = records
	return nil
}

func TestEveryMethodGetsTheVersionInForce(t *testing.T) {
	m := startMember(t)
	m.version.Store(2)
	m.startWith(&versionEcho{}, StartOptions{MinVersion: 1, Version: 5})
	stream := m.accept(0)
	if got := string(stream.digest().Digest); stream.hello.MinVersion != 1 || stream.hello.Version != 5 || got != "digest at 2" {
		t.Fatal(stream.hello, got)
	}
	command := commandAt(1, "")
	command.Version, command.TimeMillis = 2, 1
	if got := stream.apply(command); got != "2 1048577" {
		t.Error(got)
	}
	stream.apply(&wire.Command{Number: 2, Skipped: true, Version: 3})
	stream.askToSave()
	stream.give(&wire.ApplyResponse{Kind: &wire.ApplyResponse_LoadSnapshot{LoadSnapshot: &wire.LoadSnapshot{Number: 9, Data: receive(t, m.uploads), Last: true, Version: 4}}})
	stream.take()
	if got := string(stream.digest().Digest); got != "saved at 3, loaded at 4, digest at 4" {
		t.Error(got)
	}
	if version, err := m.connect().Version(within(t, patience)); version != 2 {
		t.Error(version, err)
	}
}

func TestOnlyADeclarationTurnsTheVersionedMethodsOn(t *testing.T) {
	s, err := newState(&versionEcho{journal{text: []byte("plain")}}, StartOptions{})
	check(t, err)
	if digest, saved := s.digest(), savedData(t, &s); string(digest) != "plain" || saved != "plain" {
		t.Fatalf("the digest is %q and the state %q", digest, saved)
	}
}

func TestADeclarationThatCannotWorkFailsTheStart(t *testing.T) {
	m := startMember(t)
	for text, options := range map[string]StartOptions{"MinVersion is 2": {MinVersion: 2}, "implement SaveVersion": {Version: 1}} {
		if _, err := StartWith(m.address, &journal{}, options); err == nil || !strings.Contains(err.Error(), text) {
			t.Error(options, err)
		}
	}
	m.startWith(&journal{}, StartOptions{MinVersion: 1, Version: 1})
}

func TestARefusedReplicaKeepsItsStateAndItsCallsSayWhy(t *testing.T) {
	m := startMember(t)
	app := m.start(&journal{})
	stream := m.accept(0)
	stream.apply(commandAt(1, "a"))
	m.hasQuorum.Store(false)
	stream.end <- status.Error(codes.OutOfRange, "deploy version 2")
	stream = receive(t, m.streams)
	_, proposeErr := app.Propose(within(t, briefly), []byte("b"))
	_, versionErr := app.Version(within(t, briefly))
	for i, err := range []error{proposeErr, versionErr, app.WaitReady(within(t, briefly)), app.Read(within(t, briefly), func() {})} {
		if !errors.Is(err, context.DeadlineExceeded) || strings.Count(err.Error(), "deploy version 2") != 1 {
			t.Error(i, err)
		}
	}
	ready := background(func() error { return app.WaitReady(t.Context()) })
	stream.end <- status.Error(codes.OutOfRange, "deploy version 2")
	if got := m.accept(1).apply(commandAt(2, "b")); got != "ab" {
		t.Error(got)
	}
	check(t, receive(t, ready))
}

func TestADurableStateOfAnUnsupportedVersionIsKeptUntilTheMemberAccepts(t *testing.T) {
	m := startMember(t)
	machine := &durableJournal{journal{text: []byte("newer")}, map[string][]byte{positionRecord: bytes.Repeat([]byte{1}, 24)}}
	appversion.Write(machine.records, 2)
	m.start(machine)
	receive(t, m.streams).end <- status.Error(codes.OutOfRange, "deploy version 2")
	stream := receive(t, m.streams)
	if got := string(stream.digest().Digest); stream.hello.Position != 0 || got != "newer" {
		t.Fatal(stream.hello, got)
	}
	stream.end <- nil
	if got := m.accept(0).apply(commandAt(1, "a")); got != "a" {
		t.Fatal(got)
	}
}
