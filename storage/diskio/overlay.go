package diskio

import (
	"io"
	"os"
	"slices"
	"sync"

	"github.com/cockroachdb/errors/oserror"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// overlayFS lets a store be opened without changing its directory. It keeps the files that are created or modified in memory. Without compactions,
// those are the repaired files and the flushed content of the WALs.
type overlayFS struct {
	vfs.FS
	mem *vfs.MemFS // by base name

	mu      sync.Mutex
	changed map[string]bool // base names whose file, if it still exists, is in mem
}

// NewOverlay returns a file system that reads one directory of fs, and keeps all changes in memory.
func NewOverlay(fs vfs.FS) vfs.FS {
	return &overlayFS{FS: fs, mem: vfs.NewMem(), changed: map[string]bool{}}
}

// locate returns the file system that has a file, and the file's name there.
func (o *overlayFS) locate(name string) (vfs.FS, string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if base := o.PathBase(name); o.changed[base] {
		return o.mem, base
	}
	return o.FS, name
}

// change hides a file of the directory, and returns its name in memory.
func (o *overlayFS) change(name string) string {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.changed[o.PathBase(name)] = true
	return o.PathBase(name)
}

func (o *overlayFS) copyToMemory(name string) error {
	if fs, _ := o.locate(name); fs == o.mem {
		return nil
	}
	f, err := o.FS.Open(name)
	if oserror.IsNotExist(err) {
		return nil
	} else if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	content := make([]byte, info.Size())
	if _, err := ReadAround(f, content, 0); err != nil { // the copy is made for a repair of just such pages
		return err
	}
	return WriteFile(o.mem, o.PathBase(name), content)
}

func (o *overlayFS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	fs, name := o.locate(name)
	return fs.Open(name, opts...)
}

func (o *overlayFS) Stat(name string) (vfs.FileInfo, error) {
	fs, name := o.locate(name)
	return fs.Stat(name)
}

func (o *overlayFS) List(dir string) ([]string, error) {
	names, err := o.FS.List(dir)
	if err != nil {
		return nil, err
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	added, err := o.mem.List("")
	return append(slices.DeleteFunc(names, func(name string) bool { return o.changed[name] }), added...), err
}

func (o *overlayFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	return o.mem.Create(o.change(name), category)
}

func (o *overlayFS) OpenReadWrite(name string, category vfs.DiskWriteCategory, opts ...vfs.OpenOption) (vfs.File, error) {
	if err := o.copyToMemory(name); err != nil {
		return nil, err
	}
	return o.mem.OpenReadWrite(o.change(name), category, opts...)
}

func (o *overlayFS) Rename(oldname, newname string) error {
	if err := o.copyToMemory(oldname); err != nil {
		return err
	}
	return o.mem.Rename(o.change(oldname), o.change(newname))
}

func (o *overlayFS) ReuseForWrite(oldname, newname string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if err := o.Rename(oldname, newname); err != nil {
		return nil, err
	}
	return o.OpenReadWrite(newname, category)
}

func (o *overlayFS) Remove(name string) error           { return o.RemoveAll(name) }
func (o *overlayFS) RemoveAll(name string) error        { return o.mem.RemoveAll(o.change(name)) }
func (o *overlayFS) Link(string, string) error          { return vfs.ErrUnsupported }
func (o *overlayFS) MkdirAll(string, os.FileMode) error { return nil }
func (o *overlayFS) Unwrap() vfs.FS                     { return o.FS }

// Lock does not lock the directory, which is the caller's task.
func (o *overlayFS) Lock(string) (io.Closer, error) { return io.NopCloser(nil), nil }
