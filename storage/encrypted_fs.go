package storage

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"errors"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/millrace/millrace/internal/encryption"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/storage/diskio"
	"github.com/millrace/millrace/storage/pebblefile"
	"github.com/millrace/millrace/storage/sidecar"
)

const (
	// headerBytes precede the data of an encrypted file, so that its pages stay aligned. They begin with a salt, and a tag that the data key derives from it.
	headerBytes, saltBytes = 4096, 32
	// spareSalt is the offset of a second copy of both, in another sector. Files of earlier releases have none.
	spareSalt = headerBytes / 2
	// encryptBytes is how much is encrypted and written at once, so that it stays in the processor's cache.
	encryptBytes = 256 << 10
)

// encryptedFS encrypts the files of a store that can have keys or values. See internal/encryption/DESIGN.md.
type encryptedFS struct {
	vfs.FS
	key     *encryption.Key
	buffers sync.Pool
}

func newEncryptedFS(fs vfs.FS, key *encryption.Key) *encryptedFS {
	return &encryptedFS{FS: fs, key: key, buffers: sync.Pool{New: func() any { return new([encryptBytes]byte) }}}
}

// holdsData reports whether a file is encrypted. The others have only names, sizes, versions and options.
func holdsData(name string) bool {
	return !pebblefile.IsBookkeeping(name) && !slices.ContainsFunc([]string{formatFile, sidecar.WALsFile, sidecar.TablesFile, encryption.KeyFile},
		func(prefix string) bool { return strings.HasPrefix(filepath.Base(name), prefix) })
}

func (fs *encryptedFS) Unwrap() vfs.FS { return fs.FS }

func (fs *encryptedFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.Create(name, category)
	return fs.wrap(name, f, err, (*encryptedFile).writeHeader)
}

// ReuseForWrite changes the file's key, because its new data overwrites the old.
func (fs *encryptedFS) ReuseForWrite(oldname, newname string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.OpenReadWrite(oldname, category)
	if err != nil {
		return nil, err
	}
	header := fs.newHeader()
	_, err = f.WriteAt(header, 0)
	if err := cmp.Or(err, f.SyncData(), f.Close()); err != nil {
		return nil, err
	}
	f, err = fs.FS.ReuseForWrite(oldname, newname, category)
	return fs.wrap(newname, f, err, func(f *encryptedFile) error { return f.setHeader(header) }) // again, for the mirror
}

func (fs *encryptedFS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	f, err := fs.FS.Open(name, opts...)
	return fs.wrap(name, f, err, (*encryptedFile).readHeader)
}

// OpenReadWrite opens an existing file. The caller must not write where the file has been written before.
func (fs *encryptedFS) OpenReadWrite(name string, category vfs.DiskWriteCategory, opts ...vfs.OpenOption) (vfs.File, error) {
	f, err := fs.FS.OpenReadWrite(name, category, opts...)
	return fs.wrap(name, f, err, (*encryptedFile).readHeader)
}

func (fs *encryptedFS) wrap(name string, f vfs.File, err error, begin func(*encryptedFile) error) (vfs.File, error) {
	if err != nil || !holdsData(name) {
		return f, err
	}
	wrapped := &encryptedFile{File: f, fs: fs, name: name}
	if err := begin(wrapped); err != nil {
		_ = f.Close()
		return nil, err
	}
	return wrapped, nil
}

func (fs *encryptedFS) Stat(name string) (vfs.FileInfo, error) {
	info, err := fs.FS.Stat(name)
	if err != nil || !holdsData(name) {
		return info, err
	}
	return encryptedInfo{info}, nil
}

type encryptedInfo struct{ vfs.FileInfo }

func (i encryptedInfo) Size() int64 { return max(0, i.FileInfo.Size()-headerBytes) }

// encryptedFile has offsets and sizes that exclude its header.
type encryptedFile struct {
	vfs.File
	fs       *encryptedFS
	name     string
	cipher   encryption.Cipher
	position int64 // of Read and Write
}

