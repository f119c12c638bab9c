package machine

import (
	"cmp"
	"io"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Disk is a file system that knows what has been synced. Its operations take no time.
//
// Pebble's crashable MemFS copies a whole file at each sync, which dominates a run, and its clones bring removed files back even if the
// machine kept its power.
type Disk struct {
	mu     sync.Mutex // guards all inodes and open files
	root   *inode
	locked map[*inode]bool
	free   uint64 // see SetFree; 0: diskBytes
}

var _ vfs.FS = (*Disk)(nil)

// inode is a directory if it has entries, and otherwise a file.
type inode struct {
	entries, synced map[string]*inode

	data     []byte
	unsynced []undo // oldest first
	modified time.Time
}

// undo reverts one write.
type undo struct {
	size, offset int
	replaced     []byte
}

func newDirectory() *inode { return &inode{entries: map[string]*inode{}, synced: map[string]*inode{}} }

// NewDisk returns a disk with a durable copy of a real directory, under the same path.
func NewDisk(dir string) (*Disk, error) {
	d := &Disk{root: newDirectory(), locked: map[*inode]bool{}}
	err := filepath.WalkDir(dir, func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if entry.IsDir() {
			return d.MkdirAll(name, 0)
		}
		data, err := os.ReadFile(name)
		if err != nil {
			return err
		}
		return d.place("create", name, &inode{data: data})
	})
	d.root.syncTree()
	return d, err
}

func (n *inode) syncTree() {
	n.synced = maps.Clone(n.entries)
	for _, child := range n.entries {
		child.syncTree()
	}
}

// AfterKill returns the disk as the next process finds it if this one is killed now. What was not synced is still there, and still at risk.
func (d *Disk) AfterKill() *Disk { return d.clone(nil) }

// AfterPowerLoss returns the disk as it may be if the power fails now. Each file keeps some of its oldest unsynced writes, and each directory
// keeps all or none of its unsynced changes.
func (d *Disk) AfterPowerLoss(rng *rand.Rand) *Disk { return d.clone(rng) }

func (d *Disk) clone(loss *rand.Rand) *Disk {
	d.mu.Lock()
	defer d.mu.Unlock()
	return &Disk{root: d.root.clone(loss, map[*inode]*inode{}), locked: map[*inode]bool{}, free: d.free}
}

func (n *inode) clone(loss *rand.Rand, done map[*inode]*inode) *inode {
	if c := done[n]; c != nil {
		return c
	}
	c := &inode{data: slices.Clone(n.data), unsynced: slices.Clone(n.unsynced), modified: n.modified}
	done[n] = c
	cloneAll := func(entries map[string]*inode) map[string]*inode {
		out := map[string]*inode{}
		for _, name := range slices.Sorted(maps.Keys(entries)) {
			out[name] = entries[name].clone(loss, done)
		}
		return out
	}
	switch {
	case n.entries != nil && loss == nil:
		c.entries, c.synced = cloneAll(n.entries), cloneAll(n.synced)
	case n.entries != nil:
		c.entries = cloneAll([]map[string]*inode{n.synced, n.entries}[loss.IntN(2)])
		c.synced = maps.Clone(c.entries)
	case loss != nil:
		kept := loss.IntN(2) * loss.IntN(len(c.unsynced)+1)
		for _, u := range slices.Backward(c.unsynced[kept:]) {
			copy(c.data[u.offset:], u.replaced)
			c.data = c.data[:u.size]
		}
		c.unsynced = nil
	}
	return c
}

// Contents returns a copy of a file's data, or nil if there is no such file.
func (d *Disk) Contents(name string) []byte {
	d.mu.Lock()
	defer d.mu.Unlock()
	n, err := d.find("read", name)
	if err != nil {
		return nil
	}
	return slices.Clone(n.data)
}

// Overwrite replaces a file's data in place and durably, as a faulty medium does.
func (d *Disk) Overwrite(name string, data []byte) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	n, err := d.find("write", name)
	if err == nil {
		n.data, n.unsynced = data, nil
	}
	return err
}

func elements(name string) []string {
	return strings.FieldsFunc(path.Clean("/"+name), func(r rune) bool { return r == '/' })
}

func (d *Disk) find(op, name string) (*inode, error) {
	n := d.root
	for _, element := range elements(name) {
		if n = n.entries[element]; n == nil {
			return nil, &fs.PathError{Op: op, Path: name, Err: syscall.ENOENT}
		}
	}
	return n, nil
}

// place makes a name refer to n, or removes the name if n is nil.
func (d *Disk) place(op, name string, n *inode) error {
	dir, err := d.find(op, path.Dir(name))
	switch {
	case err != nil:
		return err
	case dir.entries == nil:
		return &fs.PathError{Op: op, Path: name, Err: syscall.ENOTDIR}
	case n == nil:
		delete(dir.entries, path.Base(name))
	default:
		dir.entries[path.Base(name)] = n
	}
	return nil
}

