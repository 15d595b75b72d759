package main

import (
	"bufio"
	"encoding/json"
	"errors"
	"os"
	"strconv"
	"strings"
	"sync"

	"go.etcd.io/etcd/api/v3/mvccpb"
)

// record is a file of JSON, one line for each thing that a watcher did or saw, in its order. `tests/tools/src/watchers/record.rs` reads it.
type record struct {
	lock  sync.Mutex
	lines *bufio.Writer
	file  *os.File
}

// opened is a call of Watch.
type opened struct {
	Watcher string `json:"watcher"`
	Session int    `json:"session"`
	// Member is the only member that the watcher's client knows, or empty.
	Member      string `json:"member"`
	Key         string `json:"key"`
	End         string `json:"end"`
	Start       int64  `json:"start"`
	PrevKV      bool   `json:"prev_kv"`
	NoPuts      bool   `json:"no_puts"`
	NoDeletes   bool   `json:"no_deletes"`
	Created     bool   `json:"created"`
	NeedsLeader bool   `json:"needs_leader"`
}

// saw is a response as the client gives it to an application.
type saw struct {
	Watcher  string  `json:"watcher"`
	Revision int64   `json:"revision"`
	Created  bool    `json:"created,omitempty"`
	Events   []event `json:"events,omitempty"`
	// Compacted is the revision up to which the store was compacted, if that ended the watch.
	Compacted int64 `json:"compacted,omitempty"`
	// Ended says why the watch ended, if the watcher did not close it.
	Ended string `json:"ended,omitempty"`
}

type closed struct {
	Watcher string `json:"watcher"`
}

// event is [type, pair, pair before]; lists need half the room of objects with names.
type event [3]any

func newRecord(path string) (*record, error) {
	file, err := os.Create(path)
	if err != nil {
		return nil, err
	}
	return &record{lines: bufio.NewWriterSize(file, 1<<20), file: file}, nil
}

// write adds a line under a name. Errors of the file stay in the writer until the end.
func (r *record) write(name string, what any) {
	line, err := json.Marshal(map[string]any{name: what})
	if err != nil {
		panic(err)
	}
	r.lock.Lock()
	defer r.lock.Unlock()
	_, _ = r.lines.Write(append(line, '\n'))
}

// complete says that every watcher has everything up to the revision.
func (r *record) complete(upto int64) error {
	r.write("complete", map[string]int64{"upto": upto})
	return r.flush()
}

func (r *record) flush() error {
	r.lock.Lock()
	defer r.lock.Unlock()
	return errors.Join(r.lines.Flush(), r.file.Close())
}

func events(seen []*mvccpb.Event) []event {
	var all []event
	for _, one := range seen {
		all = append(all, event{strings.ToLower(one.Type.String()), pair(one.Kv), pair(one.PrevKv)})
	}
	return all
}

func pair(kv *mvccpb.KeyValue) any {
	if kv == nil {
		return nil
	}
	return []any{string(kv.Key), shortened(string(kv.Value)), kv.CreateRevision, kv.ModRevision, kv.Version, kv.Lease}
}

// shortened writes the dots at the end of a value as their number. Writers fill their values with dots.
func shortened(value string) string {
	head := strings.TrimRight(value, ".")
	return head + "." + strconv.Itoa(len(value)-len(head))
}
