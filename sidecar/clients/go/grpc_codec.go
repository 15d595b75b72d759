package outrigger

import (
	"fmt"

	"google.golang.org/grpc/mem"
)

// generated is a message of the wire package.
type generated interface {
	SizeVT() int
	MarshalToSizedBufferVT([]byte) (int, error)
	UnmarshalVT([]byte) error
}

// grpcCodec encodes protobuf with generated code instead of reflection. Unmarshal merges into its target, which lets a stream reuse memory.
type grpcCodec struct{}

// buffers has more sizes than gRPC's default pool, which clears 1 MiB for any message over 32 KiB.
var buffers = mem.NewTieredBufferPool(4<<10, 16<<10, 32<<10, 64<<10, 128<<10, 256<<10, 512<<10)

// Name is empty so that the content type stays application/grpc.
func (grpcCodec) Name() string { return "" }

func (grpcCodec) Marshal(value any) (mem.BufferSlice, error) {
	message, isGenerated := value.(generated)
	if !isGenerated {
		return nil, fmt.Errorf("cannot encode a %T", value)
	}
	size := message.SizeVT()
	if mem.IsBelowBufferPoolingThreshold(size) {
		data := make([]byte, size)
		_, err := message.MarshalToSizedBufferVT(data)
		return mem.BufferSlice{mem.SliceBuffer(data)}, err
	}
	data := buffers.Get(size)
	_, err := message.MarshalToSizedBufferVT(*data)
	return mem.BufferSlice{mem.NewBuffer(data, buffers)}, err
}

func (grpcCodec) Unmarshal(data mem.BufferSlice, value any) error {
	message, isGenerated := value.(generated)
	if !isGenerated {
		return fmt.Errorf("cannot decode a %T", value)
	}
	whole := data.MaterializeToBuffer(buffers)
	defer whole.Free()
	return message.UnmarshalVT(whole.ReadOnlyData())
}
