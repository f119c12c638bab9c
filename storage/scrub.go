package storage

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"maps"
	"math"
	"slices"

	"github.com/cockroachdb/errors/oserror"
	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/sstable/blob"
	"github.com/cockroachdb/pebble/v2/sstable/block"
	"github.com/cockroachdb/pebble/v2/sstable/colblk"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/millrace/millrace/internal/damage"
	"github.com/millrace/millrace/internal/fault"
)

// scrubBytes is how much a scrub reads between two calls of its damage.Pace.
const scrubBytes = 1 << 20

// Scrub reads the store's files and their sidecars from the disk, repairs them, and writes missing sidecars. It reports damage to Options.Damage,
// and returns an error only if it could not finish, or write a repair. It does not read a log store's value files, whose checksums belong to the values' owners.
// In a state store, it leaves the data that it cannot repair to Examine. ctx must end before Close.
func (s *Store) Scrub(ctx context.Context, pace damage.Pace) error {
	return s.maintain(ctx, func(ctx context.Context) error {
		c := fileScrubber{s: s, r: s.disk.redundant, ctx: ctx, pace: pace}
		steps := []func() error{s.Healthy, c.markers, c.manifest, c.tables}
		if s.kind == kindLog {
			steps = append(steps, c.wals, c.releaseBlobs)
		} else {
			steps = append(steps, c.stateValues)
		}
		for _, step := range steps {
			if err := step(); err != nil {
				return cmp.Or(s.Healthy(), ctx.Err(), classify(err, "scrub the %s store in %s", s.kind, s.dir))
			}
		}
		return cmp.Or(pace(ctx, c.unpaced), c.unrepaired)
	})
}

// fileScrubber is one call of Scrub.
type fileScrubber struct {
	s       *Store
	r       *redundantFS
	ctx     context.Context
	pace    damage.Pace
	unpaced int // bytes

	unrepaired error // the first repair that the disk has refused; the other files are verified nevertheless
}

func (c *fileScrubber) count(bytes int) error {
	if c.unpaced += bytes; c.unpaced < scrubBytes {
		return c.ctx.Err()
	}
	bytes, c.unpaced = c.unpaced, 0
	return c.pace(c.ctx, bytes)
}

// uncache removes files from the page cache, which would hide damage on the disk.
func (c *fileScrubber) uncache(names ...string) {
	for _, name := range names {
		if f, err := c.r.FS.Open(name); err == nil {
			dropCached(f, 0, 0)
			_ = f.Close()
		}
	}
}

func (c *fileScrubber) markers() error {
	s := c.s
	names, err := s.files(func(name string) bool { return !holdsData(name) && name != "LOCK" }) // closing LOCK would release it
	if err != nil {
		return err
	}
	for _, name := range append(names, keySidecar) {
		c.uncache(c.r.path(name))
	}
	s.upgrade.Lock()
	err = c.r.repairFormat(s.assumedFormat())
	s.upgrade.Unlock()
	if err == nil && s.disk.encrypts() {
		err = s.Rewrap()
	}
	if err == nil && s.kind == kindLog {
		err = s.disk.journals.verify()
	}
	return cmp.Or(err, c.r.verifyTables())
}

func (c *fileScrubber) mirrored() map[string]*mirroredFile {
	c.r.mu.Lock()
	defer c.r.mu.Unlock()
	return maps.Clone(c.r.mirrors)
}

func (c *fileScrubber) manifest() error {
	used, err := pebble.Peek(c.s.dir, c.r.FS)
	if err != nil || !used.Exists {
		return err
	}
	name := used.ManifestFilename
	c.uncache(name, c.r.sidecar(name))
	if err := c.r.restore(name); err != nil {
		return err
	}
	m := c.mirrored()[name]
	if m == nil { // Pebble replaces the manifest of an earlier process at its first change
		return nil
	}
	renewed, err := m.renew(func(size int64) error { return c.s.disk.readManifest(name, size-c.s.disk.headerSize()) })
	if renewed && err == nil {
		c.r.report(m.sidecar, damage.Repaired, corrupted("the redundant data in %s is damaged", m.sidecar))
	}
	return c.irreparable(name, err)
}

// irreparable reports a Corrupted error, and returns any other.
func (c *fileScrubber) irreparable(name string, err error) error {
	if err == nil || fault.KindOf(err) != fault.Corrupted {
		return err
	}
	if c.r.holdsMetadata(name) {
		c.r.report(name, damage.Irreparable, err)
	} else if c.s.kind == kindState {
		c.s.damage.suspect(fileNamedBy(c.r.PathBase(name)))
	}
	return nil
}

// wals compares the current WAL with its mirror. It then flushes the memtables in any case, which makes all WALs and their mirrors unnecessary.
func (c *fileScrubber) wals() error {
	causes := map[string]error{}
	for name := range c.mirrored() {
		if !isWAL(name) {
			continue
		}
		c.uncache(name)
		err := c.r.compare(name, func(f frame, same bool) error {
			if !same && causes[name] == nil && c.mirrored()[name] != nil { // a closed WAL may have been reused
				causes[name] = corrupted("the write-ahead log %s is damaged at offset %d", name, f.offset)
				c.r.damagedWALs.Store(name, true)
			}
			return c.count(2 * len(f.data))
		})
		if err != nil {
			return err
		}
	}
	if err := c.s.Flush(); err != nil {
		return err
	}
	for name, cause := range causes {
		c.r.report(name, damage.Repaired, cause)
	}
	return nil
}

