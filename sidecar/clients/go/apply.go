package outrigger

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"runtime"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"outrigger.dev/client/wire"
)

// answersBytes of results go into one message.
const answersBytes = 1 << 20

// answersAfter is when results are sent even in the middle of a message, because their callers wait.
const answersAfter = 100 * time.Millisecond

// maxReusedBytes is the largest buffer of a command that a stream keeps. A message has at most 1,024 commands.
const maxReusedBytes = 2 << 10

// unsupportedPause follows a refusal of the replica's versions, which usually lasts until a person acts.
const unsupportedPause = 500 * time.Millisecond

// run reconnects whenever a stream has ended.
func (a *Application) run(ctx context.Context) {
	defer close(a.ended)
	a.applier.Store(goroutineID())
	for {
		err := a.applyAll(ctx)
		a.connectedAt = nil
		a.changes.setLive(false)
		if ctx.Err() != nil {
			return
		}
		if status.Code(err) == codes.FailedPrecondition {
			// The state is from another cluster or history.
			if a.reset() != nil {
				return
			}
		}
		if last := a.readiness.get().streamError; last == nil || last.Error() != err.Error() {
			if errors.Is(err, ErrAlreadyConnected) {
				log.Printf("outrigger: ERROR: %v. This one takes over when the other one ends.", err)
			} else if isUnsupported(err) {
				log.Printf("outrigger: ERROR: %s; retrying", status.Convert(err).Message())
			} else {
				log.Printf("outrigger: not connected to the member, retrying: %v", err)
			}
		}
		a.readiness.setStreamError(err)
		delay := pause
		if isUnsupported(err) {
			delay = unsupportedPause
		}
		if a.client.restFor(ctx, delay) != nil {
			return
		}
	}
}

func (a *Application) reset() error {
	return a.mustChange(a.client.lifetime, wire.ReportFailureRequest_LOAD, new(uint64), a.state.reset)
}

// applyAll serves one Apply stream, and returns why it ended. Uploads outlive the stream, but not ctx.
func (a *Application) applyAll(ctx context.Context) error {
	streamCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := a.feed.Apply(streamCtx)
	if err != nil {
		return err
	}
	if err := send(stream, &wire.ApplyRequest{Kind: &wire.ApplyRequest_Hello{Hello: a.hello()}}); err != nil {
		return err
	}
	var loading spool
	defer loading.clear()
	var commands wire.Commands
	for {
		given, err := receiveReusing(stream, &commands)
		if status.Code(err) == codes.AlreadyExists {
			return &refusal{machine: strings.Join(stream.Trailer().Get("outrigger-machine-bin"), ""), message: status.Convert(err).Message()}
		}
		if err != nil {
			return err
		}
		switch kind := given.Kind.(type) {
		case *wire.ApplyResponse_Welcome:
			err = a.welcome(stream, kind.Welcome)
		case *wire.ApplyResponse_Commands:
			err = a.applyCommands(stream, kind.Commands.Commands)
		case *wire.ApplyResponse_LoadSnapshot:
			err = a.loadPiece(stream, &loading, kind.LoadSnapshot)
		case *wire.ApplyResponse_TakeSnapshot:
			a.save(ctx, kind.TakeSnapshot.Save)
		case *wire.ApplyResponse_TakeDigest:
			err = a.sendDigest(ctx, stream)
		case *wire.ApplyResponse_Ping:
			err = a.sendPong(ctx, stream)
		}
		if err != nil {
			return err
		}
	}
}

// receiveReusing returns the next message. It decodes commands into reused, so they are valid until the next call.
func receiveReusing(stream wire.Consensus_ApplyClient, reused *wire.Commands) (*wire.ApplyResponse, error) {
	if slices.ContainsFunc(reused.Commands, func(command *wire.Command) bool { return cap(command.Data) > maxReusedBytes }) {
		reused.Commands = nil
	}
	reused.ResetVT()
	given := &wire.ApplyResponse{Kind: &wire.ApplyResponse_Commands{Commands: reused}}
	err := stream.RecvMsg(given)
	if given.GetCommands() != nil && len(reused.Commands) == 0 {
		// The message is of a kind that this version does not know.
		given.Kind = nil
	}
	return given, err
}

func (a *Application) hello() *wire.AppHello {
	hello := &wire.AppHello{
		Instance:     fmt.Sprintf("process %d", os.Getpid()),
		Position:     a.state.position,
		PositionTerm: a.state.term,
		OffersDigest: a.state.digester() != nil,
		Machine:      a.machineName,
		MinVersion:   a.state.supported.Min,
		Version:      a.state.supported.Max,
		AnswersPings: true,
	}
	if hello.Position > 0 {
		hello.ClusterId = a.state.cluster
	}
	return hello
}

