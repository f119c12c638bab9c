package objstore

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/millrace/millrace/internal/fault"
)

// Directory returns the path of a store that is a directory.
func Directory(s Store) (path string, ok bool) {
	if e, encrypted := s.(*Encrypted); encrypted {
		s = e.Store
	}
	f, ok := s.(folder)
	return f.root, ok
}

// folder is a Store in a directory. What it makes only its owner may read: it holds all records of a cluster.
type folder struct{ root string }

const (
	folderMode = 0o700
	fileMode   = 0o600
)

// TemporaryPrefix begins the base name of a file that is being written, or whose writer was killed.
const TemporaryPrefix = ".tmp-"

// IsTemporary reports whether a listed file is an unfinished write.
func IsTemporary(name string) bool { return strings.HasPrefix(path.Base(name), TemporaryPrefix) }

func (f folder) path(name string) string { return filepath.Join(f.root, filepath.FromSlash(name)) }

// URL implements Store.
func (f folder) URL(name string) string { return f.path(name) }

// Put implements Store.
func (f folder) Put(ctx context.Context, name string, content []byte) error {
	return f.write(ctx, name, content, os.Rename)
}

// Create implements Store. A link can't replace a file, as a rename does.
func (f folder) Create(ctx context.Context, name string, content []byte) error {
	return f.write(ctx, name, content, func(temp, path string) error {
		err := os.Link(temp, path)
		if err != nil && !errors.Is(err, fs.ErrExist) {
			return f.createDirectly(path, content) // a file system without links
		}
		return err
	})
}

func (f folder) createDirectly(path string, content []byte) error {
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, fileMode)
	if err != nil {
		return err
	}
	if err := writeSynced(file, content); err != nil {
		return errors.Join(err, os.Remove(path))
	}
	return nil
}

// write writes a file beside its place and has finish bring it there.
func (f folder) write(ctx context.Context, name string, content []byte, finish func(temp, path string) error) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	path := f.path(name)
	dir := filepath.Dir(path)
	if err := makeDirectories(dir); err != nil {
		return f.explain(err, name)
	}
	file, err := os.CreateTemp(dir, TemporaryPrefix) // with mode 0600
	if err != nil {
		return f.explain(err, name)
	}
	defer os.Remove(file.Name())
	err = writeSynced(file, content)
	if err == nil {
		err = finish(file.Name(), path)
	}
	if errors.Is(err, fs.ErrExist) {
		return ErrExists
	}
	if err == nil {
		err = syncFolder(dir)
	}
	return f.explain(err, name)
}

// makeDirectories creates a directory and its missing parents durably. Otherwise a power failure could lose a directory whose files were synced.
func makeDirectories(dir string) error {
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) || dir == filepath.Dir(dir) {
		return err
	}
	if err := makeDirectories(filepath.Dir(dir)); err != nil {
		return err
	}
	if err := os.Mkdir(dir, folderMode); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	if err := syncFolder(filepath.Dir(dir)); !errors.Is(err, fs.ErrPermission) { // the archive's parent need not be readable
		return err
	}
	return nil
}

func writeSynced(file *os.File, content []byte) error {
	_, err := file.Write(content)
	if err == nil {
		err = file.Sync()
	}
	return errors.Join(err, file.Close())
}

// syncFolder makes the names in a folder durable, where the system can.
func syncFolder(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer d.Close()
	if err := d.Sync(); err != nil && !errors.Is(err, errors.ErrUnsupported) && !errors.Is(err, fs.ErrInvalid) && !errors.Is(err, fs.ErrPermission) {
		return err
	}
	return nil
}

// Open implements Store.
func (f folder) Open(_ context.Context, name string) (io.ReadCloser, error) {
	file, err := os.Open(f.path(name))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, ErrMissing
	}
	if err != nil {
		return nil, f.explain(err, name)
	}
	return file, nil
}

// ReadAt implements Store.
func (f folder) ReadAt(_ context.Context, name string, dst []byte, position int64) error {
	file, err := os.Open(f.path(name))
	if errors.Is(err, fs.ErrNotExist) {
		return ErrMissing
	}
	if err != nil {
		return f.explain(err, name)
	}
	defer file.Close()
	if _, err = file.ReadAt(dst, position); errors.Is(err, io.EOF) {
		return ErrShort
	}
	return f.explain(err, name)
}

// List implements Store.
func (f folder) List(ctx context.Context, folder string, fn func(Entry) error) error {
	var stopped error
	err := filepath.WalkDir(f.path(folder), func(path string, d fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err != nil {
			return err
		}
		if err := ctx.Err(); err != nil {
			return err
		}
		if d.IsDir() || strings.HasPrefix(d.Name(), ".") && !IsTemporary(d.Name()) {
			return nil
		}
		info, err := d.Info()
		if errors.Is(err, fs.ErrNotExist) {
			return nil // pruned meanwhile
		}
		if err != nil {
			return err
		}
		name, err := filepath.Rel(f.root, path)
		if err != nil {
			return err
		}
		stopped = fn(Entry{Name: filepath.ToSlash(name), Size: info.Size(), Modified: info.ModTime()})
		return stopped
	})
	if stopped != nil {
		return stopped
	}
	return f.explain(err, folder)
}

// Delete implements Store.
func (f folder) Delete(_ context.Context, name string) error {
	err := os.Remove(f.path(name))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return f.explain(err, name)
}

// explain names the file that an error is about; the system's errors name its path already.
func (f folder) explain(err error, name string) error {
	var path *fs.PathError
	switch {
	case err == nil, errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		return err
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		return fault.Wrap(fault.Invalid, err, "%s has no free space; its files are intact. Free some space, for example with millrace backup prune; "+
			"the next attempt reuses the files already written", f.root)
	case errors.As(err, &path):
		return fault.Wrap(fault.Invalid, err, "the archive")
	}
	return fault.Wrap(fault.Invalid, err, "%s", f.URL(name))
}