// unencrypted returns the file on the disk, and the place in it of an offset.
func unencrypted(f vfs.File, offset int64) (vfs.File, int64) {
	if e, ok := f.(*encryptedFile); ok {
		f, offset = e.File, offset+headerBytes
	}
	return sidecar.Unmirrored(f), offset
}

// writeHeader gives the file a new key. The header is durable before any data is written, so a wrong one in front of data is always damage.
func (f *encryptedFile) writeHeader() error {
	if err := f.setHeader(f.fs.newHeader()); err != nil {
		return err
	}
	return f.SyncData()
}

func (fs *encryptedFS) newHeader() []byte {
	header := make([]byte, headerBytes)
	salt := header[:saltBytes]
	rand.Read(salt) // never fails
	copy(header[saltBytes:], fs.key.Derive("header", salt))
	copy(header[spareSalt:], header[:2*saltBytes])
	return header
}

func (f *encryptedFile) setHeader(header []byte) error {
	f.cipher = f.fs.key.Cipher("file", header[:saltBytes])
	_, err := f.File.WriteAt(header, 0)
	return err
}

// saltOf returns the salt of a file on the disk, and whether the file is encrypted with the store's key.
func (fs *encryptedFS) saltOf(f vfs.File) (salt []byte, valid bool, err error) {
	header := make([]byte, spareSalt+2*saltBytes)
	if _, err := f.ReadAt(header, 0); err != nil && !errors.Is(err, io.EOF) {
		return nil, false, err
	}
	for _, b := range [][]byte{header, header[spareSalt:]} {
		if bytes.Equal(b[saltBytes:2*saltBytes], fs.key.Derive("header", b[:saltBytes])) {
			return b[:saltBytes], true, nil
		}
	}
	return header[:saltBytes], false, nil
}

func (f *encryptedFile) readHeader() error {
	salt, valid, err := f.fs.saltOf(f.File)
	if diskio.Unreadable(err) {
		return diskio.Corrupted("the encryption header of %s is damaged: %v", f.name, err)
	}
	if f.cipher = f.fs.key.Cipher("file", salt); err != nil || valid {
		return err
	}
	if info, err := f.Stat(); err != nil || info.Size() == 0 { // a crash has interrupted writeHeader
		return err
	}
	return fault.New(fault.Corrupted, "the encryption header of %s is damaged", f.name).WithReason(ReasonCorrupted)
}

func (f *encryptedFile) ReadAt(p []byte, offset int64) (int, error) {
	n, err := f.File.ReadAt(p, offset+headerBytes)
	f.cipher.XOR(p[:n], p[:n], encryption.Counter{}, offset)
	return n, err
}

func (f *encryptedFile) WriteAt(p []byte, offset int64) (written int, err error) {
	buffer := f.fs.buffers.Get().(*[encryptBytes]byte)
	defer f.fs.buffers.Put(buffer)
	for piece := range slices.Chunk(p, encryptBytes) {
		at := offset + int64(written)
		f.cipher.XOR(buffer[:], piece, encryption.Counter{}, at)
		n, err := f.File.WriteAt(buffer[:len(piece)], at+headerBytes)
		if written += n; err != nil {
			return written, err
		}
	}
	return written, nil
}

func (f *encryptedFile) Read(p []byte) (int, error) {
	n, err := f.ReadAt(p, f.position)
	if f.position += int64(n); n > 0 && errors.Is(err, io.EOF) {
		err = nil
	}
	return n, err
}

func (f *encryptedFile) Write(p []byte) (int, error) {
	n, err := f.WriteAt(p, f.position)
	f.position += int64(n)
	return n, err
}

func (f *encryptedFile) Stat() (vfs.FileInfo, error) {
	info, err := f.File.Stat()
	return encryptedInfo{info}, err
}

func (f *encryptedFile) SyncTo(length int64) (bool, error) {
	return f.File.SyncTo(length + headerBytes)
}

func (f *encryptedFile) Preallocate(offset, length int64) error {
	return f.File.Preallocate(offset+headerBytes, length)
}

func (f *encryptedFile) Prefetch(offset, length int64) error {
	return f.File.Prefetch(offset+headerBytes, length)
}
