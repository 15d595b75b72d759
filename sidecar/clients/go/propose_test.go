package outrigger

import (
	"bytes"
	"context"
	"errors"
	"net"
	"strings"
	"testing"

	"outrigger.dev/client/wire"
)

func proposing(t *testing.T, client *Client, options ProposeOptions) <-chan error {
	ctx := within(t, patience)
	return background(func() error {
		_, err := client.ProposeWith(ctx, []byte("one"), options)
		return err
	})
}

func TestAClientRaisesItsSessionCountOnlyAfterACertainExpiry(t *testing.T) {
	for _, options := range []ProposeOptions{{}, {Key: "k"}} {
		m := startMember(t)
		done := proposing(t, m.connect(), options)
		receive(t, m.proposals).outcome <- "not-proposed"
		receive(t, m.proposals).respond(wire.SessionResult_EXPIRED, new(uint64(20_000)))
		second := receive(t, m.proposals)
		second.outcome <- "unknown"
		third := receive(t, m.proposals)
		if second.Begun != 20_000 || !bytes.Equal(encode(second.SessionCommand), encode(third.SessionCommand)) {
			t.Fatal(second, third)
		}
		third.respond(wire.SessionResult_EXPIRED, new(uint64(40_000)))
		if err := receive(t, done); !errors.Is(err, ErrUnknown) {
			t.Fatal(err)
		}
	}
}

func TestAClientWorksUntilItNeedsASessionCountThatTheReplicaDoesNotReport(t *testing.T) {
	m := startMember(t)
	client := m.connect()
	done := proposing(t, client, ProposeOptions{})
	first := receive(t, m.proposals)
	first.respond(wire.SessionResult_APPLIED, nil)
	check(t, receive(t, done))

	done = proposing(t, client, ProposeOptions{})
	second := receive(t, m.proposals)
	if second.Sequence != 2 || !bytes.Equal(first.Session, second.Session) {
		t.Fatal(first, second)
	}
	second.respond(wire.SessionResult_EXPIRED, nil)
	receive(t, m.proposals).respond(wire.SessionResult_EXPIRED, nil)
	if err := receive(t, done); !errors.Is(err, errors.ErrUnsupported) || !errors.Is(err, ErrRefused) {
		t.Fatal(err)
	}
}

func TestAKeyHasADigestAndShrinksIsSentOnlyWhenSet(t *testing.T) {
	m := startMember(t)
	client := m.connect()
	done := proposing(t, client, ProposeOptions{Key: "k"})
	plain := receive(t, m.proposals)
	plain.respond(wire.SessionResult_APPLIED, nil)
	if err := receive(t, done); err != nil || plain.Digest != commandDigest([]byte("one")) || plain.shrinks {
		t.Fatal(err, plain)
	}
	done = proposing(t, client, ProposeOptions{Key: "k", Shrinks: true})
	checked := receive(t, m.proposals)
	checked.response <- &wire.ProposeResponse{KeyReused: true}
	if err := receive(t, done); !errors.Is(err, ErrKeyReused) || !errors.Is(err, ErrRefused) || checked.Digest != commandDigest([]byte("one")) || !checked.shrinks {
		t.Fatal(err, checked)
	}
}

func TestBadProposalsAreRefusedWithoutAMember(t *testing.T) {
	client := startMember(t).connect()
	for key, size := range map[string]int{"": 1, strings.Repeat("k", maxNameBytes+1): 1, "k": maxCommandBytes} {
		if _, err := client.ProposeAs(within(t, patience), key, make([]byte, size)); !errors.Is(err, ErrRefused) {
			t.Errorf("a key of %d bytes and a command of %d: %v", len(key), size, err)
		}
	}
}

func TestOnlyARequestThatWasSentHasAnUnknownOutcome(t *testing.T) {
	// This listener never completes a handshake.
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	defer listener.Close()
	client, err := Connect(listener.Addr().String())
	check(t, err)
	defer client.Close()
	if _, err := client.Propose(within(t, briefly), nil); errors.Is(err, ErrUnknown) || !errors.Is(err, context.DeadlineExceeded) {
		t.Fatal(err)
	}

	m := startMember(t)
	client = m.connect()
	done := proposing(t, client, ProposeOptions{})
	receive(t, m.proposals)
	check(t, client.Close())
	if err := receive(t, done); !errors.Is(err, ErrUnknown) {
		t.Fatal(err)
	}
}
