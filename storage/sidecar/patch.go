package sidecar

import (
	"cmp"
	"errors"
	"fmt"
	"hash/crc32"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/millrace/millrace/internal/damage"
	"github.com/millrace/millrace/storage/diskio"
)

// patch overwrites the damaged parts of a file. It opens or creates the file at its first write.
type patch struct {
	r       *FS
	name    string
	file    vfs.File
	parts   []patchedPart // at most one for each page or frame of the file
	cleared bool          // some unreadable pages were replaced by zeros
	err     error
}

type patchedPart struct {
	offset int64
	length int
	sum    uint32
}

func (p *patch) write(data []byte, offset int64) {
	if p.err = cmp.Or(p.err, p.r.disk.Failed()); p.file == nil && p.err == nil {
		p.file, p.err = p.r.FS.OpenReadWrite(p.name, sidecarCategory)
	}
	if p.err == nil {
		p.err = p.clearUnreadable(offset, offset+int64(len(data)))
	}
	if p.err == nil {
		_, p.err = p.file.WriteAt(data, offset)
	}
	p.parts = append(p.parts, patchedPart{offset, len(data), crc32.Checksum(data, castagnoli)})
}

// clearUnreadable makes the pages of a range writable. Linux reads a page before it overwrites a part of it, so an unreadable page can only be
// replaced as a whole. The last page of a file is cut off instead, because writing all of it would extend the file.
func (p *patch) clearUnreadable(from, to int64) error {
	buf := make([]byte, pageBytes)
	for at := from &^ (pageBytes - 1); at < to; at += pageBytes {
		if _, err := p.file.ReadAt(buf, at); !errors.Is(err, syscall.EIO) {
			continue
		}
		info, err := p.file.Stat()
		if p.cleared = true; err == nil && info.Size() < at+pageBytes {
			err = diskio.Truncate(p.file, at)
		} else if err == nil {
			_, err = p.file.WriteAt(make([]byte, pageBytes), at)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// finish makes the writes durable, verifies them, and reports the damage.
func (p *patch) finish() error {
	if len(p.parts) == 0 {
		return nil
	}
	if p.file != nil {
		p.err = cmp.Or(p.err, p.file.Sync(), p.verify(), p.file.Close(), diskio.SyncDir(p.r.FS, p.r.config.Dir))
	}
	state, bytes := damage.Repaired, 0
	if p.err != nil {
		state = damage.Repairing
	}
	for _, part := range p.parts {
		bytes += part.length
	}
	p.r.Report(p.name, state, diskio.Corrupted("%d bytes of %s, starting at offset %d, failed verification", bytes, p.name, p.parts[0].offset))
	return diskio.Classify(p.err, "repair %s", p.name)
}

// verify reads the writes back from the disk, which may accept a write to a sector that stays damaged.
func (p *patch) verify() error {
	diskio.Evict(p.file, 0, 0)
	buf := make([]byte, maxStreamedFrame)
	for _, part := range p.parts {
		n, err := p.file.ReadAt(buf[:part.length], part.offset)
		if n < part.length || crc32.Checksum(buf[:n], castagnoli) != part.sum {
			return fmt.Errorf("the data that was written at offset %d cannot be read back: %w", part.offset, cmp.Or[error](err, syscall.EIO))
		}
	}
	return nil
}
