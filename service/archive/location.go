package archive

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/tiering"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage/objstore"
)

// Opener returns the store that a URL names, without contacting it.
type Opener func(url string) (objstore.Store, error)

// reopenPause is the least time between two reloads of refused S3 keys.
const reopenPause = 2 * time.Second

// Location is the archive that the cluster's state names. It implements tiering.SegmentStore.
type Location struct {
	Open Opener

	mu           sync.Mutex
	url, cluster string
	readOnly     bool
	store        objstore.Store // nil until it is used
	opened       time.Time
}

// Configure follows the cluster's state. It must get each state before the partitions do.
func (l *Location) Configure(st *internalv1.ClusterState) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if url := st.Archive.GetUrl(); url != l.url {
		closeStore(l.store)
		l.url, l.store = url, nil
	}
	l.cluster, l.readOnly = st.ClusterId, st.Archive.GetReadOnly()
}

// closeStore releases the connections of a store that has any.
func closeStore(s objstore.Store) {
	if c, ok := s.(io.Closer); ok {
		_ = c.Close() // nothing is buffered
	}
}

// current returns the store.
func (l *Location) current() (s objstore.Store, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.url == "" {
		return nil, fault.New(fault.Unavailable, "this node does not know the cluster's archive yet")
	}
	if l.store == nil {
		l.store, err = l.Open(l.url)
		l.opened = time.Now()
	}
	return l.store, err
}

// Rewrap is objstore.Encrypted.Rewrap for an archive to which the cluster writes.
func (l *Location) Rewrap(ctx context.Context) error {
	l.mu.Lock()
	writes := l.url != "" && !l.readOnly
	l.mu.Unlock()
	if !writes {
		return nil
	}
	store, err := l.current()
	if encrypted, ok := store.(*objstore.Encrypted); ok {
		return encrypted.Rewrap(ctx)
	}
	return err
}

// checkMounted fails for a directory without the cluster's subdirectory. The directory is then probably an empty mount point: segments written there would
// vanish with the next mount, and those that are missing there are not lost.
func (l *Location) checkMounted(s objstore.Store) error {
	l.mu.Lock()
	cluster, readOnly := l.cluster, l.readOnly
	l.mu.Unlock()
	root, ok := objstore.Directory(s)
	if !ok || readOnly {
		return nil
	}
	dir := filepath.Join(root, filepath.FromSlash(logformat.SegmentDirectory(cluster)))
	if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
		return fault.New(fault.Unavailable, "%s does not exist; mount the archive, or run millrace cluster archive %s if its contents are lost", dir, root)
	}
	return nil
}

// explain returns the error of an operation. After a refusal by S3, the next operation loads the keys again.
func (l *Location) explain(s objstore.Store, err error) error {
	if errors.Is(err, objstore.ErrMissing) {
		if unmounted := l.checkMounted(s); unmounted != nil {
			return unmounted
		}
	}
	if err != nil && fault.KindOf(err) == fault.Invalid {
		l.mu.Lock()
		defer l.mu.Unlock()
		if strings.HasPrefix(l.url, "s3") && time.Since(l.opened) > reopenPause {
			l.store = nil
		}
	}
	return err
}

// segmentStore adapts a Location to tiering.SegmentStore.
type segmentStore struct{ l *Location }

// Segments returns the store for the partitions.
func (l *Location) Segments() tiering.SegmentStore { return segmentStore{l} }

func (g segmentStore) Put(ctx context.Context, name string, content []byte) error {
	return g.write(func(s objstore.Store) error { return s.Put(ctx, name, content) })
}

func (g segmentStore) Create(ctx context.Context, name string, content []byte) error {
	return g.write(func(s objstore.Store) error { return s.Create(ctx, name, content) })
}

func (g segmentStore) write(to func(objstore.Store) error) error {
	s, err := g.l.current()
	if err == nil {
		err = g.l.checkMounted(s)
	}
	if err != nil {
		return err
	}
	return g.l.explain(s, to(s))
}

func (g segmentStore) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	s, err := g.l.current()
	if err != nil {
		return nil, err
	}
	r, err := s.Open(ctx, name)
	return r, g.l.explain(s, err)
}

func (g segmentStore) ReadAt(ctx context.Context, name string, dst []byte, position int64) error {
	s, err := g.l.current()
	if err != nil {
		return err
	}
	return g.l.explain(s, s.ReadAt(ctx, name, dst, position))
}

func (g segmentStore) URL(name string) string {
	s, err := g.l.current()
	if err != nil {
		return name
	}
	return s.URL(name)
}
