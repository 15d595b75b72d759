// The Go application of `make bench`. It runs a replica, and measures proposals through it for each line of JSON on stdin.
package main

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"log"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	outrigger "outrigger.dev/client"
)

// counter adds up the bytes of its commands.
// isOffering is set in the one replica that computes. The others stand for pods on other nodes, and must not take its CPU.
var isOffering atomic.Bool

type counter struct{ bytes uint64 }

func (c *counter) Apply(command []byte) []byte {
	if string(command) == "slow" {
		time.Sleep(10 * time.Millisecond)
	}
	if string(command) == "busy" && isOffering.Load() {
		for end := time.Now().Add(10 * time.Millisecond); time.Now().Before(end); {
			continue
		}
	}
	c.bytes += uint64(len(command))
	return c.Save()
}

func (c *counter) Save() []byte { return binary.LittleEndian.AppendUint64(nil, c.bytes) }

func (c *counter) Load(state []byte) error {
	if c.bytes = 0; state != nil {
		c.bytes = binary.LittleEndian.Uint64(state)
	}
	return nil
}

type load struct {
	Clients      int     `json:"clients"`
	CommandBytes int     `json:"command_bytes"`
	Seconds      float64 `json:"seconds"`
	Command      string  `json:"command"`
	Rate         float64 `json:"rate"`
	Timeout      float64 `json:"timeout"`
}

func main() {
	app, err := outrigger.Start(os.Getenv("OUTRIGGER_APP"), &counter{})
	if err != nil {
		log.Fatal(err)
	}
	var next load
	for input := json.NewDecoder(os.Stdin); input.Decode(&next) == nil; next = (load{}) {
		run := measure
		if next.Rate > 0 {
			run = offer
		}
		if err := json.NewEncoder(os.Stdout).Encode(run(app, next)); err != nil {
			log.Fatal(err)
		}
	}
}

func measure(app *outrigger.Application, load load) map[string]any {
	begin, command := time.Now(), make([]byte, load.CommandBytes)
	end := begin.Add(time.Duration(load.Seconds * float64(time.Second)))
	latencies := make([][]time.Duration, load.Clients)
	var clients sync.WaitGroup
	for client := range latencies {
		clients.Go(func() {
			ctx, cancel := context.WithDeadline(context.Background(), end.Add(30*time.Second))
			defer cancel()
			for from := time.Now(); from.Before(end); from = time.Now() {
				if _, err := app.Propose(ctx, command); err != nil {
					log.Fatal(err)
				}
				latencies[client] = append(latencies[client], time.Since(from))
			}
		})
	}
	clients.Wait()
	seconds, all := time.Since(begin).Seconds(), slices.Concat(latencies...)
	slices.Sort(all)
	millis := func(percentile int) float64 { return all[len(all)*percentile/100].Seconds() * 1000 }
	return map[string]any{"clients": load.Clients, "requests": len(all), "seconds": seconds, "p50_ms": millis(50), "p99_ms": millis(99)}
}

// offer proposes at a fixed rate, whatever the outcomes are.
func offer(app *outrigger.Application, load load) map[string]any {
	isOffering.Store(true)
	begin, outcomes := time.Now(), make([]error, int(load.Rate*load.Seconds))
	var calls sync.WaitGroup
	for number := range outcomes {
		time.Sleep(time.Duration(float64(number)/load.Rate*float64(time.Second)) - time.Since(begin))
		calls.Go(func() {
			ctx, cancel := context.WithTimeout(context.Background(), time.Duration(load.Timeout*float64(time.Second)))
			defer cancel()
			_, outcomes[number] = app.Propose(ctx, []byte(load.Command))
		})
	}
	ended := time.Now()
	if err := app.Read(context.Background(), func() {}); err != nil {
		log.Fatal(err)
	}
	read := time.Since(ended)
	calls.Wait()
	var succeeded, refused, unknown int
	for _, err := range outcomes {
		switch {
		case err == nil:
			succeeded++
		case errors.Is(err, outrigger.ErrUnknown):
			unknown++
		case errors.Is(err, context.DeadlineExceeded):
			refused++
		default:
			log.Fatal(err)
		}
	}
	return map[string]any{"succeeded": succeeded, "refused": refused, "unknown": unknown, "read_ms": read.Seconds() * 1000, "seconds": time.Since(begin).Seconds()}
}
