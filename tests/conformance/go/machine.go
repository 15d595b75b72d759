package main

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	outrigger "outrigger.dev/client"
)

var (
	isOdd     = os.Getenv("DRIVER_ODD") == "1"
	failsSave = os.Getenv("DRIVER_FAIL_SAVE") == "1"
	errSave   = errors.New("disk on fire")

	saves, loads atomic.Uint64
)

// Machine saves and loads bytes.
type Machine struct {
	value, trail uint64
	blob         []byte
}

// OtherMachine differs from Machine only in its name.
type OtherMachine struct{ *Machine }

// streamingMachine adds streaming to a Machine and keeps its name.
type streamingMachine struct{ *Machine }

func (m *Machine) summary() []byte {
	return fmt.Appendf(nil, "%d %d %d", m.value, m.trail, len(m.blob))
}

func (m *Machine) Digest() []byte {
	return m.summary()
}

func (m *Machine) Apply([]byte) []byte {
	panic("the library must call ApplyWithContext")
}

func (m *Machine) ApplyWithContext(c outrigger.ApplyContext, command []byte) []byte {
	return m.ApplyVersion(c, command, 0)
}

func (m *Machine) ApplyVersion(c outrigger.ApplyContext, command []byte, version uint32) []byte {
	switch string(command) {
	case "get":
		return m.summary()
	case "context":
		millis := uint64(c.Time.UnixMilli())
		m.trail = m.trail*31 + c.Number + millis + c.Seed
		return fmt.Appendf(nil, "%d %d %d", c.Number, millis, c.Seed)
	case "version":
		m.trail = m.trail*31 + uint64(version) + c.FencingToken()
		return fmt.Appendf(nil, "%d %d", version, c.FencingToken())
	case "odd-result":
		if isOdd {
			return []byte("odd")
		}
		return []byte("even")
	case "odd-state":
		if isOdd {
			m.trail++
		}
		return nil
	case "poison":
		panic("poisoned")
	case "nested":
		<-started
		return []byte(nestedPropose() + " " + nestedRead())
	}
	verb, argument, _ := strings.Cut(string(command), " ")
	switch number, err := strconv.ParseUint(argument, 10, 64); {
	case err == nil && verb == "add":
		m.value += number
		return strconv.AppendUint(nil, m.value, 10)
	case err == nil && verb == "slow":
		if os.Getenv("DRIVER_ODD") == "" {
			time.Sleep(time.Duration(number) * time.Millisecond)
		}
		m.value++
		return strconv.AppendUint(nil, m.value, 10)
	case err == nil && verb == "busy":
		for end := time.Now().Add(time.Duration(number) * time.Millisecond); time.Now().Before(end); {
			continue
		}
		m.value++
		return strconv.AppendUint(nil, m.value, 10)
	case err == nil && verb == "large":
		return bytes.Repeat([]byte("x"), int(number))
	case err == nil && verb == "fill":
		m.blob = nil
		m.blob = bytes.Repeat([]byte("x"), int(number))
		return strconv.AppendUint(nil, number, 10)
	}
	return []byte("bad")
}

func nestedPropose() string {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	_, err := app.Propose(ctx, []byte("add 1"))
	return kindOf(err)
}

func nestedRead() string {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	return kindOf(app.Read(ctx, func() {}))
}

func (m *Machine) Save() []byte {
	var saved bytes.Buffer
	if err := m.write(&saved); err != nil {
		panic(err)
	}
	return saved.Bytes()
}

func (m *Machine) Load(state []byte) error {
	if *m = (Machine{}); state == nil {
		return nil
	}
	return m.read(bytes.NewReader(state))
}

func (m *Machine) SaveVersion(w io.Writer, version uint32) error {
	if _, err := io.WriteString(w, prefix(version)); err != nil {
		return err
	}
	return m.write(w)
}

func (m *Machine) LoadVersion(r io.Reader, version uint32) error {
	found := make([]byte, len(prefix(version)))
	if _, err := io.ReadFull(r, found); err != nil || string(found) != prefix(version) {
		return errors.Join(fmt.Errorf("the state is not of version %d", version), err)
	}
	return m.read(r)
}

// prefix is what a saved state begins with.
func prefix(version uint32) string {
	if version == 2 {
		return "v2\n"
	}
	return ""
}

const streamPrefix = "streamed\n"

func (m streamingMachine) SaveStateTo(w io.Writer) error {
	if _, err := io.WriteString(w, streamPrefix); err != nil {
		return err
	}
	return m.write(w)
}

func (m streamingMachine) LoadStateFrom(r io.Reader) error {
	found := make([]byte, len(streamPrefix))
	if _, err := io.ReadFull(r, found); err != nil || string(found) != streamPrefix {
		return errors.Join(errors.New("the state was not streamed"), err)
	}
	return m.read(r)
}

func (m streamingMachine) Unwrap() outrigger.StateMachine { return m.Machine }

func (m *Machine) write(w io.Writer) error {
	saves.Add(1)
	if _, err := fmt.Fprintf(w, "%s\n", m.summary()); err != nil {
		return err
	}
	if failsSave {
		return errSave
	}
	_, err := w.Write(m.blob)
	return err
}

func (m *Machine) read(r io.Reader) error {
	buffered := bufio.NewReader(r)
	var blobBytes int
	if _, err := fmt.Fscanf(buffered, "%d %d %d\n", &m.value, &m.trail, &blobBytes); err != nil {
		return err
	}
	m.blob = make([]byte, blobBytes)
	if _, err := io.ReadFull(buffered, m.blob); err != nil {
		return err
	}
	loads.Add(1)
	return nil
}
