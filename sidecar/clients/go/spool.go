package outrigger

import (
	"io"
	"log"
	"os"
)

const spoolChunkBytes = 256 << 10

// spool buffers a saved state. Full chunks go to an unlinked temporary file, or stay in memory from the first one that cannot be written. A state below
// one chunk never touches the disk. The zero value is empty.
type spool struct {
	// The content is the file's first fileBytes, then chunks, then tail.
	file      *os.File
	fileBytes int64
	chunks    [][]byte
	tail      []byte
}

// Write never fails.
func (s *spool) Write(data []byte) (int, error) {
	for rest := data; len(rest) > 0; {
		count := min(len(rest), spoolChunkBytes-len(s.tail))
		s.tail, rest = append(s.tail, rest[:count]...), rest[count:]
		if len(s.tail) == spoolChunkBytes {
			s.flush()
		}
	}
	return len(data), nil
}

func (s *spool) flush() {
	if len(s.chunks) == 0 {
		err := s.writeToFile(s.tail)
		if err == nil {
			s.tail = s.tail[:0]
			return
		}
		log.Printf("outrigger: buffering a saved state in memory; set TMPDIR to a writable directory to avoid that: %v", err)
	}
	s.chunks, s.tail = append(s.chunks, s.tail), make([]byte, 0, spoolChunkBytes)
}

func (s *spool) writeToFile(chunk []byte) (err error) {
	if s.file == nil {
		if s.file, err = os.CreateTemp("", "outrigger-state-"); err != nil {
			return err
		}
		if err := os.Remove(s.file.Name()); err != nil {
			return err
		}
	}
	if _, err := s.file.Write(chunk); err != nil {
		return err
	}
	s.fileBytes += int64(len(chunk))
	return nil
}

func (s *spool) size() int64 {
	return s.fileBytes + int64(len(s.chunks))*spoolChunkBytes + int64(len(s.tail))
}

// reader reads what has been written so far. It is valid until clear.
func (s *spool) reader() *io.SectionReader {
	return io.NewSectionReader(s, 0, s.size())
}

func (s *spool) ReadAt(into []byte, offset int64) (read int, err error) {
	for read < len(into) && err == nil {
		var count int
		inMemory := offset - s.fileBytes
		switch chunk := inMemory / spoolChunkBytes; {
		case offset >= s.size():
			err = io.EOF
		case inMemory < 0:
			count, err = s.file.ReadAt(into[read:][:min(int64(len(into)-read), -inMemory)], offset)
		case chunk < int64(len(s.chunks)):
			count = copy(into[read:], s.chunks[chunk][inMemory%spoolChunkBytes:])
		default:
			count = copy(into[read:], s.tail[inMemory%spoolChunkBytes:])
		}
		read, offset = read+count, offset+int64(count)
	}
	return read, err
}

// clear empties the spool and frees its file.
func (s *spool) clear() {
	if s.file != nil {
		// The content is discarded, so a failure loses nothing.
		_ = s.file.Close()
	}
	*s = spool{}
}
