package outrigger

import (
	"bytes"
	"io"
	"log"
	"os"
	"os/exec"
	"strings"
	"testing"

	"outrigger.dev/client/wire"
)

// childMachines run in a process of their own, for tests that end it or measure it.
var childMachines = map[string]StateMachine{}

type poisoned struct{ journal }

func (p *poisoned) Apply(command []byte) []byte {
	if string(command) == "poison" {
		panic("poisoned \xff" + strings.Repeat("é", maxErrorBytes))
	}
	return p.journal.Apply(command)
}

func TestMain(m *testing.M) {
	childMachines["poisoned"] = &poisoned{}
	machine, isChild := childMachines[os.Getenv("CHILD_MACHINE")]
	if !isChild {
		os.Exit(m.Run())
	}
	if _, err := Start(os.Getenv("OUTRIGGER_APP"), machine); err != nil {
		log.Fatal(err)
	}
	// Stdin ends with the parent.
	io.Copy(io.Discard, os.Stdin)
}

func (m *fakeMember) startChild(machine string, stderr io.Writer) *exec.Cmd {
	child := exec.CommandContext(m.t.Context(), os.Args[0])
	child.Env, child.Stderr = append(os.Environ(), "CHILD_MACHINE="+machine, "OUTRIGGER_APP="+m.address, "GOGC=100", "GOMEMLIMIT=off"), stderr
	_, err := child.StdinPipe()
	check(m.t, err)
	check(m.t, child.Start())
	return child
}

func (m *fakeMember) expectFailure(operation wire.ReportFailureRequest_Operation, number uint64, text string) {
	m.t.Helper()
	if got := receive(m.t, m.failures); got.Operation != operation || got.Number != number || !strings.Contains(got.Error, text) || len(got.Error) > maxErrorBytes {
		m.t.Fatal(got)
	}
}

func TestAPanicInApplyIsReportedAndEndsTheProcess(t *testing.T) {
	m := startMember(t)
	var stderr bytes.Buffer
	child := m.startChild("poisoned", &stderr)
	m.accept(0).giveCommands(commandAt(1, "a"), commandAt(2, "poison"), commandAt(3, "b"))
	m.expectFailure(wire.ReportFailureRequest_APPLY, 2, "panic: poisoned ?é")
	if err := receive(t, background(child.Wait)); err == nil || !strings.Contains(stderr.String(), "(*poisoned).Apply") {
		t.Fatal(err, stderr.String())
	}
}

func TestAFailingLoadIsReportedAndEndsTheProcess(t *testing.T) {
	for text, saved := range map[string][]byte{"bad checksum": encode(&wire.SessionState{Data: []byte("corrupt")}), "not of a client library": {0xff}} {
		m := startMember(t)
		child := m.startChild("poisoned", io.Discard)
		m.accept(0).givePiece(7, saved, true)
		m.expectFailure(wire.ReportFailureRequest_LOAD, 7, text)
		if receive(t, background(child.Wait)) == nil {
			t.Fatal("the process ended without an error")
		}
	}
}

func TestAFailingSaveOrDigestIsReportedAndTheReplicaKeepsServing(t *testing.T) {
	broken := func(method string) {
		if method != "Apply" {
			var missing map[string]int
			missing[method]++
		}
	}
	for text, machine := range map[string]StateMachine{"nil map (failure_test.go:": &journal{hook: broken}, "nothing to save": streamingJournal{&journal{hook: broken}}} {
		m := startMember(t)
		app := m.start(machine)
		stream := m.accept(0)
		stream.apply(commandAt(1, ""))
		stream.askToSave()
		m.expectFailure(wire.ReportFailureRequest_SAVE, 1, text)
		if got := stream.digest(); got.Number != 1 || len(got.Digest) > 0 {
			t.Fatal(got)
		}
		m.expectFailure(wire.ReportFailureRequest_DIGEST, 1, "nil map")
		check(t, app.Read(within(t, patience), func() {}))
		if got := stream.apply(commandAt(2, "b")); got != "b" || len(m.uploads) > 0 {
			t.Fatal(got, len(m.uploads))
		}
	}
}
