package files

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"path"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/storage/objstore"
)

// Store is an object store with what sources and sinks need in addition. Every error names the file. URL returns the name by which other programs
// know a file, such as s3://bucket/directory/file. Create is for small files, and in HDFS a crash may leave one truncated.
type Store interface {
	objstore.Store
	// Upload is Put for content that need not fit into memory.
	Upload(ctx context.Context, name string, content io.ReadSeeker, size int64) error
	// Stat describes a file, or returns objstore.ErrMissing.
	Stat(ctx context.Context, name string) (objstore.Entry, error)
	Close() error
}

// Vetter is a Store with conditions that only new sources and sinks must meet, so that existing ones keep running.
type Vetter interface {
	// Vet returns an error if CREATE should reject a directory.
	Vet(ctx context.Context, folder string) error
}

func vet(ctx context.Context, store Store, folder string) error {
	if v, ok := store.(Vetter); ok {
		return v.Vet(ctx, folder)
	}
	return nil
}

// Opener opens the store that the options describe, and returns the directory in it that location names. location has the form of the option path.
type Opener func(ctx context.Context, o connect.Options, location string) (store Store, folder string, err error)

// maxMetadata bounds the files that are read into memory, in bytes: journal entries and Iceberg's metadata.
const maxMetadata = 1 << 30

func readAll(ctx context.Context, store Store, name string) ([]byte, error) {
	r, err := store.Open(ctx, name)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	content, err := io.ReadAll(io.LimitReader(r, maxMetadata+1))
	if len(content) > maxMetadata {
		return nil, fault.New(fault.TooLarge, "%s is larger than %d MiB, the limit for metadata", store.URL(name), maxMetadata>>20)
	}
	return content, err
}

// createOnce is Store.Create for content that no other writer produces. It recognizes its own write after a lost response.
func createOnce(ctx context.Context, store Store, name string, content []byte) error {
	err := store.Create(ctx, name, content)
	if !errors.Is(err, objstore.ErrExists) {
		return err
	}
	stored, err := readAll(ctx, store, name)
	if errors.Is(err, objstore.ErrMissing) || err == nil && !bytes.Equal(stored, content) {
		return objstore.ErrExists
	}
	return err
}

// checkWritable verifies that files can be created, listed and deleted below root, and that the store refuses to create a file twice.
func checkWritable(ctx context.Context, store Store, root string) error {
	if err := vet(ctx, store, root); err != nil {
		return err
	}
	folder := path.Join(root, journalFolder)
	name := path.Join(folder, "check-"+rand.Text())
	if err := createOnce(ctx, store, name, []byte("1")); err != nil {
		return err
	}
	err := store.Create(ctx, name, []byte("2"))
	switch {
	case err == nil:
		err = fault.New(fault.Unsupported, "the server of %s ignores If-None-Match, so rows could be written twice; use a server version with conditional writes", store.URL(root))
	case errors.Is(err, objstore.ErrExists):
		err = store.List(ctx, folder, func(objstore.Entry) error { return nil })
	}
	return errors.Join(err, store.Delete(ctx, name))
}

// tagOf returns a short mark for file names, by which a sink recognizes the files that it wrote.
func tagOf(identity string) string { return fmt.Sprintf("%08x", uint32(xxhash.Sum64String(identity))) }

// probeEvery is how often a sink checks that its directory has not been deleted.
const probeEvery = 5 * time.Second
