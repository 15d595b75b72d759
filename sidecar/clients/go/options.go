package outrigger

// StartOptions declares the application versions of a state machine, and says which of its optional interfaces the library uses. The zero value
// declares version 0, and uses the interfaces that it finds.
type StartOptions struct {
	// Streaming says whether SaveStateTo and LoadStateFrom are called. Set it if the state machine has only one of them, or has them for another purpose.
	Streaming Streaming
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
	// StreamingOff calls only Save and Load.
	StreamingOff
)
