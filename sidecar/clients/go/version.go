package outrigger

import (
	"context"
	"fmt"
	"io"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"outrigger.dev/client/internal/appversion"
	"outrigger.dev/client/wire"
)

// Versioned is a [StateMachine] whose saved layout depends on the application version. It is required if [StartOptions] declares several versions,
// and ignored if it declares none. Its methods replace all others that save or load, except Load(nil). They stream like those of a [StreamSaver].
type Versioned interface {
	// SaveVersion writes the layout of the version in force, so that every build that supports that version can load it.
	SaveVersion(w io.Writer, version uint32) error
	// LoadVersion reads a state that was saved at this version. The library first calls Load(nil).
	LoadVersion(r io.Reader, version uint32) error
}

// VersionApplier is an optional interface that replaces Apply and [ContextApplier] if [StartOptions] declares a version.
type VersionApplier interface {
	// ApplyVersion applies the command as every build of this version does.
	ApplyVersion(c ApplyContext, command []byte, version uint32) []byte
}

// VersionDigester is an optional interface that replaces [Digester] if [StartOptions] declares a version.
type VersionDigester interface {
	// DigestVersion returns the same bytes in all builds for equal states at the same version.
	DigestVersion(version uint32) []byte
}

// Version returns the application version in force. It is linearizable: a command that is proposed afterwards is applied at this version or a higher
// one, unless a backup is restored. It needs a quorum and the pod's state machine, and retries until the context ends.
func (c *Client) Version(ctx context.Context) (uint32, error) {
	if isInCallback(c.address) {
		return 0, ErrReentrant
	}
	for {
		reached, err := c.member.ReadIndex(ctx, &wire.ReadIndexRequest{})
		if err == nil {
			return reached.Version, nil
		}
		if ended := c.rest(ctx); ended != nil {
			return 0, fmt.Errorf("the application version was not read in time: %w (%w)", err, ended)
		}
	}
}

// Version returns the application version in force; see [Client.Version].
func (a *Application) Version(ctx context.Context) (uint32, error) {
	version, err := a.client.Version(ctx)
	return version, a.explain(err)
}

// versionedStore is a *store.Store, which saves and loads the state machine itself.
type versionedStore interface {
	StateMachine
	DeclareVersions(appversion.Declaration)
}

// declareVersions checks that the state machine has the methods that its versions need, and passes them on to a store.
func declareVersions(machine StateMachine, supported appversion.Range) error {
	if supported.Min > supported.Max {
		return fmt.Errorf("StartOptions.MinVersion is %d, above Version %d: set Version to the newest supported version", supported.Min, supported.Max)
	}
	if supported.Min < supported.Max && versioned(machine, supported) == nil {
		return fmt.Errorf("%s supports the versions %d to %d, and each may have its own layout: implement SaveVersion and LoadVersion of outrigger.Versioned",
			machineName(machine), supported.Min, supported.Max)
	}
	if store, isStore := optional[versionedStore](machine); isStore {
		store.DeclareVersions(appversion.Declaration{Range: supported, Machine: func() appversion.Machine { return versioned(store, supported) }})
	}
	return nil
}

// versioned returns nil if the state machine lacks the methods, or declares no version.
func versioned(machine StateMachine, supported appversion.Range) (found Versioned) {
	if supported.Max > 0 {
		found, _ = optional[Versioned](machine)
	}
	return found
}

// isUnsupported reports whether a stream ended because the replica does not support the application version.
func isUnsupported(streamError error) bool {
	return status.Code(streamError) == codes.OutOfRange
}
