package sidecar

import (
	"cmp"
	"crypto/subtle"
	"encoding/binary"
	"hash/crc32"
	"io"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/errors/oserror"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/internal/damage"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/storage/diskio"
	"github.com/millrace/millrace/storage/pebblefile"
)

// The sidecar of an immutable file has three parts:
//
//   - an empty frame whose offset is the file's size
//   - a frame with the CRC-32C of each page, whose offset is the width of the parity
//   - the parity, inverted: the XOR of the file's consecutive pieces of that width
//
// Any run of damaged pages up to the width can be reconstructed. The parity of a smaller file is a complete copy.
const (
	pageBytes = diskio.PageBytes
	// The tables of a log store get the wider parity, because no other node has their metadata.
	wideParity, narrowParity = 4 << 20, 1 << 20
	// verifyBytes bounds the pages that are read at once.
	verifyBytes = 256 << 10
)

func (r *FS) parityWidth(name string) int64 {
	if r.HoldsMetadata(name) {
		return wideParity
	}
	return narrowParity
}

// HoldsMetadata reports whether the store needs all of a file. The other files have values, whose owners report and replace them.
func (r *FS) HoldsMetadata(name string) bool {
	return !pebblefile.IsImmutable(name) || r.config.Log && pebblefile.IsTable(name)
}

// parityBuilder computes a sidecar from the bytes of a file, in order.
type parityBuilder struct {
	width, size int64
	sums        []byte
	parity      []byte
}

func (b *parityBuilder) add(p []byte) {
	for len(p) > 0 {
		if b.size%pageBytes == 0 {
			b.sums = append(b.sums, 0, 0, 0, 0)
		}
		piece, sum := p[:min(len(p), int(pageBytes-b.size%pageBytes))], b.sums[len(b.sums)-4:]
		binary.LittleEndian.PutUint32(sum, crc32.Update(binary.LittleEndian.Uint32(sum), castagnoli, piece))
		if b.size < b.width {
			if cap(b.parity) < len(b.parity)+len(piece) { // append would grow it in many small steps
				b.parity = slices.Grow(b.parity, int(min(3*b.size+pageBytes, b.width-b.size)))
			}
			b.parity = append(b.parity, piece...)
			invert(b.parity[b.size:])
		} else {
			into := b.parity[b.size%b.width:]
			subtle.XORBytes(into, into, piece)
		}
		p, b.size = p[len(piece):], b.size+int64(len(piece))
	}
}

func (b *parityBuilder) encode(seed uint32) []byte {
	return append(frame{b.width, b.sums}.appendTo(frame{offset: b.size}.appendTo(nil, seed), seed), b.parity...)
}

// parityFile is a table or a blob file that is being written. Its sidecar is durable when Close returns, and so before the manifest lists the file.
type parityFile struct {
	vfs.File
	r      *FS
	name   string
	parity parityBuilder
}

func (f *parityFile) Write(p []byte) (int, error) {
	f.parity.add(p)
	return f.File.Write(p)
}

func (f *parityFile) WriteAt(p []byte, offset int64) (int, error) {
	if offset != f.parity.size {
		return 0, fault.New(fault.Internal, "storage: %s is not written sequentially", f.name)
	}
	f.parity.add(p)
	return f.File.WriteAt(p, offset)
}

func (f *parityFile) Close() error {
	if err := f.File.Close(); err != nil || f.r.disk.Failed() != nil {
		return err
	}
	if IsStaged(f.name) {
		f.r.keepParity(f.name, &f.parity)
		return nil
	}
	return f.r.writeParity(f.name, &f.parity)
}

// writeParity writes and syncs the sidecar of a new file.
func (r *FS) writeParity(name string, parity *parityBuilder) error {
	content := parity.encode(r.seed(name))
	r.noteSize(r.SidecarOf(name), int64(len(content)))
	return diskio.WriteFile(r.FS, r.SidecarOf(name), content)
}

// pageSums are the checksums of a file's pages. They use a thousandth of its size in memory while it is open.
type pageSums struct {
	size, width int64
	sums        []byte
	users       int // guarded by FS.mu
}

// readSums returns nil if the file has no sidecar, or if this part of it is damaged.
func (r *FS) readSums(name string) *pageSums {
	f, err := r.FS.Open(r.SidecarOf(name))
	if err != nil {
		return nil
	}
	defer f.Close()
	first, ok := readFrame(f, 0, 0, r.seed(name))
	if !ok {
		return nil
	}
	second, ok := readFrame(f, frameHeader, (first.offset+pageBytes-1)/pageBytes*4, r.seed(name))
	if !ok {
		return nil
	}
	return &pageSums{size: first.offset, width: second.offset, sums: second.data}
}

func (s *pageSums) matches(page []byte, offset int64) bool {
	return crc32.Checksum(page, castagnoli) == binary.LittleEndian.Uint32(s.sums[offset/pageBytes*4:])
}

// readPage reads the page at an offset into buf, and reports whether it is intact.
func (s *pageSums) readPage(file io.ReaderAt, buf []byte, offset int64) ([]byte, bool) {
	page := buf[:min(pageBytes, s.size-offset)]
	n, _ := file.ReadAt(page, offset) // an unreadable page is damaged
	return page, n == len(page) && s.matches(page, offset)
}

