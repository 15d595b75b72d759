package outrigger

import (
	"bytes"
	"io"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"outrigger.dev/client/wire"
)

// note saves its text after "save:". Like many real loaders, Load accepts other input too.
type note struct{ text string }

func (n *note) Apply([]byte) []byte { return nil }

func (n *note) Save() []byte { return []byte("save:" + n.text) }

func (n *note) Load(state []byte) error {
	n.text = strings.TrimPrefix(string(state), "save:")
	return nil
}

// noteSaver and noteLoader stream a note after a prefix.
type (
	noteSaver struct {
		note   *note
		prefix string
	}
	noteLoader noteSaver
)

func (s noteSaver) SaveStateTo(w io.Writer) error {
	_, err := io.WriteString(w, s.prefix+s.note.text)
	return err
}

func (l noteLoader) LoadStateFrom(r io.Reader) error {
	text, err := io.ReadAll(r)
	l.note.text = strings.TrimPrefix(string(text), l.prefix)
	return err
}

func withSaver(n *note, prefix string) StateMachine {
	return struct {
		*note
		StreamSaver
	}{n, noteSaver{n, prefix}}
}

func withLoader(n *note, prefix string) StateMachine {
	return struct {
		*note
		StreamLoader
	}{n, noteLoader{n, prefix}}
}

func withBoth(n *note, prefix string) StateMachine {
	return struct {
		*note
		StreamSaver
		StreamLoader
	}{n, noteSaver{n, prefix}, noteLoader{n, prefix}}
}

func loadData(s *state, data string) error {
	saved := encode(&wire.SessionState{Data: []byte(data)})
	return s.load(io.NewSectionReader(bytes.NewReader(saved), 0, int64(len(saved))), 1, 1, 0)
}

func savedData(t *testing.T, s *state) string {
	var data spool
	saved, _, err := s.save(&data)
	check(t, err)
	var decoded wire.SessionState
	check(t, proto.Unmarshal(readAll(t, saved), &decoded))
	return string(decoded.Data)
}

func TestTheOptionChoosesTheMethods(t *testing.T) {
	for name, c := range map[string]struct {
		with         func(*note, string) StateMachine
		given, saves string
		streaming    Streaming
	}{
		"both":                 {withBoth, "csv:a", "csv:a", StreamingAuto},
		"both, turned off":     {withBoth, "save:a", "save:a", StreamingOff},
		"a loader, turned off": {withLoader, "save:a", "save:a", StreamingOff},
		"a saver, turned off":  {withSaver, "save:a", "save:a", StreamingOff},
		"a loader, turned on":  {withLoader, "csv:a", "save:a", StreamingOn},
		"a saver, turned on":   {withSaver, "save:a", "csv:a", StreamingOn},
	} {
		t.Run(name, func(t *testing.T) {
			n := &note{text: "replaced"}
			s, err := newState(c.with(n, "csv:"), StartOptions{Streaming: c.streaming})
			check(t, err)
			check(t, loadData(&s, c.given))
			if saved := savedData(t, &s); n.text != "a" || saved != c.saves {
				t.Errorf("loaded %q and saved %q", n.text, saved)
			}
		})
	}
}

func TestASingleStreamingMethodNeedsTheOption(t *testing.T) {
	for _, machine := range []StateMachine{withSaver(&note{}, "csv:"), withLoader(&note{}, "csv:")} {
		_, atStart := newState(machine, StartOptions{})
		outer := &unwrapping{inner: &note{}}
		s, err := newState(outer, StartOptions{})
		check(t, err)
		outer.inner = machine
		_, _, atSave := s.save(&spool{})
		for _, err := range []error{atStart, atSave, loadData(&s, "save:a")} {
			if err == nil || !strings.Contains(err.Error(), "set StartOptions.Streaming") {
				t.Error(err)
			}
		}
	}
}
