package main

import (
	"encoding/json"
	"log"
	"os"
	"os/signal"
	"syscall"
)

// logPositionsOnRequest logs, at each SIGUSR1, up to which revision each member has sent events to the watcher that stands for it.
func logPositionsOnRequest(watchers []*watcher) {
	requests := make(chan os.Signal, 1)
	signal.Notify(requests, syscall.SIGUSR1)
	go func() {
		for range requests {
			positions := map[string]int64{}
			for _, watcher := range watchers {
				if watcher.standsFor != "" {
					positions[watcher.standsFor] = watcher.everything.Load()
				}
			}
			line, err := json.Marshal(positions)
			if err != nil {
				panic(err)
			}
			log.Printf("positions: %s", line) // Read by tests/tools/src/watchers.rs.
		}
	}()
}
