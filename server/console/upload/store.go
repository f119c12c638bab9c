// Package upload keeps the files that console users have uploaded, reviews them against the columns that the user has chosen, and loads them.
// Its use of disk space and memory is bounded whatever the files contain, and no file outlives the process.
package upload

import (
	"context"
	"crypto/rand"
	"errors"
	"io"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/tempfile"
)

const (
	// MaxBytes is the size limit of a file, both as it is uploaded and after decompression.
	MaxBytes = 256 << 20
	// MaxFiles bounds the files on one node, and maxFilesPerRole those of one role.
	MaxFiles        = 8
	maxFilesPerRole = 4
	// KeptFor is how long a file is kept after its last use.
	KeptFor = 15 * time.Minute
)

// TooLarge returns the error for a file above MaxBytes.
func TooLarge() error {
	return fault.New(fault.TooLarge, "the file is larger than %d MiB, the limit of the console; load it with millrace send NAME FILE --create", MaxBytes>>20)
}

// Store holds the uploads of one node.
type Store struct {
	Dir  string       // for temporary files; the node empties it at startup
	Room func() int64 // the bytes of disk space that temporary files may still take

	mu    sync.Mutex
	files []*File // the least recently used first
}

// File is an upload. Between Add or Open and Release, one request has it to itself.
type File struct {
	ID, Name string
	Size     int64
	// Review is the result of the last review, and Outcome is set once a load has begun.
	Review  *Review
	Outcome *Outcome

	store *Store
	owner access.Key
	data  *tempfile.File // nil once the file has been loaded

	busy   chan struct{} // holds a token while a request has the file
	expiry *time.Timer

	// These are guarded by the store's mutex.
	users   int   // requests that have the file or wait for it
	pending int64 // bytes that have been admitted and may not be on the disk yet
}

// Add stores a file of at most size bytes. If the role has too many files, its least recently used one is removed.
func (s *Store) Add(owner access.Key, name string, size int64, content io.Reader) (*File, error) {
	f := &File{ID: rand.Text(), Name: name, store: s, owner: owner, busy: make(chan struct{}, 1), users: 1, pending: min(size, MaxBytes)}
	f.busy <- struct{}{}
	limit := f.pending
	if err := s.admit(f); err != nil {
		return nil, err
	}
	err := f.write(io.LimitReader(content, limit+1))
	if err == nil && f.Size > limit {
		err = TooLarge()
	}
	s.mu.Lock()
	f.pending = 0
	s.mu.Unlock()
	if err != nil {
		f.Discard()
		f.Release()
		return nil, err
	}
	return f, nil
}

func (s *Store) admit(f *File) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	own, needed := 0, f.pending
	for _, other := range s.files {
		if needed += other.pending; other.owner.Role == f.owner.Role {
			own++
		}
	}
	if needed > s.Room() {
		return fault.New(fault.Exhausted, "this node has too little free disk space for the file; free some space, or use another node")
	}
	if own >= maxFilesPerRole || len(s.files) >= MaxFiles {
		i := slices.IndexFunc(s.files, func(other *File) bool {
			return other.users == 0 && (other.owner.Role == f.owner.Role || own < maxFilesPerRole && other.data == nil)
		})
		if i < 0 {
			return fault.New(fault.Exhausted, "too many files are being loaded on this node; try again later, or use another node")
		}
		s.remove(s.files[i])
	}
	s.files = append(s.files, f)
	return nil
}

func (f *File) write(content io.Reader) (err error) {
	if f.data, err = tempfile.New(f.store.Dir); err != nil {
		return fault.Wrap(fault.Unavailable, err, "could not create a temporary file")
	}
	f.Size, err = io.Copy(f.data, content)
	if path := (*os.PathError)(nil); errors.As(err, &path) {
		return fault.Wrap(fault.Unavailable, err, "could not write a temporary file")
	} else if err != nil {
		return fault.Wrap(fault.Invalid, err, "the upload was interrupted")
	}
	return nil
}

// Open waits until no other request has a file. Only the user who uploaded a file can open it.
func (s *Store) Open(ctx context.Context, owner access.Key, id string) (*File, error) {
	gone := fault.New(fault.NotFound, "the uploaded file is no longer on this node; upload it again")
	s.mu.Lock()
	i := slices.IndexFunc(s.files, func(f *File) bool { return f.ID == id && f.owner == owner })
	if i < 0 {
		s.mu.Unlock()
		return nil, gone
	}
	f := s.files[i]
	f.users++
	s.files = append(slices.Delete(s.files, i, i+1), f)
	s.mu.Unlock()

	select {
	case f.busy <- struct{}{}:
	case <-ctx.Done():
		f.leave()
		return nil, fault.New(fault.Unavailable, "the file is still being read")
	}
	if f.data == nil && f.Outcome == nil { // it was discarded meanwhile
		f.Release()
		return nil, gone
	}
	return f, nil
}

// Release ends a request's use of the file.
func (f *File) Release() {
	<-f.busy
	f.leave()
}

// leave starts the file's expiry when its last user has left.
func (f *File) leave() {
	s := f.store
	s.mu.Lock()
	defer s.mu.Unlock()
	if f.users--; f.users > 0 || !slices.Contains(s.files, f) {
		return
	}
	if f.expiry != nil {
		f.expiry.Stop()
	}
	f.expiry = time.AfterFunc(KeptFor, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if f.users == 0 {
			s.remove(f)
		}
	})
}

// Discard removes the file. The caller must still release it.
func (f *File) Discard() {
	f.store.mu.Lock()
	defer f.store.mu.Unlock()
	f.store.remove(f)
}

// Close removes the files that no request has.
func (s *Store) Close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, f := range slices.Clone(s.files) {
		if f.users == 0 {
			s.remove(f)
		}
	}
}

// remove requires the store's mutex.
func (s *Store) remove(f *File) {
	s.files = slices.DeleteFunc(s.files, func(other *File) bool { return other == f })
	if f.expiry != nil {
		f.expiry.Stop()
	}
	f.closeData()
}

// closeData frees the file's disk space. Errors do not matter, because the content is no longer needed and the next start empties the directory.
func (f *File) closeData() {
	if f.data == nil {
		return
	}
	_ = f.data.Close()
	f.data = nil
}
