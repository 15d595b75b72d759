package outrigger

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"

	"outrigger.dev/client/wire"
)

func TestAReusedBufferLeavesNothingInTheNextMessage(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	for round := range 200 {
		size := 1<<random.IntN(23) + random.IntN(12) - 6
		sent := &wire.ProposeRequest{Command: bytes.Repeat([]byte{byte(round)}, max(size, 0))}
		encoded, err := grpcCodec{}.Marshal(sent)
		if err != nil {
			t.Fatal(err)
		}
		whole, received := encoded.Materialize(), new(wire.ProposeRequest)
		encoded.Free()
		frames := mem.BufferSlice{mem.SliceBuffer(whole[:len(whole)/2]), mem.SliceBuffer(whole[len(whole)/2:])}
		if err := (grpcCodec{}).Unmarshal(frames, received); err != nil || !proto.Equal(sent, received) {
			t.Fatalf("round %d: a command of %d bytes arrived with %d: %v", round, len(sent.Command), len(received.Command), err)
		}
	}
}
