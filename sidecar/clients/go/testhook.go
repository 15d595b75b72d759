package outrigger

import (
	"bytes"
	"io"

	"outrigger.dev/client/internal/testhook"
	"outrigger.dev/client/wire"
)

func init() {
	testhook.NewReplica = func(machine, options any) (testhook.Replica, error) {
		state, err := newState(machine.(StateMachine), options.(StartOptions))
		return &offlineReplica{state}, err
	}
}

// offlineReplica implements testhook.Replica.
type offlineReplica struct {
	state state
}

func (r *offlineReplica) Apply(command *wire.Command) ([]byte, error) {
	answers, err := r.state.apply([]*wire.Command{command})
	if err != nil {
		return nil, err
	}
	return answers[0].Result, nil
}

func (r *offlineReplica) Digest() []byte {
	return r.state.digest()
}

func (r *offlineReplica) Save() ([]byte, error) {
	var data spool
	defer data.clear()
	saved, _, err := r.state.save(&data)
	if err != nil {
		return nil, err
	}
	return io.ReadAll(saved)
}

func (r *offlineReplica) SaveData() ([]byte, error) {
	var data bytes.Buffer
	err := r.state.codec.save(&data, r.state.version)
	return data.Bytes(), err
}

func (r *offlineReplica) Load(saved []byte, position uint64, version uint32) error {
	return r.state.load(io.NewSectionReader(bytes.NewReader(saved), 0, int64(len(saved))), position, 1, version)
}

func (r *offlineReplica) Reset() error {
	return r.state.reset()
}
