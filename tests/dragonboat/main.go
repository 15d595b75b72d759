// Measures a state machine that dragonboat replicates, for `make bench`: three nodes with fsync in this process, and clients with
// sessions at the leader.
//
//	dragonboat -folder DIR -addresses HOST:PORT,HOST:PORT,HOST:PORT
//
// Like the programs of tests/counters, it reads each load as a line of JSON on stdin, and prints its result.
package main

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"flag"
	"io"
	"log"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/lni/dragonboat/v4"
	"github.com/lni/dragonboat/v4/client"
	"github.com/lni/dragonboat/v4/config"
	"github.com/lni/dragonboat/v4/logger"
	"github.com/lni/dragonboat/v4/plugin/tan"
	"github.com/lni/dragonboat/v4/statemachine"
)

const shard = 1

// counter adds up the bytes of its commands.
type counter struct{ bytes uint64 }

func (c *counter) Update(entry statemachine.Entry) (statemachine.Result, error) {
	c.bytes += uint64(len(entry.Cmd))
	return statemachine.Result{Value: c.bytes}, nil
}

func (c *counter) Lookup(any) (any, error) { return c.bytes, nil }

func (c *counter) SaveSnapshot(w io.Writer, _ statemachine.ISnapshotFileCollection, _ <-chan struct{}) error {
	return binary.Write(w, binary.LittleEndian, c.bytes)
}

func (c *counter) RecoverFromSnapshot(r io.Reader, _ []statemachine.SnapshotFile, _ <-chan struct{}) error {
	return binary.Read(r, binary.LittleEndian, &c.bytes)
}

func (c *counter) Close() error { return nil }

type load struct {
	Clients      int     `json:"clients"`
	CommandBytes int     `json:"command_bytes"`
	Seconds      float64 `json:"seconds"`
}

// Result is what is printed.
type Result struct {
	Clients  int     `json:"clients"`
	Requests int     `json:"requests"`
	Seconds  float64 `json:"seconds"`
	P50      float64 `json:"p50_ms"`
	P99      float64 `json:"p99_ms"`
}

func main() {
	folder := flag.String("folder", "", "where the nodes keep their data")
	addresses := flag.String("addresses", "", "three addresses of this machine, separated by commas")
	flag.Parse()
	for _, name := range []string{"dragonboat", "raft", "rsm", "transport", "logdb", "tan", "grpc", "config"} {
		logger.GetLogger(name).SetLevel(logger.ERROR)
	}
	nodes, err := start(*folder, strings.Split(*addresses, ","))
	if err != nil {
		log.Fatalf("starting the nodes: %v", err)
	}
	var (
		next     load
		sessions []*client.Session
	)
	for input := json.NewDecoder(os.Stdin); input.Decode(&next) == nil; {
		node := leader(nodes)
		for len(sessions) < next.Clients {
			sessions = append(sessions, register(node))
		}
		if err := json.NewEncoder(os.Stdout).Encode(measure(node, sessions[:next.Clients], next)); err != nil {
			log.Fatal(err)
		}
	}
	for _, node := range nodes {
		node.Close()
	}
}

func start(folder string, addresses []string) ([]*dragonboat.NodeHost, error) {
	members := map[uint64]dragonboat.Target{}
	for place, address := range addresses {
		members[uint64(place+1)] = address
	}
	var nodes []*dragonboat.NodeHost
	for place, address := range addresses {
		node, err := dragonboat.NewNodeHost(config.NodeHostConfig{
			NodeHostDir:    filepath.Join(folder, strconv.Itoa(place+1)),
			RTTMillisecond: 10,
			RaftAddress:    address,
			// The faster of its two logs.
			Expert: config.ExpertConfig{LogDBFactory: tan.Factory},
		})
		if err != nil {
			return nil, err
		}
		nodes = append(nodes, node)
		create := func(uint64, uint64) statemachine.IStateMachine { return &counter{} }
		replica := config.Config{
			ReplicaID: uint64(place + 1), ShardID: shard, ElectionRTT: 100, HeartbeatRTT: 10, CheckQuorum: true,
			SnapshotEntries: 100_000, CompactionOverhead: 10_000,
		}
		if err := node.StartReplica(members, false, create, replica); err != nil {
			return nil, err
		}
	}
	return nodes, nil
}

// leader waits until one leads.
func leader(nodes []*dragonboat.NodeHost) *dragonboat.NodeHost {
	for range 6000 {
		if id, _, known, err := nodes[0].GetLeaderID(shard); err == nil && known {
			return nodes[id-1]
		}
		time.Sleep(10 * time.Millisecond)
	}
	log.Fatal("no leader within a minute")
	return nil
}

func register(node *dragonboat.NodeHost) *client.Session {
	limit, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	session, err := node.SyncGetSession(limit, shard)
	if err != nil {
		log.Fatalf("registering a session: %v", err)
	}
	return session
}

// measure proposes one command after the other in each session.
func measure(node *dragonboat.NodeHost, sessions []*client.Session, load load) Result {
	begin, command := time.Now(), make([]byte, load.CommandBytes)
	end := begin.Add(time.Duration(load.Seconds * float64(time.Second)))
	latencies := make([][]time.Duration, len(sessions))
	var clients sync.WaitGroup
	for number, session := range sessions {
		clients.Go(func() {
			limit, cancel := context.WithDeadline(context.Background(), end.Add(30*time.Second))
			defer cancel()
			for from := time.Now(); from.Before(end); from = time.Now() {
				if _, err := node.SyncPropose(limit, session, command); err != nil {
					log.Fatalf("proposing: %v", err)
				}
				session.ProposalCompleted()
				latencies[number] = append(latencies[number], time.Since(from))
			}
		})
	}
	clients.Wait()
	seconds, all := time.Since(begin).Seconds(), slices.Concat(latencies...)
	slices.Sort(all)
	millis := func(percentile int) float64 { return all[len(all)*percentile/100].Seconds() * 1000 }
	return Result{len(sessions), len(all), seconds, millis(50), millis(99)}
}