// welcome sets its fields without the lock, because reads do not use them.
func (a *Application) welcome(stream wire.Consensus_ApplyClient, welcome *wire.Welcome) error {
	if a.state.needsReset {
		log.Printf("outrigger: this build does not support version %d of the durable state, so the member's state replaces it", a.state.version)
		if err := a.reset(); err != nil {
			return err
		}
	}
	a.state.cluster, a.state.version, a.connectedAt = welcome.ClusterId, welcome.Version, &welcome.ReplayUpTo
	// After a reconnect the state lacks few sessions, so calls need not wait for another replay.
	if a.state.replayUpTo == nil {
		a.state.replayUpTo = &welcome.ReplayUpTo
	}
	a.publish()
	a.readiness.setStreamError(nil)
	log.Printf("outrigger: connected to %s", welcome.Name)
	return a.answer(stream, nil)
}

// publish makes the state's progress visible to calls. The count comes first, so that an admitted proposal has it.
func (a *Application) publish() {
	a.client.begun.Store(a.state.sessions.begun)
	a.readiness.setReplayed(a.state.isReplayed())
	a.changes.setLive(a.connectedAt != nil && *a.connectedAt <= a.state.position)
}

func (a *Application) applyCommands(stream wire.Consensus_ApplyClient, commands []*wire.Command) error {
	for len(commands) > 0 {
		var answers []*wire.Answer
		err := a.mustChange(a.client.lifetime, wire.ReportFailureRequest_APPLY, &a.state.applying, func() (err error) {
			answers, err = a.state.apply(commands)
			return err
		})
		if err != nil {
			return err
		}
		if err := a.answer(stream, answers); err != nil {
			return err
		}
		// The answers are queued first, so that they share a write with the callers' next proposals.
		a.client.member.batches.deliverOwn(a.state.ids, answers)
		for _, sent := range answers {
			sent.Result = nil
		}
		commands = commands[len(answers):]
	}
	return nil
}

// loadPiece buffers a piece, and loads the state with the last one. Reads see the old state until then.
func (a *Application) loadPiece(stream wire.Consensus_ApplyClient, loading *spool, piece *wire.LoadSnapshot) error {
	before := loading.size()
	if _, err := loading.Write(piece.Data); err != nil {
		return err
	}
	if !piece.Last {
		// Every piece is garbage by now, and would pile up beside the old state.
		if a.state.codec.streamsLoads() && a.state.position > 0 && loading.size()/collectBytes > before/collectBytes {
			runtime.GC()
		}
		return nil
	}
	defer loading.clear()
	err := a.mustChange(a.client.lifetime, wire.ReportFailureRequest_LOAD, &piece.Number, func() error {
		return a.state.load(loading.reader(), piece.Number, piece.Term, piece.Version)
	})
	if err != nil {
		return err
	}
	return a.answer(stream, []*wire.Answer{{Number: piece.Number}})
}

// sendDigest responds to TakeDigest, with an empty digest if the state machine fails.
func (a *Application) sendDigest(ctx context.Context, stream wire.Consensus_ApplyClient) error {
	response := &wire.StateDigest{Number: a.state.position}
	err := a.inspect(ctx, func() error {
		response.Digest = a.state.digest()
		return nil
	})
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err != nil {
		if err.Error() != a.lastDigestError {
			a.lastDigestError = err.Error()
			log.Printf("outrigger: ERROR: Digest failed after command %d: %v", response.Number, err)
		}
		go a.report(wire.ReportFailureRequest_DIGEST, response.Number, err)
	}
	return send(stream, &wire.ApplyRequest{Kind: &wire.ApplyRequest_Digest{Digest: response}})
}

// sendPong waits for the lock first: a read callback that hangs blocks commands, so it must block the response too.
func (a *Application) sendPong(ctx context.Context, stream wire.Consensus_ApplyClient) error {
	if err := a.inspect(ctx, func() error { return nil }); err != nil {
		return err
	}
	return send(stream, &wire.ApplyRequest{Kind: &wire.ApplyRequest_Pong{Pong: &wire.Pong{}}})
}

// answer sends the answers and the session count, in at least one message.
func (a *Application) answer(stream wire.Consensus_ApplyClient, answers []*wire.Answer) error {
	for {
		size, count := 0, 0
		for count < len(answers) && (count == 0 || size+len(answers[count].Result) <= answersBytes) {
			size += len(answers[count].Result)
			count++
		}
		message := &wire.Answers{Answers: answers[:count], SessionsBegun: new(a.state.sessions.begun)}
		if err := send(stream, &wire.ApplyRequest{Kind: &wire.ApplyRequest_Answers{Answers: message}}); err != nil {
			return err
		}
		if answers = answers[count:]; len(answers) == 0 {
			return nil
		}
	}
}

// send ignores the io.EOF of a stream that has ended, because the next Recv returns its status.
func send(stream wire.Consensus_ApplyClient, request *wire.ApplyRequest) error {
	if err := stream.Send(request); !errors.Is(err, io.EOF) {
		return err
	}
	return nil
}
