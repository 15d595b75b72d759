package outrigger

import "outrigger.dev/client/wire"

// StartOptions declares the application versions of a state machine, and says which of its optional interfaces the library uses. The zero value
// declares version 0, and uses the interfaces that it finds.
type StartOptions struct {
	// Streaming says whether the state is saved with SaveStateTo. Set it if the state machine has only one of them, or has them for another purpose.
	Streaming Streaming
	// UnrecordedMethod names the method with which builds on a library before 0.6.0 have saved, because their states do not record it. A state machine
	// that streams refuses those states without it.
	UnrecordedMethod SaveMethod
	// IgnoreDigest keeps the library from calling Digest or DigestVersion. Set it if the method changes the state, or differs between replicas.
	IgnoreDigest bool
	// Version is the newest application version that this build supports. A new cluster starts at the Version of its first replica.
	Version uint32
	// MinVersion is the oldest one. If it is below Version, the state machine must implement [Versioned].
	MinVersion uint32
}

// Streaming chooses between Save and Load, and the methods of [StreamSaver] and [StreamLoader].
type Streaming int

const (
	// StreamingAuto streams if the state machine has both streaming methods. If it has only one, the start fails.
	StreamingAuto Streaming = iota
	// StreamingOn calls each streaming method that the state machine has.
	StreamingOn
	// StreamingOff saves with Save. LoadStateFrom is called only for a state that SaveStateTo has written.
	StreamingOff
)

// SaveMethod is a method that saves a state.
type SaveMethod int

const (
	// MethodSave is Save.
	MethodSave = SaveMethod(wire.SessionState_SAVE)
	// MethodSaveStateTo is SaveStateTo.
	MethodSaveStateTo = SaveMethod(wire.SessionState_SAVE_TO)
)
