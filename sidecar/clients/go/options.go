package outrigger

// StartOptions says which optional interfaces of a state machine the library uses. The zero value uses those that it finds.
type StartOptions struct {
	// Streaming says whether SaveStateTo and LoadStateFrom are called. Set it if the state machine has either method.
	Streaming Streaming
	// IgnoreDigest keeps the library from calling Digest. Set it if that method is no [Digester]: if it changes the state, or differs between replicas.
	IgnoreDigest bool
}

// Streaming chooses between Save and Load, and the methods of [StreamSaver] and [StreamLoader].
type Streaming int

const (
	// StreamingAuto streams if the state machine has both streaming methods. If it has one, that is called only when Save or Load does not work.
	//
	// After a load the library may save again. It loads with the other method if only that one reproduces the state.
	StreamingAuto Streaming = iota
	// StreamingOn calls each streaming method that the state machine has.
	StreamingOn
	// StreamingOff calls only Save and Load.
	StreamingOff
)
