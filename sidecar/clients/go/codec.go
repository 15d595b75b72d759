package outrigger

import (
	"bufio"
	"fmt"
	"io"
	"runtime/debug"

	"outrigger.dev/client/internal/appversion"
)

// codec calls a state machine's save and load methods. A saved state does not record which method wrote it, so the choice depends only on the options
// and on the interfaces that the state machine implements.
type codec struct {
	machine   StateMachine
	streaming Streaming
	supported appversion.Range
}

func newCodec(machine StateMachine, streaming Streaming, supported appversion.Range) (codec, error) {
	c := codec{machine: machine, streaming: streaming, supported: supported}
	if streaming < StreamingAuto || streaming > StreamingOff {
		return c, fmt.Errorf("StartOptions.Streaming is %d: use StreamingAuto, StreamingOn or StreamingOff", streaming)
	}
	if streaming == StreamingOn && c.saver() == nil && !c.streamsLoads() {
		return c, fmt.Errorf("StreamingOn needs SaveStateTo or LoadStateFrom, and %T has neither: implement StreamSaver and StreamLoader", machine)
	}
	return c, c.checkPaired()
}

// checkPaired refuses to choose for a single streaming method: it may have another purpose, or Save or Load may be a stub.
func (c *codec) checkPaired() error {
	if c.streaming != StreamingAuto || (c.saver() == nil) == (c.loader() == nil) || versioned(c.machine, c.supported) != nil {
		return nil
	}
	return fmt.Errorf("%s has only one of SaveStateTo and LoadStateFrom: set StartOptions.Streaming to StreamingOff to use Save and Load, or to StreamingOn to use that method",
		machineName(c.machine))
}

// saver is nil if the state machine is none, or if streaming is off. It is not cached, because a wrapper's Load may replace what it wraps.
func (c *codec) saver() (saver StreamSaver) {
	if c.streaming != StreamingOff {
		saver, _ = optional[StreamSaver](c.machine)
	}
	return saver
}

// loader is like saver.
func (c *codec) loader() (loader StreamLoader) {
	if c.streaming != StreamingOff {
		loader, _ = optional[StreamLoader](c.machine)
	}
	return loader
}

func (c *codec) streamsLoads() bool {
	return c.loader() != nil || versioned(c.machine, c.supported) != nil
}

func (c *codec) save(w io.Writer, version uint32) error {
	if err := c.checkPaired(); err != nil {
		return err
	}
	if machine := versioned(c.machine, c.supported); machine != nil {
		return machine.SaveVersion(w, version)
	}
	if saver := c.saver(); saver != nil {
		return saver.SaveStateTo(w)
	}
	// This copies the state, because the slice may point into it.
	_, err := w.Write(c.machine.Save())
	return err
}

func (c *codec) load(data *io.SectionReader, version uint32) error {
	if err := c.checkPaired(); err != nil {
		return err
	}
	switch {
	case versioned(c.machine, c.supported) != nil:
		return c.emptyAndLoad(data, func(r io.Reader) error { return versioned(c.machine, c.supported).LoadVersion(r, version) })
	case c.loader() != nil:
		return c.emptyAndLoad(data, func(r io.Reader) error { return c.loader().LoadStateFrom(r) })
	default:
		return c.loadWhole(data)
	}
}

func (c *codec) loadWhole(data *io.SectionReader) error {
	// It is not nil even if it is empty: nil stands for the initial state.
	whole := make([]byte, data.Size())
	if _, err := io.ReadFull(data, whole); err != nil {
		return err
	}
	return c.machine.Load(whole)
}

// emptyAndLoad frees the old state before it streams the new one.
func (c *codec) emptyAndLoad(data *io.SectionReader, load func(io.Reader) error) error {
	if err := c.machine.Load(nil); err != nil {
		return err
	}
	if data.Size() >= collectBytes {
		debug.FreeOSMemory()
	}
	return load(bufio.NewReaderSize(data, 64<<10))
}
