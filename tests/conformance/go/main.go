// The Go library's driver for the conformance suite. ../README.md has the contract.
package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"sync"
	"time"

	outrigger "outrigger.dev/client"
)

type request struct {
	ID, Seen               uint64
	Op, Command            string
	Key                    *string
	Shrinks, Local, Nested bool
	Timeout                float64
}

var (
	machine = &Machine{}
	// app is nil for a driver that only proposes.
	app      *outrigger.Application
	proposer interface {
		ProposeAs(context.Context, string, []byte) ([]byte, error)
		ProposeWith(context.Context, []byte, outrigger.ProposeOptions) ([]byte, error)
		ProposeMany(context.Context, [][]byte) ([][]byte, error)
		ProposeManyAs(context.Context, string, [][]byte) ([][]byte, error)
		Version(context.Context) (uint32, error)
	}
	// started is closed once app and proposer are set.
	started = make(chan struct{})
)

func main() {
	if err := start(os.Getenv("DRIVER_MODE"), os.Getenv("OUTRIGGER_APP")); err != nil {
		log.Fatal(err)
	}
	close(started)
	requests, responses := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	var writing sync.Mutex
	for {
		var next request
		if err := requests.Decode(&next); err == io.EOF {
			return
		} else if err != nil {
			log.Fatal(err)
		}
		go func() {
			result, err := serve(next)
			response := map[string]any{"id": next.ID, "result": string(result)}
			if err != nil {
				response = map[string]any{"id": next.ID, "error": kindOf(err), "message": err.Error()}
			}
			writing.Lock()
			defer writing.Unlock()
			if err := responses.Encode(response); err != nil {
				log.Fatal(err)
			}
		}()
	}
}

func start(mode, address string) (err error) {
	if mode == "client" {
		proposer, err = outrigger.Connect(address)
		return err
	}
	var options outrigger.StartOptions
	var chosen outrigger.StateMachine = streamingMachine{machine}
	switch mode {
	case "bytes":
		chosen = machine
	case "other":
		chosen = OtherMachine{machine}
	case "stream":
	case "stream-off":
		options.Streaming = outrigger.StreamingOff
	case "stream-after-save":
		options.UnrecordedMethod = outrigger.MethodSave
	case "stream-after-save-to":
		options.UnrecordedMethod = outrigger.MethodSaveStateTo
	default:
		return fmt.Errorf("unknown DRIVER_MODE %q", mode)
	}
	if version := os.Getenv("APP_VERSION"); version != "" {
		if _, err := fmt.Sscan(cmp.Or(os.Getenv("APP_MIN_VERSION"), "1")+" "+version, &options.MinVersion, &options.Version); err != nil {
			return fmt.Errorf("APP_MIN_VERSION and APP_VERSION must be numbers: %w", err)
		}
	}
	app, err = outrigger.StartWith(address, chosen, options)
	proposer = app
	return err
}

func serve(r request) (result []byte, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Duration(cmp.Or(r.Timeout, 10)*float64(time.Second)))
	defer cancel()
	switch r.Op {
	case "propose":
		options := outrigger.ProposeOptions{Shrinks: r.Shrinks}
		if r.Key != nil {
			if !r.Shrinks {
				return proposer.ProposeAs(ctx, *r.Key, []byte(r.Command))
			}
			options.Key = *r.Key
		}
		return proposer.ProposeWith(ctx, []byte(r.Command), options)
	case "propose_many":
		propose := proposer.ProposeMany
		if r.Key != nil {
			propose = func(ctx context.Context, commands [][]byte) ([][]byte, error) {
				return proposer.ProposeManyAs(ctx, *r.Key, commands)
			}
		}
		results, err := propose(ctx, bytes.Split([]byte(r.Command), []byte(",")))
		result = []byte(kindOf(err))
		for _, each := range results {
			if each == nil {
				each = []byte("lost")
			}
			result = fmt.Appendf(result, ",%s", each)
		}
		return result, nil
	case "read":
		read := app.Read
		if r.Local {
			read = app.ReadLocal
		}
		err := read(ctx, func() {
			if result = machine.summary(); r.Nested {
				result = []byte(nestedPropose())
			}
		})
		return result, err
	case "wait_ready":
		return nil, app.WaitReady(ctx)
	case "version":
		version, err := proposer.Version(ctx)
		return fmt.Append(nil, version), err
	case "is_leader":
		return fmt.Append(nil, app.IsLeader()), nil
	case "wait_for_change":
		counter, err := app.WaitForChange(ctx, r.Seen)
		return fmt.Append(nil, counter), err
	case "calls":
		return fmt.Appendf(nil, "%d %d", saves.Load(), loads.Load()), nil
	}
	return nil, fmt.Errorf("unknown op %q", r.Op)
}

func kindOf(err error) string {
	if err == nil {
		return "ok"
	}
	// An error can match several of these; the most specific one comes first.
	for _, known := range []struct {
		err  error
		kind string
	}{
		{outrigger.ErrUnknown, "unknown"},
		{outrigger.ErrResultLost, "result_lost"},
		{outrigger.ErrKeyReused, "key_reused"},
		{errors.ErrUnsupported, "unsupported"},
		{outrigger.ErrRefused, "refused"},
		{outrigger.ErrAlreadyConnected, "second_replica"},
		{outrigger.ErrReentrant, "misuse"},
		{context.DeadlineExceeded, "timeout"},
	} {
		if errors.Is(err, known.err) {
			return known.kind
		}
	}
	return "other"
}
