package storage

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/millrace/millrace/internal/damage"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/storage/diskio"
	"github.com/millrace/millrace/storage/pebblefile"
	"github.com/millrace/millrace/storage/sidecar"
)

// scrubBytes is how much a scrub reads between two calls of its damage.Pace.
const scrubBytes = 1 << 20

// Scrub reads the store's files and their sidecars from the disk, repairs them, and writes missing sidecars. It reports damage to Options.Damage,
// and returns an error only if it could not finish, or write a repair. It does not read a log store's value files, whose checksums belong to the values' owners.
// In a state store, it leaves the data that it cannot repair to Examine. ctx must end before Close.
func (s *Store) Scrub(ctx context.Context, pace damage.Pace) error {
	return s.maintain(ctx, func(ctx context.Context) error {
		c := fileScrubber{s: s, r: s.disk.redundant, ctx: ctx, pace: pace}
		c.files = sidecar.Scrubber{FS: c.r, Decrypted: s.disk.fs, Count: c.count, Short: s.Short}
		steps := []func() error{s.Healthy, c.markers, c.manifest, c.tables}
		if s.kind == kindLog {
			steps = append(steps, c.wals, c.releaseBlobs)
		} else {
			steps = append(steps, c.stateValues)
		}
		for _, step := range steps {
			if err := step(); err != nil {
				return cmp.Or(s.Healthy(), ctx.Err(), diskio.Classify(err, "scrub the %s store in %s", s.kind, s.dir))
			}
		}
		return cmp.Or(pace(ctx, c.unpaced), c.files.Unrepaired)
	})
}

// fileScrubber is one call of Scrub.
type fileScrubber struct {
	s       *Store
	r       *sidecar.FS
	files   sidecar.Scrubber
	ctx     context.Context
	pace    damage.Pace
	unpaced int // bytes
}

func (c *fileScrubber) count(bytes int) error {
	if c.unpaced += bytes; c.unpaced < scrubBytes {
		return c.ctx.Err()
	}
	bytes, c.unpaced = c.unpaced, 0
	return c.pace(c.ctx, bytes)
}

func (c *fileScrubber) markers() error {
	s := c.s
	names, err := s.files(func(name string) bool { return !holdsData(name) && name != pebblefile.Lock }) // closing LOCK would release it
	if err != nil {
		return err
	}
	for _, name := range append(names, sidecar.KeyCopy) {
		c.r.Evict(c.r.Path(name))
	}
	s.upgrade.Lock()
	err = s.repairFormat()
	s.upgrade.Unlock()
	if err == nil && s.disk.encrypts() {
		err = s.Rewrap()
	}
	if err == nil && s.kind == kindLog {
		err = s.disk.journals.Verify()
	}
	return cmp.Or(err, c.r.VerifyTables())
}

func (c *fileScrubber) manifest() error {
	used, err := pebble.Peek(c.s.dir, c.r.FS)
	if err != nil || !used.Exists {
		return err
	}
	name := used.ManifestFilename
	c.r.Evict(name, c.r.SidecarOf(name))
	if err := c.r.Restore(name); err != nil {
		return err
	}
	return c.irreparable(name, c.files.ManifestMirror(name, c.s.disk.headerSize()))
}

// irreparable reports a Corrupted error, and returns any other.
func (c *fileScrubber) irreparable(name string, err error) error {
	if err == nil || fault.KindOf(err) != fault.Corrupted {
		return err
	}
	if c.r.HoldsMetadata(name) {
		c.r.Report(name, damage.Irreparable, err)
	} else if c.s.kind == kindState {
		c.s.damage.suspect(fileNamedBy(c.r.PathBase(name)))
	}
	return nil
}

// wals compares the current WAL with its mirror. It then flushes the memtables in any case, which makes all WALs and their mirrors unnecessary.
func (c *fileScrubber) wals() error {
	causes, err := c.files.WALs()
	if err != nil {
		return err
	}
	if err := c.s.Flush(); err != nil {
		return err
	}
	for name, cause := range causes {
		c.r.Report(name, damage.Repaired, cause)
	}
	return nil
}

func (c *fileScrubber) tables() error {
	for _, base := range slices.Sorted(maps.Keys(c.s.tree().files)) {
		name := c.r.Path(base)
		if err := c.files.File(name); err != nil && c.s.tree().files[base] { // a compaction may have removed it
			if err := c.irreparable(name, err); err != nil {
				return err
			}
		}
	}
	return c.ctx.Err()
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
