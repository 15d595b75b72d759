package main

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"outrigger.dev/client/outriggertest"
)

func TestReplicasAgreeAndRefuseBadCommands(t *testing.T) {
	steps := []struct{ command, refusal string }{
		{`{"Create":"early","Shards":1}`, "needs a member"},
		{`{"Members":["a","b","c"],"Configuration":1}`, ""},
		{`{"Create":"photos","Shards":4}`, ""},
		{`{"Create":"videos","Shards":5}`, ""},
		{`{"Create":"photos","Shards":1}`, "exists"},
		{`{"Create":"negative","Shards":-1}`, "1 to 1000 shards"},
		{`{"Create":"huge","Shards":1e30}`, "cannot unmarshal"},
		{"\xff", "invalid character"},
		{``, "unexpected end"},
		{`null`, "1 to 1000 shards"},
		{`{"Members":["a","d","e"],"Configuration":3}`, ""},
		{`{"Members":["stale"],"Configuration":2}`, ""},
		{`{"Create":"notes","Shards":2}`, ""},
	}
	var commands [][]byte
	for _, step := range steps {
		commands = append(commands, []byte(step.command))
	}
	newMap := func() *ShardMap { return &ShardMap{Collections: map[string][]string{}} }
	for i, result := range outriggertest.Check(t, newMap, commands, outriggertest.Options{}) {
		if want := steps[i].refusal; !strings.Contains(string(result), want) || want == "" && len(result) > 0 {
			t.Errorf("%s: got %q, want %q", steps[i].command, result, want)
		}
	}
}

func TestBadRequestsAreNotProposed(t *testing.T) {
	for _, bad := range []struct{ name, body string }{{"a", ""}, {"a", "many"}, {"a", "1.5"}, {"a", strings.Repeat(" ", 1<<20) + "1"}, {"\xff", "1"}} {
		request, response := httptest.NewRequest("POST", "/", strings.NewReader(bad.body)), httptest.NewRecorder()
		request.SetPathValue("name", bad.name)
		// Without an application, a proposal would panic.
		create(nil, response, request)
		if response.Code != http.StatusBadRequest {
			t.Errorf("%q, %.20q: status %d", bad.name, bad.body, response.Code)
		}
	}
}
