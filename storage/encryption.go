package storage

import (
	"cmp"
	"io"
	"math"
	"slices"

	"github.com/cockroachdb/errors/oserror"
	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/millrace/millrace/internal/encryption"
	"github.com/millrace/millrace/storage/diskio"
	"github.com/millrace/millrace/storage/pebblefile"
	"github.com/millrace/millrace/storage/sidecar"
)

const (
	// pendingKeyFile has the data key while some of the store's files may still be unencrypted.
	pendingKeyFile = encryption.KeyFile + ".new"
	// encryptedTemp is the copy of the file that is being encrypted.
	encryptedTemp = "encrypting.tmp"
)

// beginEncryption makes the store's disk encrypt, if there is a master key. It reports whether the store was not encrypted before. It has then
// encrypted Pebble's files, and finishEncryption must follow. A crash in between is repaired by repeating both.
func (s *Store) beginEncryption(master *encryption.Master, format int) (pending bool, err error) {
	plain := s.disk.fs
	if err := s.restoreKey(master); err != nil {
		return false, err
	}
	file, err := readLine(plain, plain.PathJoin(s.dir, encryption.KeyFile))
	if pending = oserror.IsNotExist(err); pending {
		file, err = readLine(plain, plain.PathJoin(s.dir, pendingKeyFile))
	}
	if oserror.IsNotExist(err) {
		if !master.Enabled() {
			return false, nil
		}
		file, err = s.createKey(master, format)
	}
	if err != nil {
		return false, err
	}
	key, _, err := master.Unwrap(file, s.dir)
	if err != nil {
		return false, err
	}
	fs := newEncryptedFS(plain, key)
	if s.master, s.disk.fs = master, fs; !pending {
		return false, s.Rewrap()
	}
	if format > 0 {
		s.log.Info("encrypting the store; this rewrites all its files")
	}
	names, err := plain.List(s.dir)
	for _, name := range names {
		if err == nil && (pebblefile.IsWAL(name) || pebblefile.IsBlob(name) || pebblefile.IsManifest(name) || pebblefile.IsTable(name)) {
			err = fs.encryptFile(plain.PathJoin(s.dir, name), func() ([]span, error) { return []span{{0, math.MaxInt64}}, nil })
		}
	}
	return true, err
}

// restoreKey repairs the key file from its copy, unless an operator has replaced the file by one for which the master key is available.
func (s *Store) restoreKey(master *encryption.Master) error {
	fs := s.disk.redundant
	usable := func(file string) bool { _, _, err := master.Unwrap(file, s.dir); return err == nil }
	file, _ := readLine(fs, fs.Path(encryption.KeyFile))
	if spare, ok := fs.ReadKeyCopy(); ok && !usable(spare) && usable(file) {
		return fs.RemoveKeyCopy()
	}
	return fs.RepairKey()
}

func hasKeyFile(fs vfs.FS, dir string) bool {
	return slices.ContainsFunc([]string{encryption.KeyFile, pendingKeyFile, sidecar.KeyCopy}, func(name string) bool {
		_, err := fs.Stat(fs.PathJoin(dir, name))
		return err == nil
	})
}

// createKey writes pendingKeyFile.
func (s *Store) createKey(master *encryption.Master, format int) (file string, err error) {
	if err := s.disk.checkManifest(); err != nil { // it may be encrypted already, and have lost its key file
		return "", err
	}
	if format > 0 && format < encryptedVersion && s.kind == kindLog {
		if err := finishFormat(s.disk.fs, s.dir, s.kind, encryptedVersion); err != nil {
			return "", err
		}
	}
	file = master.Wrap(encryption.NewKey())
	return file, diskio.ReplaceFile(s.disk.fs, s.dir, sidecar.KeyTemp, pendingKeyFile, file)
}

// finishEncryption encrypts the value files. It copies only their values, so that their holes stay holes.
func (s *Store) finishEncryption() error {
	fs := s.disk.fs.(*encryptedFS)
	names, err := fs.List(s.dir)
	for _, name := range names {
		if number, ok := numberOf(name); ok && err == nil {
			err = fs.encryptFile(fs.PathJoin(s.dir, name), func() ([]span, error) { return valueSpans(s.db, number) })
		}
	}
	if err := cmp.Or(err, diskio.SyncDir(fs, s.dir)); err != nil {
		return err
	}
	return cmp.Or(fs.Rename(fs.PathJoin(s.dir, pendingKeyFile), fs.PathJoin(s.dir, encryption.KeyFile)), diskio.SyncDir(fs, s.dir), s.Rewrap())
}

// valueSpans returns where a value file has values.
func valueSpans(db *pebble.DB, number uint64) (spans []span, err error) {
	it, err := db.NewIter(&pebble.IterOptions{LowerBound: placeKey(number, 0), UpperBound: placeKey(number+1, 0)})
	if err != nil {
		return nil, err
	}
	for ok := it.First(); ok && err == nil; ok = it.Next() {
		var length int64
		_, offset, _ := parsePlaceKey(it.Key())
		length, _, err = parsePlaceValue(it)
		spans = append(spans, span{offset, offset + length})
	}
	return spans, cmp.Or(err, it.Close())
}

// encryptFile replaces an unencrypted file by an encrypted one with some of its parts.
func (fs *encryptedFS) encryptFile(name string, parts func() ([]span, error)) error {
	src, err := fs.FS.Open(name)
	if err != nil {
		return err
	}
	defer src.Close()
	if _, done, err := fs.saltOf(src); done || err != nil {
		return err
	}
	temp := fs.PathJoin(fs.PathDir(name), encryptedTemp)
	dst, err := fs.Create(temp, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	spans, err := parts()
	buffer := make([]byte, encryptBytes)
	for i := 0; i < len(spans) && err == nil; i++ {
		_, err = io.CopyBuffer(io.NewOffsetWriter(dst, spans[i].from), io.NewSectionReader(src, spans[i].from, spans[i].to-spans[i].from), buffer)
	}
	if err := cmp.Or(err, dst.Sync(), dst.Close()); err != nil {
		return err
	}
	return cmp.Or(fs.Rename(temp, name), diskio.SyncDir(fs, fs.PathDir(name)))
}

// Rewrap wraps the data key of an encrypted store with the current master key, unless it already is. It also repairs the key file and its copy.
func (s *Store) Rewrap() error {
	s.rewrap.Lock()
	defer s.rewrap.Unlock()
	fs := s.disk.redundant
	if err := fs.RepairKey(); err != nil {
		return err
	}
	file, err := readLine(fs, fs.PathJoin(s.dir, encryption.KeyFile))
	if err != nil {
		return err
	}
	key, outdated, err := s.master.Unwrap(file, s.dir)
	if err != nil {
		return err
	}
	if outdated {
		if err := s.disk.do(fs.RemoveKeyCopy); err != nil {
			return err
		}
		file = s.master.Wrap(key)
		if err := diskio.ReplaceFile(fs, s.dir, sidecar.KeyTemp, encryption.KeyFile, file); err != nil {
			return err
		}
	}
	return fs.CopyKey(file)
}

// headerSize is the number of bytes that precede the data in each of the disk's data files.
func (d *disk) headerSize() int64 {
	if d.encrypts() {
		return headerBytes
	}
	return 0
}

// encrypts reports whether the disk encrypts its files.
func (d *disk) encrypts() bool {
	_, ok := d.fs.(*encryptedFS)
	return ok
}
