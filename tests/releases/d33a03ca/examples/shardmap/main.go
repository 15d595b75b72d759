// A map of which machine has which shard, as a vector database needs it: everybody reads the same, whatever machine is lost.
//
//	curl -d 4 HOST:8080/photos   # a collection of 4 shards, spread over the members
//	curl HOST:8080/              # {"photos":["map-0","map-1","map-2","map-0"]}
//
// The shards of a member that leaves the RaftCluster move to the others. The map is kept in $DATA_DIR, with how far it has come.
package main

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"log"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	outrigger "outrigger.dev/client"
	"outrigger.dev/client/store"
	"outrigger.dev/client/wire"
)

const timeout = 10 * time.Second

// Command creates a collection, or says who the members are since this configuration of this cluster.
type Command struct {
	Create                 string
	Shards                 int
	Members                []string
	Cluster, Configuration uint64
}

// ShardMap is the state machine.
type ShardMap struct {
	Members                []string
	Cluster, Configuration uint64
	Collections            map[string][]string
}

// place gives a shard to the member with the fewest, and of those to the first: every machine has to decide alike.
func (m *ShardMap) place(shard *string) {
	*shard = ""
	load := map[string]int{}
	for _, shards := range m.Collections {
		for _, member := range shards {
			load[member]++
		}
	}
	*shard = slices.MinFunc(m.Members, func(a, b string) int { return cmp.Or(load[a]-load[b], strings.Compare(a, b)) })
}

// Apply answers with why the command is refused, or with nothing.
func (m *ShardMap) Apply(text []byte) []byte {
	var command Command
	if err := json.Unmarshal(text, &command); err != nil {
		return []byte(err.Error())
	}
	if len(command.Members) > 0 {
		if command.Cluster == m.Cluster && command.Configuration < m.Configuration {
			return nil
		}
		m.Members, m.Cluster, m.Configuration = command.Members, command.Cluster, command.Configuration
		for _, name := range slices.Sorted(maps.Keys(m.Collections)) {
			for i, member := range m.Collections[name] {
				if !slices.Contains(m.Members, member) {
					m.place(&m.Collections[name][i])
				}
			}
		}
		return nil
	}
	if _, exists := m.Collections[command.Create]; exists {
		return []byte("the collection exists")
	}
	if len(m.Members) == 0 || command.Shards < 1 || command.Shards > 1000 {
		return []byte("a collection has 1 to 1000 shards, and needs a member")
	}
	m.Collections[command.Create] = make([]string, command.Shards)
	for i := range command.Shards {
		m.place(&m.Collections[command.Create][i])
	}
	return nil
}

func (m *ShardMap) Save() []byte {
	state, err := json.Marshal(m)
	if err != nil {
		log.Fatal(err)
	}
	return state
}

func (m *ShardMap) Load(state []byte) error {
	*m = ShardMap{Collections: map[string][]string{}}
	return json.Unmarshal([]byte(cmp.Or(string(state), "{}")), m)
}

// Digest lets the members detect replicas that differ. encoding/json sorts map keys, so equal states have equal bytes.
func (m *ShardMap) Digest() []byte {
	sum := sha256.Sum256(m.Save())
	return sum[:]
}

func main() {
	shards := &ShardMap{}
	durable, err := store.Open(filepath.Join(os.Getenv("DATA_DIR"), "map.db"), shards)
	if err != nil {
		log.Fatal(err)
	}
	app, err := outrigger.Start(cmp.Or(os.Getenv("OUTRIGGER_APP"), "127.0.0.1:2382"), durable)
	if err != nil {
		log.Fatal(err)
	}
	// The leader says who the members are. Who leads next says it again.
	go app.Watch(context.Background(), func(seen *wire.WatchResponse) {
		command, isLeader := Command{Cluster: seen.ClusterId, Configuration: seen.ConfigurationIndex}, false
		for _, member := range seen.Members {
			command.Members = append(command.Members, member.Name)
			isLeader = isLeader || member.IsSelf && member.Id == seen.LeaderId
		}
		if isLeader {
			for _, err := propose(app, context.Background(), "", command); err != nil; {
				_, err = propose(app, context.Background(), "", command)
			}
		}
	})
	http.HandleFunc("GET /{$}", func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), timeout)
		defer cancel()
		// The map changes once the callback returns, so it is encoded in there.
		var text []byte
		if err := app.Read(ctx, func() { text, _ = json.Marshal(shards.Collections) }); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		w.Write(text)
	})
	http.HandleFunc("POST /{name}", func(w http.ResponseWriter, r *http.Request) { create(app, w, r) })
	log.Fatal(http.ListenAndServe(os.Getenv("POD_IP")+":8080", nil))
}

func create(app *outrigger.Application, w http.ResponseWriter, r *http.Request) {
	command := Command{Create: r.PathValue("name")}
	if json.NewDecoder(http.MaxBytesReader(w, r.Body, 64)).Decode(&command.Shards) != nil || !utf8.ValidString(command.Create) {
		http.Error(w, "the body must be the number of shards, and the name UTF-8", http.StatusBadRequest)
		return
	}
	switch refusal, err := propose(app, r.Context(), r.Header.Get("Idempotency-Key"), command); {
	case errors.Is(err, outrigger.ErrRefused):
		http.Error(w, err.Error(), http.StatusBadRequest)
	case err != nil:
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
	case len(refusal) > 0:
		http.Error(w, string(refusal), http.StatusConflict)
	}
}

func propose(app *outrigger.Application, ctx context.Context, key string, command Command) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	text, _ := json.Marshal(command)
	return app.ProposeWith(ctx, text, outrigger.ProposeOptions{Key: key})
}
