package metricsimport

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/cockroachdb/pebble/v2/vfs"

	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
)

// state is the file that makes an import resumable. Every sample up to Position is in the stream or in Pending, and no later one is in either.
type state struct {
	Subject  string              `json:"subject"`
	Position position            `json:"position"`
	Pending  []*millracev1.Batch `json:"pending"`

	path    string
	lock    io.Closer
	resumed bool
}

// openState locks a directory and reads its state. A new import begins at start, in milliseconds.
func openState(dir, subject string, start int64) (*state, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	lock, err := vfs.Default.Lock(filepath.Join(dir, "lock"))
	if err != nil {
		return nil, fmt.Errorf("the directory %s is used by another import: %w", dir, err)
	}
	s := &state{path: filepath.Join(dir, "state.json"), lock: lock}
	text, err := os.ReadFile(s.path)
	if errors.Is(err, os.ErrNotExist) {
		s.Subject, s.Position.Start = subject, start
		return s, nil
	}
	if s.resumed = true; err == nil {
		err = json.Unmarshal(text, s)
	}
	if err != nil {
		err = fmt.Errorf("cannot read %s: %w", s.path, err)
	} else if s.Subject != subject {
		err = fmt.Errorf("%s belongs to the import of %s; repeat those arguments, or use --state with another directory", dir, s.Subject)
	}
	if err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	return s, nil
}

// save replaces the file atomically and durably.
func (s *state) save() error {
	f, err := os.OpenFile(s.path+".new", os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	if err := cmp.Or(json.NewEncoder(f).Encode(s), f.Sync(), f.Close()); err != nil {
		return err
	}
	if err := os.Rename(f.Name(), s.path); err != nil {
		return err
	}
	dir, err := vfs.Default.OpenDir(filepath.Dir(s.path))
	if err != nil {
		return err
	}
	return cmp.Or(dir.Sync(), dir.Close())
}
