package outrigger

import (
	"context"
	"io"
	"log"

	"outrigger.dev/client/wire"
)

const pieceBytes = 512 << 10

// save responds to TakeSnapshot: it buffers the state and uploads it in the background. After a failure the member asks again, or another member saves.
func (a *Application) save(ctx context.Context, save uint64) {
	data, number := &spool{}, a.state.position
	var saved io.Reader
	var size int64
	err := a.inspect(ctx, func() (err error) {
		saved, size, err = a.state.save(data)
		return err
	})
	go func() {
		defer data.clear()
		if ctx.Err() != nil {
			return
		}
		if err != nil {
			log.Printf("outrigger: ERROR: Save failed after command %d: %v", number, err)
			a.report(wire.ReportFailureRequest_SAVE, number, err)
		} else if err := a.upload(ctx, save, saved, size); err != nil && ctx.Err() == nil {
			log.Printf("outrigger: the state is not saved: %v", err)
		}
	}()
}

func (a *Application) upload(ctx context.Context, save uint64, saved io.Reader, size int64) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := a.feed.SaveSnapshot(ctx)
	if err != nil {
		return err
	}
	// Send encodes a piece before it returns, and the connection has no stats handler that could read it later.
	buffer := make([]byte, min(size, pieceBytes))
	for left := size; ; {
		piece := buffer[:min(left, pieceBytes)]
		if _, err := io.ReadFull(saved, piece); err != nil {
			return err
		}
		left -= int64(len(piece))
		// CloseAndRecv returns the cause of a failed Send.
		if stream.Send(&wire.SaveSnapshotRequest{Save: save, Data: piece, Last: left == 0, TotalBytes: uint64(size)}) != nil || left == 0 {
			_, err := stream.CloseAndRecv()
			return err
		}
	}
}
