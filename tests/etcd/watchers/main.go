// Command watchers watches a cluster as applications do, with etcd's own client, and writes down what each watcher saw.
//
// After SIGTERM it waits until every watcher has everything up to the newest revision, says so in the record, and ends.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"math/rand/v2"
	"os/signal"
	"strings"
	"sync"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// patience is how long the watchers may take to get everything at the end: elections and restarts are over by then.
const patience = 60 * time.Second

func main() {
	endpoints := flag.String("endpoints", "", "the members' client addresses, separated by commas")
	path := flag.String("record", "", "the file that is written")
	seed := flag.Uint64("seed", 1, "chooses when watchers are closed, and where they begin again")
	flag.Parse()
	log.SetFlags(0)
	if err := run(strings.Split(*endpoints, ","), *path, *seed); err != nil {
		log.Fatalf("watchers: %v", err)
	}
}

func run(endpoints []string, path string, seed uint64) error {
	record, err := newRecord(path)
	if err != nil {
		return err
	}
	clients, err := newClients(endpoints)
	if err != nil {
		return err
	}
	stop, _ := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	ending := newEnding()
	var running, created sync.WaitGroup
	watchers := plan(endpoints, clients)
	logPositionsOnRequest(watchers)
	for number, watcher := range watchers {
		watcher.record, watcher.ending = record, ending
		created.Add(1)
		watcher.isWatching = sync.OnceFunc(created.Done)
		watcher.random = rand.New(rand.NewPCG(seed, uint64(number)))
		running.Go(watcher.run)
	}
	go func() {
		created.Wait()
		log.Print("all are watching") // Read by tests/tools/src/watchers.rs.
	}()
	<-stop.Done()
	within, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	newest, err := newestRevision(within, clients.shared)
	if err != nil {
		return err
	}
	clients.stalls.end()
	ending.announce(newest)
	finished := make(chan struct{})
	go func() { running.Wait(); close(finished) }()
	go func() {
		for within.Err() == nil {
			for _, watcher := range watchers {
				watcher.endIfReached()
			}
			time.Sleep(100 * time.Millisecond)
		}
	}()
	select {
	case <-finished:
		return record.complete(newest)
	case <-within.Done():
		var late []string
		for _, watcher := range watchers {
			if position, done := watcher.progress(); !done {
				late = append(late, fmt.Sprintf("%s (has everything up to %d)", watcher.name, position))
			}
		}
		// What there is so far is judged, too.
		return fmt.Errorf("after %v, not everything up to revision %d has reached: %s; %w",
			patience, newest, strings.Join(late, ", "), record.flush())
	}
}

// newestRevision reads linearizably, until a member answers.
func newestRevision(within context.Context, client *clientv3.Client) (int64, error) {
	for {
		call, cancel := context.WithTimeout(within, 2*time.Second)
		answer, err := client.Get(call, "newest?")
		cancel()
		if err == nil {
			return answer.Header.Revision, nil
		}
		if within.Err() != nil {
			return 0, fmt.Errorf("reading the newest revision: %w", err)
		}
		time.Sleep(50 * time.Millisecond)
	}
}
