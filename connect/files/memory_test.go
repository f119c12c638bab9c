package files

import (
	"bytes"
	"context"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/storage/objstore"
)

// memory is a Store. Its calls fail from one on, as those of a writer that dies do.
type memory struct {
	mu    sync.Mutex
	files map[string][]byte
	left  int // calls until they fail; negative: they don't
	// afterCreate runs after a file was created. Its error is returned, as after a lost response.
	afterCreate func(name string) error
}

func newMemory() *memory { return &memory{files: map[string][]byte{}, left: -1} }

func (m *memory) open(context.Context, connect.Options, string) (Store, string, error) {
	return m, "out", nil
}

func (m *memory) call() error {
	if m.left == 0 {
		return fault.New(fault.Unavailable, "the store is away")
	}
	m.left--
	return nil
}

func (m *memory) Put(ctx context.Context, name string, content []byte) error {
	return m.Upload(ctx, name, bytes.NewReader(content), int64(len(content)))
}

func (m *memory) Upload(_ context.Context, name string, content io.ReadSeeker, _ int64) error {
	b, err := io.ReadAll(content)
	if err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.call(); err != nil {
		return err
	}
	m.files[name] = b
	return nil
}

func (m *memory) Create(_ context.Context, name string, content []byte) error {
	if err := m.create(name, content); err != nil || m.afterCreate == nil {
		return err
	}
	return m.afterCreate(name)
}

func (m *memory) create(name string, content []byte) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.call(); err != nil {
		return err
	}
	if _, ok := m.files[name]; ok {
		return objstore.ErrExists
	}
	m.files[name] = bytes.Clone(content)
	return nil
}

func (m *memory) names() []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Sorted(maps.Keys(m.files))
}

func (m *memory) List(ctx context.Context, folder string, fn func(objstore.Entry) error) error {
	for _, name := range m.names() {
		if strings.HasPrefix(name, folder+"/") {
			e, err := m.Stat(ctx, name)
			if err != nil {
				continue // deleted since
			}
			if err := fn(e); err != nil {
				return err
			}
		}
	}
	return nil
}

func (m *memory) Stat(_ context.Context, name string) (objstore.Entry, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	b, ok := m.files[name]
	if !ok {
		return objstore.Entry{}, objstore.ErrMissing
	}
	return objstore.Entry{Name: name, Size: int64(len(b)), Modified: time.Now(), Version: string(b)}, nil
}

// remove deletes the files with a prefix.
func (m *memory) remove(prefix string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	maps.DeleteFunc(m.files, func(name string, _ []byte) bool { return strings.HasPrefix(name, prefix) })
}

func (m *memory) Open(_ context.Context, name string) (io.ReadCloser, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	b, ok := m.files[name]
	if !ok {
		return nil, objstore.ErrMissing
	}
	return io.NopCloser(bytes.NewReader(b)), m.call()
}

func (m *memory) ReadAt(_ context.Context, name string, dst []byte, position int64) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	b, ok := m.files[name]
	if !ok {
		return objstore.ErrMissing
	}
	copy(dst, b[position:])
	return m.call()
}

func (m *memory) Delete(_ context.Context, name string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.files, name)
	return m.call()
}

func (m *memory) URL(name string) string { return "memory://bucket/" + name }

func (m *memory) Close() error { return nil }
