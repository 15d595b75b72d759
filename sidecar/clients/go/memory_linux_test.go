package outrigger

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"
)

const blobBytes = 200_000_000

// blob is a large state that any command fills.
type blob struct{ data []byte }

func init() {
	childMachines["blob"] = &blob{}
}

func (b *blob) Apply([]byte) []byte {
	b.data = bytes.Repeat([]byte("x"), blobBytes)
	return nil
}

func (b *blob) Save() []byte { panic("SaveStateTo is called instead") }

func (b *blob) Load(state []byte) error {
	b.data = state
	return nil
}

func (b *blob) SaveStateTo(w io.Writer) error {
	_, err := w.Write(b.data)
	return err
}

func (b *blob) LoadStateFrom(r io.Reader) error {
	b.data = make([]byte, blobBytes)
	_, err := io.ReadFull(r, b.data)
	return err
}

func TestStreamingStaysWithinOneAndAHalfTimesTheState(t *testing.T) {
	m := startMember(t)
	child := m.startChild("blob", os.Stderr)
	t.Cleanup(func() { child.Wait() })
	checkPeak := func(after string) {
		status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", child.Process.Pid))
		check(t, err)
		_, line, _ := strings.Cut(string(status), "VmHWM:")
		var kibibytes float64
		_, err = fmt.Sscan(line, &kibibytes)
		check(t, err)
		ratio := kibibytes * 1024 / blobBytes
		t.Logf("peak RSS after %s: %.2f times the state", after, ratio)
		if ratio < 1 || ratio > 1.5 {
			t.Fail()
		}
	}
	stream := m.accept(0)
	stream.apply(commandAt(1, ""))
	stream.askToSave()
	saved := receive(t, m.uploads)
	checkPeak("a save")
	stream.load(2, saved)
	checkPeak("a load over the old state")
}
