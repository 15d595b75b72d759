// Package store keeps a small state machine on a disk, in a file of bbolt.
package store

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"go.etcd.io/bbolt"

	outrigger "outrigger.dev/client"
)

var (
	bucket = []byte("records")
	// whole is the state machine's own state; no record of the client has this name.
	whole = []byte("state")
)

// lockWithin is how long a process that used the file before may take to end.
const lockWithin = 10 * time.Second

// Store is a state machine whose state is in a file.
type Store struct {
	outrigger.StateMachine
	db *bbolt.DB
}

// Open gives the state machine the state that the file has, or an empty one, and keeps it there from now on. The whole state is written with each
// batch of commands: that is for states of some MiB. One process at a time may have the file open.
func Open(path string, machine outrigger.StateMachine) (*Store, error) {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return nil, err
	}
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{Timeout: lockWithin})
	if err != nil {
		return nil, fmt.Errorf("%s cannot be opened: %w", path, err)
	}
	return &Store{machine, db}, nil
}

// Close lets go of the file. Close the application first.
func (s *Store) Close() error {
	return s.db.Close()
}

// Unwrap exposes the state machine's optional interfaces to the client. The file is always written with Save and read with Load.
func (s *Store) Unwrap() outrigger.StateMachine {
	return s.StateMachine
}

// Commit is for the client.
func (s *Store) Commit(changed map[string][]byte, isNew bool) error {
	return s.db.Update(func(tx *bbolt.Tx) error {
		if isNew && tx.Bucket(bucket) != nil {
			if err := tx.DeleteBucket(bucket); err != nil {
				return err
			}
		}
		records, err := tx.CreateBucketIfNotExists(bucket)
		if err != nil {
			return err
		}
		for name, record := range changed {
			if record == nil {
				err = records.Delete([]byte(name))
			} else {
				err = records.Put([]byte(name), record)
			}
			if err != nil {
				return err
			}
		}
		return records.Put(whole, s.Save())
	})
}

// Records is for the client.
func (s *Store) Records() (map[string][]byte, error) {
	all := map[string][]byte{}
	var state []byte
	err := s.db.View(func(tx *bbolt.Tx) error {
		if tx.Bucket(bucket) == nil {
			return nil
		}
		return tx.Bucket(bucket).ForEach(func(name, record []byte) error {
			if slices.Equal(name, whole) {
				state = append([]byte{}, record...)
			} else {
				all[string(name)] = slices.Clone(record)
			}
			return nil
		})
	})
	if err != nil {
		return nil, err
	}
	return all, s.Load(state)
}