// reconstruct computes a page from the parity and from the other pages of its stripe.
func (r *FS) reconstruct(name string, s *pageSums, file io.ReaderAt, page []byte, offset int64) bool {
	sidecar, err := r.FS.Open(r.SidecarOf(name))
	if err != nil {
		return false
	}
	defer sidecar.Close()
	_, _ = sidecar.ReadAt(page, 2*frameHeader+int64(len(s.sums))+offset%s.width) // the checksum decides
	invert(page)
	buf := make([]byte, pageBytes)
	for at := offset % s.width; at < s.size; at += s.width {
		if at != offset {
			other, _ := s.readPage(file, buf, at)
			subtle.XORBytes(page, page, other)
		}
	}
	return s.matches(page, offset)
}

// repairPages rewrites all damaged pages of a file that can be reconstructed. It returns Corrupted if others remain.
func (r *FS) repairPages(name string) error {
	r.repairs.Lock()
	defer r.repairs.Unlock()
	s := r.readSums(name)
	if s == nil { // the file may have been removed
		return nil
	}
	file, err := openOrEmpty(r.FS, name)
	if err != nil {
		return err
	}
	defer file.Close()
	p, buf, lost := patch{r: r, name: name}, make([]byte, pageBytes), int64(-1)
	for at := int64(0); at < s.size; at += pageBytes {
		switch page, ok := s.readPage(file, buf, at); {
		case ok:
		case r.reconstruct(name, s, file, page, at):
			p.write(page, at)
		case lost < 0:
			lost = at
		}
	}
	if err := p.finish(); lost < 0 {
		return err
	}
	return r.beyondRepair(name, lost) // after finish, which reports its own pages as repaired
}

// beyondRepair reports a page that cannot be reconstructed.
func (r *FS) beyondRepair(name string, offset int64) error {
	err := diskio.Corrupted("%s is damaged at offset %d, and its parity cannot repair it", name, offset)
	if _, removed := r.FS.Stat(name); r.HoldsMetadata(name) && removed == nil { // a scrub may read a file that has become obsolete
		err = diskio.Corrupted("%v; stop the node and run: millrace cluster salvage --data %s", err, r.PathDir(r.config.Dir))
		r.Report(name, damage.Irreparable, err)
	}
	return err
}

func (r *FS) openVerified(name string, opts []vfs.OpenOption) (vfs.File, error) {
	f, err := r.FS.Open(name, opts...)
	if oserror.IsNotExist(err) && r.repairPages(name) == nil {
		f, err = r.FS.Open(name, opts...)
	}
	if err != nil {
		return nil, err
	}
	s := r.useSums(name, nil)
	if s == nil {
		s = r.useSums(name, r.readSums(name))
	}
	if s == nil { // Pebble's own checksums remain, and the next scrub writes a sidecar
		return f, nil
	}
	return &verifiedFile{File: f, r: r, name: name, sums: s}, nil
}

// useSums shares a file's checksums among its handles, because Pebble opens the file again for each scan. loaded may be nil.
func (r *FS) useSums(name string, loaded *pageSums) *pageSums {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := cmp.Or(r.sums[name], loaded)
	if s != nil {
		r.sums[name] = s
		s.users++
	}
	return s
}

// verifiedFile is a table or a blob file whose ReadAt returns the bytes that were written, or an error.
type verifiedFile struct {
	vfs.File
	r    *FS
	name string
	sums *pageSums

	reconstructed atomic.Bool // a read has needed the parity
}

// IsVerified reports whether the reads of a file that FS has opened are verified by its sidecar.
func IsVerified(f vfs.File) bool {
	_, ok := f.(*verifiedFile)
	return ok
}

// pageBuffers hold at most verifyBytes each.
var pageBuffers = sync.Pool{New: func() any { return new([]byte) }}

func (f *verifiedFile) ReadAt(p []byte, offset int64) (n int, err error) {
	buf := pageBuffers.Get().(*[]byte)
	defer pageBuffers.Put(buf)
	end := min((offset+int64(len(p))+pageBytes-1)&^(pageBytes-1), f.sums.size)
	for n < len(p) {
		at := offset + int64(n)
		if at >= end {
			return n, io.EOF
		}
		start := at &^ (pageBytes - 1)
		*buf = buffer.Resize(*buf, int(min(end-start, verifyBytes)))
		if err := f.readPages(*buf, start); err != nil {
			return n, err
		}
		n += copy(p[n:], (*buf)[at-start:])
	}
	return n, nil
}

func (f *verifiedFile) readPages(pages []byte, offset int64) error {
	n, cause := f.File.ReadAt(pages, offset)
	reconstructed := false
	for i := 0; i < len(pages); i += pageBytes {
		page, at := pages[i:min(i+pageBytes, len(pages))], offset+int64(i)
		if i+len(page) <= n && f.sums.matches(page, at) {
			continue
		}
		if _, ok := f.sums.readPage(f.File, page, at); ok { // it follows an unreadable page, or has just been repaired
			continue
		}
		if reconstructed = f.r.reconstruct(f.name, f.sums, f.File, page, at); !reconstructed {
			if cause != nil && !diskio.Unreadable(cause) {
				return cause
			}
			return f.r.beyondRepair(f.name, at)
		}
	}
	if reconstructed {
		if f.reconstructed.Store(true); f.r.disk.Failed() == nil {
			_ = f.r.repairPages(f.name) // this read has its data, and the registry has the outcome
		}
	}
	return nil
}

func (f *verifiedFile) Stat() (vfs.FileInfo, error) {
	info, err := f.File.Stat()
	return sizedInfo{info, f.sums.size}, err
}

func (f *verifiedFile) Close() error {
	f.r.mu.Lock()
	if f.sums.users--; f.sums.users == 0 {
		delete(f.r.sums, f.name)
	}
	f.r.mu.Unlock()
	return f.File.Close()
}
