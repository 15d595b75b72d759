package outrigger

import (
	"fmt"
	"math/bits"
	"sync"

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

// maxPooledBytes is the largest message whose buffer is reused. It covers the pieces of a saved state, whose garbage would double the heap.
const maxPooledBytes = 4 << 20

// bufferPool has a pool of *[]byte for each power of two. Unlike gRPC's pools it does not clear a buffer, which the codec overwrites anyway.
type bufferPool [23]sync.Pool

var buffers = new(bufferPool)

func (p *bufferPool) Get(length int) *[]byte {
	if length == 0 || length > maxPooledBytes {
		return new(make([]byte, length))
	}
	class := bits.Len(uint(length - 1))
	if buffer, isReused := p[class].Get().(*[]byte); isReused {
		*buffer = (*buffer)[:length]
		return buffer
	}
	return new(make([]byte, length, 1<<class))
}

func (p *bufferPool) Put(buffer *[]byte) {
	if size := cap(*buffer); size > 0 && size <= maxPooledBytes {
		p[bits.Len(uint(size))-1].Put(buffer)
	}
}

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
