package hdfs

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"net/url"
	"path"
	"strings"
	"sync"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/storage/objstore"
)

// archive is a directory of a store, with the guarantees that backups and tiered storage need in addition: it connects when it is first used, each
// call ends with its context, concurrent calls of Put do not share a temporary file, and Create is atomic.
type archive struct {
	namenodes     []string
	root, user    string
	datanodeNames bool

	mu    sync.Mutex
	store *store
}

// OpenArchive returns the store for backups or tiered storage at hdfs://HOST:PORT[,HOST:PORT]/PATH. The query parameters user and datanode_names are the
// connector's options.
func OpenArchive(text string) (objstore.Store, error) {
	hosts, rest, _ := strings.Cut(strings.TrimPrefix(text, "hdfs://"), "/")
	u, err := url.Parse("/" + strings.TrimLeft(rest, "/"))
	if err != nil || hosts == "" || strings.ContainsAny(hosts, "@?") || path.Clean(u.Path) == "/" {
		return nil, fault.New(fault.Invalid, "an archive in HDFS must have the form hdfs://HOST:PORT/PATH")
	}
	a := &archive{root: strings.Trim(path.Clean(u.Path), "/"), user: "millrace"}
	if a.namenodes, err = namenodeAddresses(strings.Split(hosts, ",")); err != nil {
		return nil, fault.New(fault.Invalid, "%q is not a list of NameNode addresses", hosts)
	}
	for name, values := range u.Query() {
		switch name {
		case "user":
			a.user = values[0]
		case "datanode_names":
			a.datanodeNames = values[0] == "true"
		default:
			return nil, fault.New(fault.Invalid, "unknown parameter %q in the URL; the parameters are user and datanode_names", name)
		}
	}
	return a, nil
}

func (a *archive) connected() (*store, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.store == nil {
		c, err := dial(a.namenodes, a.user, a.datanodeNames)
		if err != nil {
			return nil, err
		}
		a.store = &store{client: c}
	}
	return a.store, nil
}

// call runs fn, and abandons it when ctx ends. The library takes no context, and its own timeouts then end fn.
func call[T any](ctx context.Context, a *archive, fn func(*store) (T, error)) (T, error) {
	type result struct {
		value T
		err   error
	}
	done := make(chan result, 1)
	go func() {
		var r result
		var s *store
		if s, r.err = a.connected(); r.err == nil {
			r.value, r.err = fn(s)
		}
		done <- r
	}()
	select {
	case r := <-done:
		return r.value, r.err
	case <-ctx.Done():
		var none T
		return none, fault.Wrap(fault.Unavailable, ctx.Err(), "%s", a.URL(""))
	}
}

func (a *archive) do(ctx context.Context, fn func(*store) error) error {
	_, err := call(ctx, a, func(s *store) (struct{}, error) { return struct{}{}, fn(s) })
	return err
}

func (a *archive) path(name string) string { return path.Join(a.root, name) }

// Put implements objstore.Store.
func (a *archive) Put(ctx context.Context, name string, content []byte) error {
	final := "/" + a.path(name)
	temp := path.Join(path.Dir(final), objstore.TemporaryPrefix+rand.Text())
	return a.do(ctx, func(s *store) error {
		if err := s.create(ctx, temp, bytes.NewReader(content)); err != nil {
			return err
		}
		return explain(s.client.Rename(temp, final), final)
	})
}

// Create implements objstore.Store. The library's rename replaces its target, so an empty file reserves a second name first.
func (a *archive) Create(ctx context.Context, name string, content []byte) error {
	lock := path.Join(path.Dir(a.path(name)), "."+path.Base(name)+".lock")
	if err := a.do(ctx, func(s *store) error { return s.Create(ctx, lock, nil) }); err != nil {
		return err
	}
	err := a.do(ctx, func(s *store) error { _, err := s.Stat(ctx, a.path(name)); return err })
	if err == nil {
		err = objstore.ErrExists
	} else if errors.Is(err, objstore.ErrMissing) {
		err = a.Put(ctx, name, content)
	}
	return errors.Join(err, a.do(ctx, func(s *store) error { return s.Delete(ctx, lock) }))
}

// Open implements objstore.Store.
func (a *archive) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	return call(ctx, a, func(s *store) (io.ReadCloser, error) { return s.Open(ctx, a.path(name)) })
}

// ReadAt implements objstore.Store.
func (a *archive) ReadAt(ctx context.Context, name string, dst []byte, position int64) error {
	size := len(dst) // an abandoned call must not write to dst
	read, err := call(ctx, a, func(s *store) ([]byte, error) {
		read := make([]byte, size)
		return read, s.ReadAt(ctx, a.path(name), read, position)
	})
	copy(dst, read)
	return err
}

// List implements objstore.Store.
func (a *archive) List(ctx context.Context, directory string, fn func(objstore.Entry) error) error {
	found, err := call(ctx, a, func(s *store) (found []objstore.Entry, err error) {
		err = s.List(ctx, a.path(directory), func(e objstore.Entry) error {
			if !strings.HasPrefix(path.Base(e.Name), ".") || objstore.IsTemporary(e.Name) {
				e.Name = strings.TrimPrefix(e.Name, a.root+"/")
				found = append(found, e)
			}
			return nil
		})
		return found, err
	})
	for i := 0; i < len(found) && err == nil; i++ {
		err = fn(found[i])
	}
	return err
}

// Delete implements objstore.Store.
func (a *archive) Delete(ctx context.Context, name string) error {
	return a.do(ctx, func(s *store) error { return s.Delete(ctx, a.path(name)) })
}

// URL implements objstore.Store.
func (a *archive) URL(name string) string {
	return "hdfs://" + strings.Join(a.namenodes, ",") + "/" + a.path(name)
}

// Close closes the connection without waiting, because a request to an unreachable NameNode may hold it.
func (a *archive) Close() error {
	go func() {
		a.mu.Lock()
		defer a.mu.Unlock()
		if a.store != nil {
			_ = a.store.Close() // nothing is buffered
		}
	}()
	return nil
}
