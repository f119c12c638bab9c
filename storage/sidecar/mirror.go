package sidecar

import (
	"bytes"
	"cmp"
	"iter"
	"slices"
	"sync"
	"time"

	"github.com/cockroachdb/errors/oserror"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/millrace/millrace/storage/diskio"
	"github.com/millrace/millrace/storage/pebblefile"
)

// A mirror is the sidecar of a file that is appended to. After each fsync of the file, one write appends the new data to the mirror as frames. The
// mirror itself is never synced. Any frame that survives therefore proves that the file was durable up to the frame's end.
const (
	// mirrorRate and mirrorBurst bound the WAL data that is mirrored, in bytes a second and in bytes. A busier WAL lives only for seconds.
	// For the excess, an empty frame records how far the WAL is durable.
	mirrorRate, mirrorBurst = 8 << 20, 32 << 20
	// maxMirrorPending bounds the frames of a WAL that wait for its next fsync, in bytes.
	maxMirrorPending = 4 << 20
)

// mirrorBudget is the token bucket for mirrorRate. It needs no lock, because Pebble closes a WAL before it writes the next.
type mirrorBudget struct {
	used float64
	at   time.Time
}

func (b *mirrorBudget) take(bytes int) bool {
	now := time.Now()
	b.used, b.at = max(0, b.used-now.Sub(b.at).Seconds()*mirrorRate), now
	if b.used+float64(bytes) > mirrorBurst {
		return false
	}
	b.used += float64(bytes)
	return true
}

// mirroredFile is a WAL or a manifest that is being written, sequentially.
type mirroredFile struct {
	vfs.File
	r       *FS
	name    string
	sidecar string
	seed    uint32
	written int64
	framed  int64 // the end of the last frame
	pending []byte

	mu     sync.Mutex
	mirror vfs.File // nil once closed
	size   int64    // of mirror
	synced int64    // of File
}

// Unmirrored returns a file without its mirror, if it has one. Writes to the result are not mirrored.
func Unmirrored(f vfs.File) vfs.File {
	if m, ok := f.(*mirroredFile); ok {
		return m.File
	}
	return f
}

// mirror starts the mirror of a new file. It closes f on an error.
func (r *FS) mirror(f vfs.File, name string) (vfs.File, error) {
	m := &mirroredFile{File: f, r: r, name: name, sidecar: r.SidecarOf(name), seed: r.seed(name)}
	var err error
	if m.mirror, err = r.FS.Create(m.sidecar, sidecarCategory); err != nil {
		_ = f.Close()
		return nil, err
	}
	m.pending = frame{}.appendTo(nil, m.seed)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mirrors[name] = m
	return m, nil
}

// appendFrames appends data, which a file has at an offset, as frames.
func appendFrames(dst, data []byte, offset int64, seed uint32) []byte {
	for piece := range slices.Chunk(data, maxStreamedFrame) {
		dst = frame{offset, piece}.appendTo(dst, seed)
		offset += int64(len(piece))
	}
	return dst
}

func (m *mirroredFile) note(p []byte, offset int64) {
	m.written = offset + int64(len(p))
	if !pebblefile.IsWAL(m.name) || len(m.pending)+len(p) <= maxMirrorPending && !m.r.config.SizeOnlyWALMirrors && m.r.budget.take(len(p)) {
		m.pending, m.framed = appendFrames(m.pending, p, offset, m.seed), m.written
	}
}

func (m *mirroredFile) Write(p []byte) (int, error) {
	m.note(p, m.written)
	return m.File.Write(p)
}

func (m *mirroredFile) WriteAt(p []byte, offset int64) (int, error) {
	m.note(p, offset)
	return m.File.WriteAt(p, offset)
}

func (m *mirroredFile) Sync() error     { return m.afterSync(m.File.Sync()) }
func (m *mirroredFile) SyncData() error { return m.afterSync(m.File.SyncData()) }

func (m *mirroredFile) afterSync(err error) error {
	if m.framed < m.written {
		m.pending, m.framed = frame{offset: m.written}.appendTo(m.pending, m.seed), m.written
	}
	if err != nil || len(m.pending) == 0 {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	n, err := m.mirror.Write(m.pending)
	m.pending, m.synced, m.size = m.pending[:0], m.written, m.size+int64(n)
	m.r.noteSize(m.sidecar, m.size)
	return err
}

func (m *mirroredFile) Close() error {
	m.r.mu.Lock()
	delete(m.r.mirrors, m.name)
	m.r.mu.Unlock()
	m.mu.Lock()
	defer m.mu.Unlock()
	err := cmp.Or(m.File.Close(), m.mirror.Close())
	m.mirror = nil
	return err
}

// frames returns the valid frames of a file's mirror. A mirror that cannot be read has none.
func (r *FS) frames(name string) iter.Seq[frame] {
	return func(yield func(frame) bool) {
		if f, err := r.FS.Open(r.SidecarOf(name)); err == nil {
			defer f.Close()
			readFrames(f, r.seed(name))(yield)
		}
	}
}

// durableSize returns how many bytes of a file are known to have been synced, including any encryption header.
func (r *FS) durableSize(name string) (size int64) {
	for f := range r.frames(name) {
		size = max(size, f.end())
	}
	return size
}

// compare calls visit for each frame of a file's mirror, with whether the file has the same data.
func (r *FS) compare(name string, visit func(f frame, same bool) error) error {
	file, err := openOrEmpty(r.FS, name)
	if err != nil {
		return err
	}
	defer file.Close()
	buf := make([]byte, maxStreamedFrame)
	for f := range r.frames(name) {
		n, _ := file.ReadAt(buf[:len(f.data)], f.offset) // an unreadable part differs
		if err := visit(f, bytes.Equal(buf[:n], f.data)); err != nil {
			return err
		}
	}
	return nil
}

// openOrEmpty treats a missing file as an empty one.
func openOrEmpty(fs vfs.FS, name string) (vfs.File, error) {
	f, err := fs.Open(name)
	if oserror.IsNotExist(err) {
		return vfs.NewMemFile(nil), nil
	}
	return f, err
}

// Restore overwrites the parts of a file that differ from its mirror.
func (r *FS) Restore(name string) error {
	r.repairs.Lock()
	defer r.repairs.Unlock()
	p := patch{r: r, name: name}
	write := func(f frame, same bool) error {
		if !same {
			p.write(f.data, f.offset)
		}
		return nil
	}
	err := r.compare(name, write)
	if err == nil && p.cleared { // a cleared page may have had earlier frames, which were still read from the page cache
		err = r.compare(name, write)
	}
	return cmp.Or(err, p.finish())
}

// renew rewrites the mirror of a manifest if it is incomplete, and reports whether it was. verify must check so many bytes of the manifest.
func (m *mirroredFile) renew(verify func(size int64) error) (bool, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	var covered int64
	for f := range m.r.frames(m.name) {
		if f.offset == covered {
			covered = f.end()
		}
	}
	if _, ok := m.r.firstFrame(m.name); m.mirror == nil || m.synced == 0 || ok && covered == m.synced {
		return false, nil
	}
	data, err := diskio.ReadFile(m.r.FS, m.name, m.synced)
	if err := cmp.Or(err, verify(m.synced)); err != nil {
		return true, err
	}
	return true, m.r.disk.Change(func() error {
		f, err := m.r.FS.Create(m.sidecar, sidecarCategory)
		if err != nil {
			return err
		}
		_ = m.mirror.Close() // it has been replaced
		n, err := f.Write(appendFrames(frame{}.appendTo(nil, m.seed), data, 0, m.seed))
		m.mirror, m.size = f, int64(n)
		return err
	})
}
