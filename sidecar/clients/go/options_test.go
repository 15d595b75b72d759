package outrigger

import (
	"strings"
	"testing"
)

type unwrapping struct {
	nothing
	inner StateMachine
}

func (u *unwrapping) Unwrap() StateMachine { return u.inner }

func TestAnIgnoredDigestIsNeitherOfferedNorCalled(t *testing.T) {
	m := startMember(t)
	m.startWith(&unwrapping{inner: &journal{hook: func(method string) { t.Errorf("%s was called", method) }}}, StartOptions{IgnoreDigest: true})
	stream := m.accept(0)
	if got := stream.digest(); stream.hello.OffersDigest || len(got.Digest) > 0 {
		t.Fatal(stream.hello, got)
	}
}

func TestStreamingThatCannotWorkIsRefused(t *testing.T) {
	for streaming, text := range map[Streaming]string{StreamingOn: "has neither", 7: "Streaming is 7"} {
		if _, err := StartWith(startMember(t).address, nothing{}, StartOptions{Streaming: streaming}); err == nil || !strings.Contains(err.Error(), text) {
			t.Error(streaming, err)
		}
	}
}

func TestAnUnwrapThatLeadsNowhereIsHarmless(t *testing.T) {
	circle := &unwrapping{}
	circle.inner = circle
	for _, machine := range []StateMachine{&unwrapping{}, circle} {
		m := startMember(t)
		m.start(machine)
		if hello := m.accept(0).hello; hello.Machine != "unwrapping" {
			t.Error(hello)
		}
	}
}

func TestAWrapperMayReplaceWhatItWraps(t *testing.T) {
	outer := &unwrapping{inner: &journal{text: []byte("old")}}
	s, err := newState(outer, StartOptions{})
	check(t, err)
	outer.inner = streamingJournal{&journal{text: []byte("new")}}
	if digest, saved := s.digest(), savedData(t, &s); string(digest) != "new" || saved != "new" {
		t.Fatalf("the digest is %q and the state %q", digest, saved)
	}
}
