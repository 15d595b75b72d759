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

// These are what a saved state begins with.
const bySave, bySaveTo, bySaveVersion, inFormat2 = "\x28\x01", "\x28\x02", "\x28\x03", "\x17"

func withRecord(record, data string) []byte {
	return append([]byte(record), encode(&wire.SessionState{Data: []byte(data)})...)
}

func loadData(s *state, record, data string) error {
	saved := withRecord(record, data)
	return s.load(io.NewSectionReader(bytes.NewReader(saved), 0, int64(len(saved))), 1, 1, 0)
}

func savedData(t *testing.T, s *state) string {
	var data spool
	saved, _, err := s.save(&data)
	check(t, err)
	var decoded wire.SessionState
	check(t, proto.Unmarshal(bytes.TrimPrefix(readAll(t, saved), []byte(inFormat2)), &decoded))
	return string(decoded.Data)
}

func TestTheOptionChoosesTheMethods(t *testing.T) {
	for name, c := range map[string]struct {
		with         func(*note, string) StateMachine
		given, saves string
		streaming    Streaming
	}{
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
			check(t, loadData(&s, "", c.given))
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
		for _, err := range []error{atStart, atSave, loadData(&s, "", "save:a")} {
			if err == nil || !strings.Contains(err.Error(), "set StartOptions.Streaming") {
				t.Error(err)
			}
		}
	}
}

func plain(n *note, _ string) StateMachine { return n }

func TestTheRecordChoosesTheLoader(t *testing.T) {
	off, saved, streamed := StartOptions{Streaming: StreamingOff}, StartOptions{UnrecordedMethod: MethodSave}, StartOptions{UnrecordedMethod: MethodSaveStateTo}
	for i, c := range []struct {
		with                         func(*note, string) StateMachine
		options                      StartOptions
		record, given, writes, saves string
	}{
		{plain, StartOptions{}, "", "save:a", bySave, "save:a"},
		{plain, StartOptions{}, bySaveVersion, "save:a", bySave, "save:a"},
		{withBoth, StartOptions{}, bySave, "save:a", inFormat2 + bySaveTo, "csv:a"},
		{withBoth, StartOptions{}, bySaveVersion, "csv:a", inFormat2 + bySaveTo, "csv:a"},
		{withBoth, saved, "", "save:a", inFormat2 + bySaveTo, "csv:a"},
		{withBoth, saved, inFormat2 + bySaveTo, "csv:a", inFormat2 + bySaveTo, "csv:a"},
		{withBoth, streamed, "", "csv:a", bySaveTo, "csv:a"},
		{withBoth, streamed, bySave, "save:a", bySaveTo, "csv:a"},
		{withBoth, off, inFormat2 + bySaveTo, "csv:a", bySave, "save:a"},
		{withBoth, StartOptions{Streaming: StreamingOff, UnrecordedMethod: MethodSaveStateTo}, "", "csv:a", inFormat2 + bySave, "save:a"},
	} {
		s, err := newState(c.with(&note{text: "replaced"}, "csv:"), c.options)
		check(t, err)
		check(t, loadData(&s, c.record, c.given))
		reader, _, err := s.save(&spool{})
		check(t, err)
		if got := readAll(t, reader); !bytes.Equal(got, withRecord(c.writes, c.saves)) {
			t.Errorf("case %d saved %q", i, got)
		}
	}
}

func TestAStateWithoutAKnownLoaderIsRefused(t *testing.T) {
	for text, c := range map[string]struct {
		with      func(*note, string) StateMachine
		streaming Streaming
		record    string
	}{
		"has no LoadStateFrom":          {plain, StreamingAuto, bySaveTo},
		"StartOptions.UnrecordedMethod": {withBoth, StreamingAuto, ""},
		"before 0.6.0":                  {withBoth, StreamingOn, ""},
		"unknown method 9":              {withBoth, StreamingAuto, "\x28\x09"},
	} {
		n := &note{text: "kept"}
		s, err := newState(c.with(n, "csv:"), StartOptions{Streaming: c.streaming})
		check(t, err)
		if err := loadData(&s, c.record, "csv:a"); err == nil || !strings.Contains(err.Error(), text) || n.text != "kept" {
			t.Error(text, err, n.text)
		}
	}
	if _, err := newState(&note{}, StartOptions{UnrecordedMethod: 7}); err == nil || !strings.Contains(err.Error(), "UnrecordedMethod is 7") {
		t.Error(err)
	}
}
