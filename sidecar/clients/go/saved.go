package outrigger

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"fmt"
	"io"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"outrigger.dev/client/wire"
)

// dataField is SessionState.data. It is framed by hand because the protobuf library would copy it in memory.
const dataField protowire.Number = 2

// format2 begins no protobuf message, so libraries before 0.6.0 refuse a state that begins with it.
const format2 byte = 0x17

// frameState returns the bytes that proto.Marshal would give for envelope with this data, except that the method comes first.
func frameState(envelope *wire.SessionState, data *io.SectionReader, needsRecord bool) (saved io.Reader, size int64, err error) {
	var head []byte
	if needsRecord {
		head = []byte{format2}
	}
	for _, part := range []*wire.SessionState{{Method: envelope.Method}, {Sessions: envelope.Sessions}} {
		if head, err = (proto.MarshalOptions{}).MarshalAppend(head, part); err != nil {
			return nil, 0, err
		}
	}
	if data.Size() > 0 {
		head = protowire.AppendVarint(protowire.AppendTag(head, dataField, protowire.BytesType), uint64(data.Size()))
	}
	tail, err := proto.Marshal(&wire.SessionState{Begun: envelope.Begun, Applied: envelope.Applied})
	if err != nil {
		return nil, 0, err
	}
	return io.MultiReader(bytes.NewReader(head), data, bytes.NewReader(tail)), int64(len(head)+len(tail)) + data.Size(), nil
}

// splitState decodes a SessionState except for its data, which it does not read. The fields may come in any order.
func splitState(saved *io.SectionReader) (envelope *wire.SessionState, data *io.SectionReader, err error) {
	var first [1]byte
	if count, _ := saved.ReadAt(first[:], 0); count == 1 && first[0] == format2 {
		saved = io.NewSectionReader(saved, 1, saved.Size()-1)
	}
	data = io.NewSectionReader(saved, 0, 0)
	var others []byte
	reader := bufio.NewReader(io.NewSectionReader(saved, 0, saved.Size()))
	for offset := int64(0); offset < saved.Size(); {
		header, err := reader.Peek(2 * binary.MaxVarintLen64)
		if err != nil && err != io.EOF {
			return nil, nil, err
		}
		field, err := parseField(header, saved.Size()-offset)
		if err != nil {
			return nil, nil, fmt.Errorf("at byte %d: %w", offset, err)
		}
		end := offset + field.headerBytes + field.payloadBytes
		if field.isData {
			data = io.NewSectionReader(saved, offset+field.headerBytes, field.payloadBytes)
			reader.Reset(io.NewSectionReader(saved, end, saved.Size()-end))
		} else {
			start := len(others)
			others = append(others, make([]byte, end-offset)...)
			if _, err := io.ReadFull(reader, others[start:]); err != nil {
				return nil, nil, err
			}
		}
		offset = end
	}
	envelope = &wire.SessionState{}
	return envelope, data, proto.Unmarshal(others, envelope)
}

// field is the extent of one protobuf field. Only a length-delimited field has a payload.
type field struct {
	headerBytes, payloadBytes int64
	isData                    bool
}

// parseField parses the start of a field that may take up to maxBytes.
func parseField(header []byte, maxBytes int64) (field, error) {
	number, kind, tagBytes := protowire.ConsumeTag(header)
	if tagBytes < 0 {
		return field{}, protowire.ParseError(tagBytes)
	}
	var payloadBytes uint64
	var valueBytes int
	if kind == protowire.BytesType {
		payloadBytes, valueBytes = protowire.ConsumeVarint(header[tagBytes:])
	} else {
		valueBytes = protowire.ConsumeFieldValue(number, kind, header[tagBytes:])
	}
	if valueBytes < 0 {
		return field{}, protowire.ParseError(valueBytes)
	}
	headerBytes := int64(tagBytes + valueBytes)
	if payloadBytes > uint64(maxBytes-headerBytes) {
		return field{}, io.ErrUnexpectedEOF
	}
	return field{headerBytes, int64(payloadBytes), number == dataField && kind == protowire.BytesType}, nil
}
