package outrigger

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"

	"outrigger.dev/client/wire"
)

type step struct {
	Says, Session, Data, Status string
	Sequence                    uint64
	Length, Others              int
	Ago                         uint64
	Applied, Check              bool
	Result                      string
	KeyReused                   bool `json:"key_reused"`
	Kept                        *string
}

type examples struct {
	Steps    []step
	KeySteps []step `json:"key_steps"`
	Digests  []struct {
		Data   string
		Digest uint64 `json:",string"`
	}
}

func commonExamples(t *testing.T) (all examples) {
	text, err := os.ReadFile("../sessions.json")
	check(t, err)
	check(t, json.Unmarshal(text, &all))
	if len(all.Steps) == 0 || len(all.KeySteps) == 0 || len(all.Digests) == 0 {
		t.Fatal("examples are missing")
	}
	return all
}

func TestEveryStepOfTheCommonExamples(t *testing.T) {
	examples := commonExamples(t)
	all, others, records := newSessions(), 0, map[string][]byte{}
	for _, step := range examples.Steps {
		data := []byte(step.Data + strings.Repeat("x", step.Length))
		echo := func(command []byte) []byte { return command }
		for range step.Others {
			others++
			all.apply(&wire.SessionCommand{Session: fmt.Appendf(nil, "other %d", others), Sequence: 1, Data: data, Begun: all.begun}, echo)
		}
		if step.Status != "" {
			applied := false
			command := &wire.SessionCommand{Session: []byte(step.Session), Sequence: step.Sequence, Data: data, Begun: all.begun - step.Ago}
			result := all.apply(command, func(command []byte) []byte {
				applied = true
				return command
			})
			if result.Status.String() != step.Status || applied != step.Applied || (step.Status == "APPLIED") != (bytes.Equal(result.Data, data) && result.Status == wire.SessionResult_APPLIED) {
				t.Fatalf("%s: %v, applied %v", step.Says, result.Status, applied)
			}
		}
		all = reloaded(t, all, records)
	}
}

func TestEveryKeyStepOfTheCommonExamples(t *testing.T) {
	examples := commonExamples(t)
	for _, example := range examples.Digests {
		if got := commandDigest([]byte(example.Data)); got != example.Digest {
			t.Errorf("the digest of %q is %d", example.Data, got)
		}
	}
	all, records := newSessions(), map[string][]byte{}
	for _, step := range examples.KeySteps {
		command := &wire.SessionCommand{Session: []byte(step.Session), Sequence: step.Sequence, Data: []byte(step.Data)}
		if step.Check {
			command.Digest = commandDigest(command.Data)
		}
		applied, isKeyReused := false, all.isKeyReused(command)
		result := all.apply(command, func(command []byte) []byte {
			applied = true
			return command
		})
		if result.Status.String() != step.Status || string(result.Data) != step.Result || applied != step.Applied || isKeyReused != step.KeyReused {
			t.Fatalf("%s: %v, applied %v, key reused %v", step.Says, &result, applied, isKeyReused)
		}
		all = reloaded(t, all, records)
		var kept uint64
		if step.Kept != nil {
			kept = commandDigest([]byte(*step.Kept))
		}
		if got := all.byName[step.Session].Digest; got != kept {
			t.Fatalf("%s: the session has the digest %d", step.Says, got)
		}
	}
}

// reloaded updates a durable state machine's records and returns their sessions. It checks that they and a saved state lose nothing.
func reloaded(t *testing.T, all *sessions, records map[string][]byte) *sessions {
	t.Helper()
	changed, err := all.records()
	check(t, err)
	for name, record := range changed {
		if records[name] = record; record == nil {
			delete(records, name)
		}
	}
	durable, err := sessionsIn(records)
	check(t, err)
	saved := framed(t, all.export(), nil)
	envelope, _, err := splitState(section(saved))
	check(t, err)
	for source, again := range map[string]*sessions{"records": durable, "saved state": sessionsOf(envelope)} {
		if !bytes.Equal(framed(t, again.export(), nil), saved) {
			t.Fatalf("the sessions from the %s differ", source)
		}
	}
	return durable
}

func TestTheMessagesAreThoseOfTheProtoFiles(t *testing.T) {
	compiled, err := os.ReadFile("../python/outrigger/protocol.bin")
	if err != nil {
		t.Fatal(err)
	}
	var files descriptorpb.FileDescriptorSet
	if err := proto.Unmarshal(compiled, &files); err != nil {
		t.Fatal(err)
	}
	generated := []protoreflect.FileDescriptor{wire.File_outrigger_v1_consensus_proto, wire.File_outrigger_v1_session_proto}
	for i, file := range files.File {
		// Its text form has fewer optional fields.
		if here := protodesc.ToFileDescriptorProto(generated[i]); here.String() != file.String() {
			t.Errorf("run ./generate.sh: %s has changed", file.GetName())
		}
	}
}

type nothing struct{}

func (nothing) Apply([]byte) []byte { return nil }
func (nothing) Save() []byte        { return nil }
func (nothing) Load([]byte) error   { return nil }

func TestCallsThatWaitEndWithTheApplication(t *testing.T) {
	app, err := Start("127.0.0.1:1", nothing{})
	if err != nil {
		t.Fatal(err)
	}
	waits := make(chan error)
	go func() {
		_, err := app.Propose(context.Background(), []byte("a"))
		waits <- err
	}()
	if err := app.Close(); err != nil {
		t.Fatal(err)
	}
	if err := <-waits; !errors.Is(err, errClosed) {
		t.Fatal(err)
	}
	if err := app.Read(context.Background(), func() {}); err == nil {
		t.Fatal("read after the end")
	}
}
