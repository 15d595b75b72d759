package outrigger

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"runtime/debug"

	"outrigger.dev/client/internal/appversion"
	"outrigger.dev/client/wire"
)

// codec calls a state machine's save and load methods. A saved state records the method that wrote it, and only that method's counterpart
// loads it. docs/reference/state-machine-protocol.md has the rules.
type codec struct {
	machine   StateMachine
	streaming Streaming
	declared  SaveMethod
	supported appversion.Range
}

func newCodec(machine StateMachine, options StartOptions, supported appversion.Range) (codec, error) {
	streaming := options.Streaming
	c := codec{machine: machine, streaming: streaming, declared: options.UnrecordedMethod, supported: supported}
	if c.declared < 0 || c.declared > MethodSaveStateTo {
		return c, fmt.Errorf("StartOptions.UnrecordedMethod is %d: use MethodSave or MethodSaveStateTo", c.declared)
	}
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
	return fmt.Errorf("%s has only one of SaveStateTo and LoadStateFrom: set StartOptions.Streaming to StreamingOff to use Save and Load, or to StreamingOn to use that method, which must then have their format",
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

// method is the one that this build saves with.
func (c *codec) method() wire.SessionState_Method {
	switch {
	case versioned(c.machine, c.supported) != nil:
		return wire.SessionState_SAVE_VERSION
	case c.saver() != nil:
		return wire.SessionState_SAVE_TO
	default:
		return wire.SessionState_SAVE
	}
}

// unrecorded is the method that wrote the states without a record. It is unspecified if that is ambiguous.
func (c *codec) unrecorded() wire.SessionState_Method {
	own := c.method()
	if hasTwoWays := c.saver() != nil && c.loader() != nil; own == wire.SessionState_SAVE_VERSION || c.declared == 0 && !hasTwoWays {
		return own
	}
	return wire.SessionState_Method(c.declared)
}

// needsRecord reports whether a library that ignores the record might load this build's states with another method.
func (c *codec) needsRecord() bool {
	return c.unrecorded() != c.method()
}

// streamsLoadOf reports whether LoadStateFrom loads a state with this record. It fails if no method is known to load it.
func (c *codec) streamsLoadOf(recorded wire.SessionState_Method) (bool, error) {
	switch cmp.Or(recorded, c.unrecorded()) {
	case c.method(), wire.SessionState_SAVE_VERSION:
		return c.loader() != nil, nil
	case wire.SessionState_SAVE:
		return false, nil
	case wire.SessionState_SAVE_TO:
		if _, isFound := optional[StreamLoader](c.machine); isFound || c.method() == wire.SessionState_SAVE_VERSION {
			return true, nil
		}
		return false, errors.New("this state was saved with SaveStateTo, and the state machine has no LoadStateFrom: " +
			"keep the LoadStateFrom of the build that saved it, and set StartOptions.Streaming to StreamingOff to save with Save")
	case wire.SessionState_METHOD_UNSPECIFIED:
		return false, errors.New("a library before 0.6.0 saved this state without recording the method, and the state machine has both Load and LoadStateFrom: " +
			"set StartOptions.UnrecordedMethod to MethodSave if the builds with that library saved with Save, or to MethodSaveStateTo if they streamed")
	default:
		return false, fmt.Errorf("this state was saved with the unknown method %d: upgrade the library", recorded)
	}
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

func (c *codec) load(data *io.SectionReader, recorded wire.SessionState_Method, version uint32) error {
	if err := c.checkPaired(); err != nil {
		return err
	}
	streams, err := c.streamsLoadOf(recorded)
	switch {
	case err != nil:
		return err
	case versioned(c.machine, c.supported) != nil:
		return c.emptyAndLoad(data, func(r io.Reader) error { return versioned(c.machine, c.supported).LoadVersion(r, version) })
	case streams:
		return c.emptyAndLoad(data, func(r io.Reader) error {
			loader, _ := optional[StreamLoader](c.machine)
			return loader.LoadStateFrom(r)
		})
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
