package outrigger

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/iotest"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"outrigger.dev/client/wire"
)

// pattern's period divides no buffer size, so a misplaced chunk shows.
func pattern(size int) []byte {
	data := make([]byte, size)
	for i := range data {
		data[i] = byte(i % 251)
	}
	return data
}

func section(data []byte) *io.SectionReader {
	return io.NewSectionReader(bytes.NewReader(data), 0, int64(len(data)))
}

func framed(t *testing.T, envelope *wire.SessionState, data []byte) []byte {
	t.Helper()
	reader, size, err := frameState(envelope, section(data), false)
	check(t, err)
	saved := readAll(t, reader)
	if int64(len(saved)) != size {
		t.Fatalf("%d bytes were announced as %d", len(saved), size)
	}
	return saved
}

func sampleState(size int) *wire.SessionState {
	return &wire.SessionState{Sessions: []*wire.Session{{Session: []byte("a"), Result: []byte{}}, {Begun: 2}}, Data: pattern(size), Begun: 300, Applied: 4}
}

func TestFramingGivesTheBytesOfProtobuf(t *testing.T) {
	for _, state := range []*wire.SessionState{{}, sampleState(0), sampleState(127), sampleState(128), sampleState(1 << 20)} {
		if !bytes.Equal(framed(t, state, state.Data), encode(state)) {
			t.Errorf("a state of %d bytes differs", len(state.Data))
		}
	}
}

func TestSplittingAgreesWithProtobufAtEveryTruncationAndBitFlip(t *testing.T) {
	unknown := protowire.AppendFixed64(protowire.AppendTag(nil, 99, protowire.Fixed64Type), 1)
	// Concatenation repeats the fields and mixes their order.
	whole := slices.Concat(encode(sampleState(5)), unknown, encode(sampleState(200)))
	var inputs [][]byte
	for i := range whole {
		inputs = append(inputs, whole[:i+1])
		for bit := range 8 {
			flipped := slices.Clone(whole)
			flipped[i] ^= 1 << bit
			inputs = append(inputs, flipped)
		}
	}
	for _, saved := range inputs {
		var want wire.SessionState
		wantErr := proto.Unmarshal(saved, &want)
		got, data, err := splitState(section(saved))
		if (err == nil) != (wantErr == nil) {
			t.Fatalf("%x: got %v, want %v", saved, err, wantErr)
		}
		if err == nil {
			if got.Data = readAll(t, data); !proto.Equal(got, &want) {
				t.Fatalf("%x: got %v, want %v", saved, got, &want)
			}
		}
	}
}

func TestASpoolKeepsEverythingWhereverItCanWrite(t *testing.T) {
	data := pattern(3*spoolChunkBytes + 7)
	for name, wantInFile := range map[string]int64{"writable": 3 * spoolChunkBytes, "missing": 0, "fills up": spoolChunkBytes} {
		t.Run(name, func(t *testing.T) {
			directory := t.TempDir()
			if t.Setenv("TMPDIR", directory); name == "missing" {
				t.Setenv("TMPDIR", filepath.Join(directory, name))
			}
			var s spool
			defer s.clear()
			s.Write(data[:spoolChunkBytes+1])
			if name == "fills up" {
				// A read-only file with the same content rejects further writes.
				path := filepath.Join(t.TempDir(), "full")
				check(t, os.WriteFile(path, data[:spoolChunkBytes], 0o600))
				check(t, s.file.Close())
				var err error
				s.file, err = os.Open(path)
				check(t, err)
			}
			s.Write(data[spoolChunkBytes+1:])
			if s.fileBytes != wantInFile || !bytes.Equal(readAll(t, s.reader()), data) {
				t.Fatalf("%d bytes are in the file, or the content differs", s.fileBytes)
			}
			across := io.NewSectionReader(&s, spoolChunkBytes-9, 20)
			check(t, iotest.TestReader(across, data[spoolChunkBytes-9:][:20]))
			if left, err := os.ReadDir(directory); err != nil || len(left) > 0 {
				t.Fatal(left, err)
			}
		})
	}
}