func (c *fileScrubber) tables() error {
	for _, base := range slices.Sorted(maps.Keys(c.s.tree().files)) {
		name := c.r.path(base)
		if err := c.table(name); err != nil && c.s.tree().files[base] { // a compaction may have removed it
			if err := c.irreparable(name, err); err != nil {
				return err
			}
		}
	}
	return c.ctx.Err()
}

// table scrubs a table or a blob file.
func (c *fileScrubber) table(name string) error {
	sidecar := c.r.sidecar(name)
	c.uncache(name, sidecar)
	f, err := c.r.Open(name)
	if oserror.IsNotExist(err) {
		return corrupted("%s is missing", name)
	}
	if err != nil {
		return err
	}
	defer f.Close()
	want, err := c.computeSidecar(f, name) // these reads repair the file
	switch v, verified := f.(*verifiedFile); {
	case err == nil && !verified:
		err = verifyBlocks(c.s.disk.fs, name)
	case err == nil && v.reconstructed.Load(): // a read also succeeds if its repair has failed
		if err = c.r.repairPages(name); err != nil && fault.KindOf(err) != fault.Corrupted {
			c.unrepaired = cmp.Or(c.unrepaired, err)
			return nil
		}
	case fault.KindOf(err) == fault.Corrupted:
		err = cmp.Or(c.r.repairPages(name), err) // the pages after the error
	}
	if err != nil {
		return err
	}
	c.r.damage.Update(c.r.location(name), damage.Repaired)
	has, _ := readFile(c.r.FS, sidecar, math.MaxInt64)
	if err := c.count(len(has)); err != nil || bytes.Equal(has, want) || c.s.Short() {
		return err
	}
	c.r.repairs.Lock()
	defer c.r.repairs.Unlock()
	if _, err := c.r.FS.Stat(name); err != nil {
		return err
	}
	return c.r.replaceSidecar(sidecar, want)
}

func (c *fileScrubber) computeSidecar(f vfs.File, name string) ([]byte, error) {
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	b, buf := parityBuilder{width: c.r.parityWidth(name)}, make([]byte, min(verifyBytes, info.Size()))
	for b.size < info.Size() {
		n, err := f.ReadAt(buf[:min(verifyBytes, info.Size()-b.size)], b.size)
		if unreadable(err) {
			err = corrupted("%s cannot be read at offset %d: %v", name, b.size, err)
		}
		if err := cmp.Or(err, c.count(n)); err != nil {
			return nil, err
		}
		b.add(buf[:n])
	}
	return b.encode(c.r.seed(name)), nil
}

// releaseBlobs empties the damaged blob files once all their damaged values have been replaced or deleted.
func (c *fileScrubber) releaseBlobs() error {
	inUse := errors.New("a damaged value is in use")
	ranges := c.s.badBlobRanges()
	if err := c.s.eachBadValue(ranges, c.count, func([]byte, int) error { return inUse }); errors.Is(err, inUse) {
		return nil
	} else if err != nil {
		return err
	}
	for _, r := range ranges { // drops the old versions
		if err := c.s.db.Compact(c.ctx, r.lo, r.hi, false); err != nil {
			return err
		}
	}
	bad := &c.s.disk.badBlobs
	names, tree := bad.list(), c.s.tree()
	if len(names) == 0 || c.s.Short() {
		return nil
	}
	c.s.damage.copyValues.Store(true)
	defer c.s.damage.copyValues.Store(false)
	bad.clear()
	err := c.s.compactAll(c.ctx, func(t table) bool {
		return !bad.any() && slices.ContainsFunc(names, func(name string) bool { return t.uses(tree, name) })
	})
	if isBadBlob(err) { // a snapshot still has a damaged value, so the next scrub tries again
		return nil
	}
	return err
}

// verifyBlocks checks all blocks of a table or a blob file against Pebble's checksums, without the block cache.
func verifyBlocks(fs vfs.FS, name string) error {
	f, err := fs.Open(name)
	if err != nil {
		return err
	}
	if isBlob(name) {
		err = verifyBlobBlocks(f)
	} else {
		err = verifyTableBlocks(f)
	}
	if err != nil {
		return corrupted("%s is damaged: %v", name, firstLine{err})
	}
	return nil
}

func verifyTableBlocks(f vfs.File) error {
	readable, err := sstable.NewSimpleReadable(f)
	if err != nil {
		return cmp.Or(err, f.Close())
	}
	r, err := sstable.NewReader(context.Background(), readable, pebble.DefaultOptions().MakeReaderOptions())
	if err != nil {
		return cmp.Or(err, f.Close())
	}
	return cmp.Or(r.ValidateBlockChecksums(), r.Close())
}

func verifyBlobBlocks(f vfs.File) error {
	defer f.Close()
	ctx := context.Background()
	readable, err := sstable.NewSimpleReadable(f)
	if err != nil {
		return err
	}
	r, err := blob.NewFileReader(ctx, readable, blob.FileReaderOptions{})
	if err != nil {
		return err
	}
	index, err := r.ReadIndexBlock(ctx, block.NoReadEnv, nil)
	if err != nil {
		return err
	}
	defer index.Release()
	// The index has a header of 4 bytes, and the boundaries of the blocks in its second column.
	var columns colblk.BlockDecoder
	columns.Init(index.BlockData(), 4)
	bounds := colblk.DecodeColumn(&columns, 1, columns.Rows()+1, colblk.DataTypeUint, colblk.DecodeUnsafeUints)
	for i := range columns.Rows() {
		values, err := r.ReadValueBlock(ctx, block.NoReadEnv, nil, block.Handle{Offset: bounds.At(i), Length: bounds.At(i+1) - bounds.At(i) - block.TrailerLen})
		if err != nil {
			return err
		}
		values.Release()
	}
	return nil
}
