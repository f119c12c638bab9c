// Package objstore stores immutable files in a directory or an S3-compatible bucket. Backups, tiered storage and the connectors for files are built on
// it. Package connect/hdfs provides a third implementation.
package objstore

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/millrace/millrace/internal/fault"
)

// Store keeps files under slash-separated names. It is safe for concurrent use. Temporary errors are of kind fault.Unavailable.
type Store interface {
	// Put writes a file atomically and durably, and replaces a file of the same name.
	Put(ctx context.Context, name string, content []byte) error
	// Create is Put, but returns ErrExists if the file exists. Of concurrent calls at most one succeeds. After any error, including ErrExists,
	// this call may have written the file and lost the response.
	Create(ctx context.Context, name string, content []byte) error
	// Open reads a file, or returns ErrMissing.
	Open(ctx context.Context, name string) (io.ReadCloser, error)
	// ReadAt fills dst from a position in a file, with one request. It returns ErrMissing, or ErrShort if the file ends before dst is full.
	ReadAt(ctx context.Context, name string, dst []byte, position int64) error
	// List calls fn for each file in a directory and its subdirectories, ordered by name. The directory "" is the root. A missing directory has no
	// files. An error of fn is returned.
	List(ctx context.Context, directory string, fn func(Entry) error) error
	// Delete removes a file or an empty directory. A missing file is not an error.
	Delete(ctx context.Context, name string) error
	// URL is how messages name a file, or the store itself for "". It contains no secrets.
	URL(name string) string
}

// Entry is a file in a Store.
type Entry struct {
	Name     string // from the store's root, as the methods of Store expect it
	Size     int64  // bytes
	Modified time.Time
	Version  string // changes when the content changes; empty in a directory
}

// Errors of a Store.
var (
	ErrExists  = errors.New("the file already exists")
	ErrMissing = errors.New("the file does not exist")
	ErrShort   = errors.New("the file is truncated")
	ErrCold    = errors.New("the object is in a cold storage class, such as Glacier, and must be restored from it before it can be read")
)

// ReadAll returns the content of a file of at most limit bytes.
func ReadAll(ctx context.Context, s Store, name string, limit int64) ([]byte, error) {
	r, err := s.Open(ctx, name)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	content, err := io.ReadAll(io.LimitReader(r, limit+1))
	if err != nil {
		return nil, fault.Wrap(fault.Unavailable, err, "%s", s.URL(name))
	}
	if int64(len(content)) > limit {
		return nil, fault.New(fault.Corrupted, "%s is larger than %d bytes", s.URL(name), limit)
	}
	return content, nil
}
