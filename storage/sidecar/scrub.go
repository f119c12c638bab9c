package sidecar

import (
	"bytes"
	"cmp"
	"maps"
	"math"

	"github.com/cockroachdb/errors/oserror"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/millrace/millrace/internal/damage"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/storage/diskio"
	"github.com/millrace/millrace/storage/pebblefile"
)

// Scrubber verifies the files of an open store against their sidecars, and reads both from the disk. It serves one scrub.
type Scrubber struct {
	FS        *FS
	Decrypted vfs.FS                // the file system above FS
	Count     func(bytes int) error // is called after each read, and may wait or end the scrub
	Short     func() bool           // reports that the disk has no space for new sidecars

	// Unrepaired is the first repair that the disk has refused. The other files are verified nevertheless.
	Unrepaired error
}

// Evict removes files from the page cache, which would hide damage on the disk.
func (r *FS) Evict(names ...string) {
	for _, name := range names {
		if f, err := r.FS.Open(name); err == nil {
			diskio.Evict(f, 0, 0)
			_ = f.Close()
		}
	}
}

func (r *FS) mirrored() map[string]*mirroredFile {
	r.mu.Lock()
	defer r.mu.Unlock()
	return maps.Clone(r.mirrors)
}

// ManifestMirror rewrites the mirror of a manifest if it is incomplete. It returns Corrupted if the manifest is damaged too. header is as in
// CheckManifest.
func (c *Scrubber) ManifestMirror(name string, header int64) error {
	m := c.FS.mirrored()[name]
	if m == nil { // Pebble replaces the manifest of an earlier process at its first change
		return nil
	}
	renewed, err := m.renew(func(size int64) error { return readManifest(c.Decrypted, name, size-header) })
	if renewed && err == nil {
		c.FS.Report(m.sidecar, damage.Repaired, diskio.Corrupted("the redundant data in %s is damaged", m.sidecar))
	}
	return err
}

// IsDamagedWAL reports whether a scrub has found damage in a WAL, which then must not be reused.
func (r *FS) IsDamagedWAL(name string) bool {
	_, damaged := r.damagedWALs.Load(name)
	return damaged
}

// WALs compares the WALs that are being written with their mirrors, and returns the damage by path. It repairs nothing.
func (c *Scrubber) WALs() (map[string]error, error) {
	causes := map[string]error{}
	for name := range c.FS.mirrored() {
		if !pebblefile.IsWAL(name) {
			continue
		}
		c.FS.Evict(name)
		err := c.FS.compare(name, func(f frame, same bool) error {
			if !same && causes[name] == nil && c.FS.mirrored()[name] != nil { // a closed WAL may have been reused
				causes[name] = diskio.Corrupted("the write-ahead log %s is damaged at offset %d", name, f.offset)
				c.FS.damagedWALs.Store(name, true)
			}
			return c.Count(2 * len(f.data))
		})
		if err != nil {
			return nil, err
		}
	}
	return causes, nil
}

// File verifies and repairs a table or a blob file, and rewrites its sidecar if that is missing or damaged. It returns Corrupted if damage remains.
func (c *Scrubber) File(name string) error {
	sidecar := c.FS.SidecarOf(name)
	c.FS.Evict(name, sidecar)
	f, err := c.FS.Open(name)
	if oserror.IsNotExist(err) {
		return diskio.Corrupted("%s is missing", name)
	}
	if err != nil {
		return err
	}
	defer f.Close()
	want, err := c.computeSidecar(f, name) // these reads repair the file
	switch v, verified := f.(*verifiedFile); {
	case err == nil && !verified:
		err = pebblefile.VerifyBlocks(c.Decrypted, name)
	case err == nil && v.reconstructed.Load(): // a read also succeeds if its repair has failed
		if err = c.FS.repairPages(name); err != nil && fault.KindOf(err) != fault.Corrupted {
			c.Unrepaired = cmp.Or(c.Unrepaired, err)
			return nil
		}
	case fault.KindOf(err) == fault.Corrupted:
		err = cmp.Or(c.FS.repairPages(name), err) // the pages after the error
	}
	if err != nil {
		return err
	}
	c.FS.config.Damage.Update(c.FS.Location(name), damage.Repaired)
	has, _ := diskio.ReadFile(c.FS.Unwrap(), sidecar, math.MaxInt64)
	if err := c.Count(len(has)); err != nil || bytes.Equal(has, want) || c.Short() {
		return err
	}
	c.FS.repairs.Lock()
	defer c.FS.repairs.Unlock()
	if _, err := c.FS.Unwrap().Stat(name); err != nil {
		return err
	}
	return c.FS.replaceSidecar(sidecar, want)
}

func (c *Scrubber) computeSidecar(f vfs.File, name string) ([]byte, error) {
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	b, buf := parityBuilder{width: c.FS.parityWidth(name)}, make([]byte, min(verifyBytes, info.Size()))
	for b.size < info.Size() {
		n, err := f.ReadAt(buf[:min(verifyBytes, info.Size()-b.size)], b.size)
		if diskio.Unreadable(err) {
			err = diskio.Corrupted("%s cannot be read at offset %d: %v", name, b.size, err)
		}
		if err := cmp.Or(err, c.Count(n)); err != nil {
			return nil, err
		}
		b.add(buf[:n])
	}
	return b.encode(c.FS.seed(name)), nil
}
