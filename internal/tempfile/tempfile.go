// Package tempfile provides temporary files that leave nothing behind. They have no name, and can be encrypted with a key that is never stored.
package tempfile

import (
	"encoding/binary"
	"errors"
	"iter"
	"os"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/internal/encryption"
)

// pageBytes is the unit that has a key stream of its own. Each costs 8 bytes of memory.
const pageBytes = 32 << 10

// File is a temporary file. ReadAt and WriteAt are safe for concurrent use. Bytes that were never written are undefined.
type File struct {
	file  *os.File
	named bool // the operating system does not remove open files
	size  atomic.Int64

	mu     sync.RWMutex
	cipher *encryption.Cipher // nil if it is not encrypted
	pages  []page
	buffer []byte
}

// page is encrypted again with the next generation when any of it is overwritten, so that no key stream is used twice.
type page struct{ generation, written uint32 }

func (p page) counter() (c encryption.Counter) {
	binary.BigEndian.PutUint32(c[:], p.generation)
	return c
}

// New creates an encrypted file in a directory, or in the system's if that is empty.
func New(dir string) (*File, error) {
	f, err := NewUnencrypted(dir)
	if err == nil {
		f.cipher = new(encryption.NewKey().Cipher("temporary", nil))
	}
	return f, err
}

// NewUnencrypted is New for data that is unencrypted on the same machine anyway.
func NewUnencrypted(dir string) (*File, error) {
	file, err := os.CreateTemp(dir, "millrace-")
	if err != nil {
		return nil, err
	}
	return &File{file: file, named: os.Remove(file.Name()) != nil}, nil
}

// Size returns the number of bytes that Write has appended.
func (f *File) Size() int64 { return f.size.Load() }

// Write appends to the earlier calls of Write.
func (f *File) Write(p []byte) (int, error) {
	n, err := f.WriteAt(p, f.Size())
	f.size.Add(int64(n))
	return n, err
}

// WriteAt implements io.WriterAt.
func (f *File) WriteAt(p []byte, offset int64) (int, error) {
	if f.cipher == nil {
		return f.file.WriteAt(p, offset)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for at, piece := range pieces(p, offset) {
		if err := f.writePiece(piece, at); err != nil {
			return int(at - offset), err
		}
	}
	return len(p), nil
}

func (f *File) writePiece(piece []byte, at int64) error {
	n, within := int(at/pageBytes), int(at%pageBytes)
	f.pages = append(f.pages, make([]page, max(0, n+1-len(f.pages)))...)
	p, end := &f.pages[n], max(within+len(piece), int(f.pages[n].written))
	f.buffer = slices.Grow(f.buffer[:0], end)[:end]
	if within < int(p.written) {
		if len(piece) < end {
			at -= int64(within)
			if _, err := f.read(f.buffer[:p.written], at); err != nil {
				return err
			}
			copy(f.buffer[within:], piece)
			piece = f.buffer
		}
		p.generation++
	}
	p.written = uint32(end)
	f.cipher.XOR(f.buffer, piece, p.counter(), at)
	_, err := f.file.WriteAt(f.buffer[:len(piece)], at)
	return err
}

// ReadAt implements io.ReaderAt.
func (f *File) ReadAt(p []byte, offset int64) (int, error) {
	if f.cipher == nil {
		return f.file.ReadAt(p, offset)
	}
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.read(p, offset)
}

func (f *File) read(p []byte, offset int64) (int, error) {
	n, err := f.file.ReadAt(p, offset)
	for at, piece := range pieces(p[:n], offset) {
		f.cipher.XOR(piece, piece, f.pages[at/pageBytes].counter(), at)
	}
	return n, err
}

// pieces splits bytes at the ends of pages, and yields each part with its offset.
func pieces(p []byte, offset int64) iter.Seq2[int64, []byte] {
	return func(yield func(int64, []byte) bool) {
		for len(p) > 0 {
			n := min(int64(len(p)), pageBytes-offset%pageBytes)
			if !yield(offset, p[:n]) {
				return
			}
			p, offset = p[n:], offset+n
		}
	}
}

// Close frees the file.
func (f *File) Close() error {
	err := f.file.Close()
	if f.named {
		err = errors.Join(err, os.Remove(f.file.Name()))
	}
	return err
}