// Create implements vfs.FS.
func (d *Disk) Create(name string, _ vfs.DiskWriteCategory) (vfs.File, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.create(name)
}

func (d *Disk) create(name string) (vfs.File, error) {
	n := &inode{modified: time.Now()}
	if err := d.place("create", name, n); err != nil {
		return nil, err
	}
	return &file{disk: d, inode: n, name: name}, nil
}

// Open implements vfs.FS.
func (d *Disk) Open(name string, _ ...vfs.OpenOption) (vfs.File, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	n, err := d.find("open", name)
	if err != nil {
		return nil, err
	}
	return &file{disk: d, inode: n, name: name}, nil
}

// OpenDir implements vfs.FS.
func (d *Disk) OpenDir(name string) (vfs.File, error) { return d.Open(name) }

// OpenReadWrite implements vfs.FS.
func (d *Disk) OpenReadWrite(name string, _ vfs.DiskWriteCategory, _ ...vfs.OpenOption) (vfs.File, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if n, err := d.find("open", name); err == nil {
		return &file{disk: d, inode: n, name: name}, nil
	}
	return d.create(name)
}

// Link implements vfs.FS.
func (d *Disk) Link(oldname, newname string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	n, err := d.find("link", oldname)
	if err != nil {
		return err
	}
	if _, err := d.find("link", newname); err == nil {
		return &fs.PathError{Op: "link", Path: newname, Err: syscall.EEXIST}
	}
	return d.place("link", newname, n)
}

// Rename implements vfs.FS.
func (d *Disk) Rename(oldname, newname string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	n, err := d.find("rename", oldname)
	if err != nil || oldname == newname {
		return err
	}
	if err := d.place("rename", newname, n); err != nil {
		return err
	}
	return d.place("rename", oldname, nil)
}

// ReuseForWrite implements vfs.FS.
func (d *Disk) ReuseForWrite(oldname, newname string, _ vfs.DiskWriteCategory) (vfs.File, error) {
	if err := d.Rename(oldname, newname); err != nil {
		return nil, err
	}
	return d.Open(newname)
}

// Remove implements vfs.FS.
func (d *Disk) Remove(name string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	n, err := d.find("remove", name)
	if err != nil {
		return err
	}
	if len(n.entries) > 0 {
		return &fs.PathError{Op: "remove", Path: name, Err: syscall.ENOTEMPTY}
	}
	return d.place("remove", name, nil)
}

// RemoveAll implements vfs.FS.
func (d *Disk) RemoveAll(name string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if _, err := d.find("remove", name); err != nil {
		return nil
	}
	return d.place("remove", name, nil)
}

// MkdirAll implements vfs.FS.
func (d *Disk) MkdirAll(dir string, _ os.FileMode) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	n := d.root
	for _, element := range elements(dir) {
		if n.entries[element] == nil {
			n.entries[element] = newDirectory()
		}
		if n = n.entries[element]; n.entries == nil {
			return &fs.PathError{Op: "mkdir", Path: dir, Err: syscall.ENOTDIR}
		}
	}
	return nil
}

// Lock implements vfs.FS.
func (d *Disk) Lock(name string) (io.Closer, error) {
	f, err := d.OpenReadWrite(name, vfs.WriteCategoryUnspecified)
	if err != nil {
		return nil, err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	lock := f.(*file)
	if d.locked[lock.inode] {
		return nil, syscall.EAGAIN
	}
	d.locked[lock.inode], lock.locks = true, true
	return lock, nil
}

// List implements vfs.FS.
func (d *Disk) List(dir string) ([]string, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	n, err := d.find("list", dir)
	if err != nil {
		return nil, err
	}
	return slices.Sorted(maps.Keys(n.entries)), nil
}

// Stat implements vfs.FS.
func (d *Disk) Stat(name string) (vfs.FileInfo, error) {
	f, err := d.Open(name)
	if err != nil {
		return nil, err
	}
	return f.Stat()
}

const diskBytes = 1 << 40

// SetFree sets the free space that the disk reports, as if other files occupied the rest. 0 frees it all. Writes never fail.
func (d *Disk) SetFree(bytes uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.free = bytes
}

// GetDiskUsage implements vfs.FS.
func (d *Disk) GetDiskUsage(string) (vfs.DiskUsage, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return vfs.DiskUsage{AvailBytes: cmp.Or(d.free, diskBytes), TotalBytes: diskBytes}, nil
}

// PathBase implements vfs.FS.
func (*Disk) PathBase(name string) string { return path.Base(name) }

// PathJoin implements vfs.FS.
func (*Disk) PathJoin(elem ...string) string { return path.Join(elem...) }

// PathDir implements vfs.FS.
func (*Disk) PathDir(name string) string { return path.Dir(name) }

// Unwrap implements vfs.FS.
func (*Disk) Unwrap() vfs.FS { return nil }
