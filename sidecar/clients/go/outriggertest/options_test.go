package outriggertest_test

import (
	"errors"
	"io"
	"testing"

	outrigger "outrigger.dev/client"
	"outrigger.dev/client/outriggertest"
)

// inbox has methods that only share their names with those of the optional interfaces.
type inbox struct{ mail []byte }

func (m *inbox) Apply(command []byte) []byte {
	m.mail = append(m.mail, command...)
	return m.mail
}

func (m *inbox) Save() []byte { return m.mail }

func (m *inbox) Load(state []byte) error {
	m.mail = state
	return nil
}

func (m *inbox) Digest() (summary []byte) {
	summary, m.mail = m.mail, nil
	return summary
}

func (m *inbox) SaveStateTo(io.Writer) error   { return errors.New("no export is configured") }
func (m *inbox) LoadStateFrom(io.Reader) error { return errors.New("no import is configured") }

func TestTheStartOptionsApply(t *testing.T) {
	for start, works := range map[outrigger.StartOptions]bool{
		{IgnoreDigest: true, Streaming: outrigger.StreamingOff}: true,
		{IgnoreDigest: true}:                false,
		{Streaming: outrigger.StreamingOff}: false,
	} {
		results, err := outriggertest.Run(t, func() *inbox { return &inbox{} }, [][]byte{[]byte("a"), []byte("b")}, outriggertest.Options{Start: start})
		if (err == nil && string(results[1]) == "ab") != works {
			t.Errorf("%+v: %q, %v", start, results, err)
		}
	}
}
