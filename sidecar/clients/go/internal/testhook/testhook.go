// Package testhook gives package outriggertest the session layer of package outrigger without making it public.
package testhook

import "outrigger.dev/client/wire"

// Replica is a state machine with its sessions and no connection.
type Replica interface {
	// Apply returns the encoded SessionResult.
	Apply(command *wire.Command) ([]byte, error)
	// Digest returns nil if the state machine offers none.
	Digest() []byte
	// Save returns an encoded SessionState.
	Save() ([]byte, error)
	// SaveData returns only the state machine's part of that.
	SaveData() ([]byte, error)
	// Load loads a SessionState that has the commands up to position, and was saved at this application version.
	Load(saved []byte, position uint64, version uint32) error
	// Reset returns to the empty state, as after the cluster was restored from a backup.
	Reset() error
}

// NewReplica wraps an outrigger.StateMachine, given its outrigger.StartOptions. Package outrigger sets it during initialization.
var NewReplica func(machine, options any) (Replica, error)
