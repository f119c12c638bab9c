package storage

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/errors/oserror"
	"github.com/cockroachdb/pebble/v2"

	"github.com/millrace/millrace/internal/damage"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/storage/diskio"
	"github.com/millrace/millrace/storage/pebblefile"
)

// A state store stays in service when a file is damaged beyond what its parity repairs. Reads of the damaged blocks fail, Examine finds
// the keys that they cover, and the owner of these keys decides when to Discard them. See "Damage in the state store" in DESIGN.md.

// DamagedRange is a range of a state store that has damaged data. It never divides the state of
// a view in a partition.
type DamagedRange struct {
	Lo, Hi []byte          // Hi is exclusive
	File   damage.Location // one of the damaged files
	Cause  error
	// Values has the keys of the damaged values, if these are few and nothing else is damaged. Replacing or deleting them then ends the
	// damage at the next recheck. Otherwise the whole range must be discarded.
	Values [][]byte
}

// Covers reports whether the range includes the state of a view in a partition.
func (r *DamagedRange) Covers(view ids.StreamID, p ids.PartitionID) bool {
	return within(StateKey(view, p, 0, nil), r.Lo, r.Hi)
}

// stateDamageError marks the error of a read from a state store that has failed on stored data.
type stateDamageError struct{ error }

func (e stateDamageError) Unwrap() error { return e.error }

// IsStateDamage reports whether an error is due to a damaged file of a state store.
func IsStateDamage(err error) bool { return errors.As(err, new(stateDamageError)) }

// isDamage reports whether a read has failed because of a file's content, or its absence.
func isDamage(err error) bool {
	return err != nil && (pebble.IsCorruptionError(err) || fault.KindOf(err) == fault.Corrupted || diskio.Unreadable(err) || oserror.IsNotExist(err))
}

// stateDamage is what a state store knows about its damaged files. Its maps have at most one entry for each file.
type stateDamage struct {
	wake         chan struct{} // see Suspicious
	copyValues   atomic.Bool   // compactions copy values out of blob files; see rewrite
	abortRewrite atomic.Pointer[context.CancelCauseFunc]
	discards     atomic.Pointer[discard]  // the newest
	boundaries   atomic.Pointer[[][]byte] // see Isolate

	mu       sync.Mutex
	suspects map[string]bool        // file numbers, or anyFile
	files    map[string]damagedFile // by base name
}

// anyFile is the suspect of an error that names no file.
const anyFile = ""

type damagedFile struct {
	cause  error
	ranges []keyRange // empty if no current key depends on the damage
	values [][]byte   // the keys of its damaged values; incomplete if there are maxBadValues
}

// maxBadValues bounds damagedFile.values.
const maxBadValues = 256

func (f *damagedFile) addValue(key []byte) {
	if !slices.ContainsFunc(f.ranges, func(r keyRange) bool { return within(key, r.lo, r.hi) }) {
		f.ranges = append(f.ranges, unitOf(key))
	}
	if len(f.values) < maxBadValues {
		f.values = append(f.values, key)
	}
}

// valuesIn returns the keys of all damaged values in a range, or nil if they are not known.
func (f *damagedFile) valuesIn(r keyRange) (keys [][]byte) {
	for _, key := range f.values {
		if len(f.values) < maxBadValues && within(key, r.lo, r.hi) {
			keys = append(keys, key)
		}
	}
	return keys
}

func (d *stateDamage) init() {
	d.wake, d.suspects, d.files = make(chan struct{}, 1), map[string]bool{}, map[string]damagedFile{}
	d.discards.Store(&discard{})
}

// namedFile finds the number of a file in the errors of this package and of Pebble, which has no field for it in most of them.
var namedFile = regexp.MustCompile(`(\d{6,})\.values|` + pebblefile.FileInError)

// fileNamedBy returns the number of the file that an error or a file name refers to, or anyFile.
func fileNamedBy(text string) string {
	if m := namedFile.FindStringSubmatch(text); m != nil {
		return strings.Join(m[1:], "")
	}
	return anyFile
}

// suspect has the next Examine verify a file.
func (d *stateDamage) suspect(number string) {
	d.mu.Lock()
	d.suspects[number] = true
	d.mu.Unlock()
	select {
	case d.wake <- struct{}{}:
	default:
	}
}

// suspectOnce is suspect for background work, which fails on the same file repeatedly.
func (d *stateDamage) suspectOnce(err error) {
	number := fileNamedBy(err.Error())
	for name := range d.known() {
		if number == anyFile || strings.HasPrefix(name, number+".") {
			return
		}
	}
	d.suspect(number)
}

func (d *stateDamage) known() map[string]damagedFile {
	d.mu.Lock()
	defer d.mu.Unlock()
	return maps.Clone(d.files)
}

// note records the condition of a file, which is intact or gone if f has no cause.
func (d *stateDamage) note(name string, f damagedFile) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.files[name] = f; f.cause == nil {
		delete(d.files, name)
	}
}

// statsPause slows down Pebble's collection of table statistics, which retries an unreadable table without a delay.
const statsPause = 200 * time.Millisecond

// tolerateDamage keeps the damage that Pebble finds in a state store from freezing it.
func (s *Store) tolerateDamage(events *pebble.EventListener, scheduler *compactions) {
	var ofCompaction atomic.Pointer[error] // Pebble holds its lock while it reports this one
	freeze, ended := events.BackgroundError, events.CompactionEnd
	events.DataCorruption = func(pebble.DataCorruptionInfo) {} // the reader gets the same error
	events.CompactionEnd = func(i pebble.CompactionInfo) {
		if !isDamage(i.Err) {
			scheduler.failures.Store(0)
			ended(i)
			return
		}
		ofCompaction.Store(&i.Err)
		scheduler.failures.Add(1)
		s.pressure.notify()
		if abort := s.damage.abortRewrite.Load(); abort != nil {
			(*abort)(i.Err)
		}
	}
	events.BackgroundError = func(err error) {
		if !isDamage(err) || s.disk.failed() != nil {
			freeze(err)
			return
		}
		s.damage.suspectOnce(err)
		if last := ofCompaction.Load(); !isBadBlob(err) && (last == nil || !errors.Is(err, *last)) {
			select {
			case <-time.After(statsPause):
			case <-s.disk.closed:
			}
		}
	}
}

// Suspicious receives a value when Examine has files to verify.
func (s *Store) Suspicious() <-chan struct{} { return s.damage.wake }

// Examine verifies the files of a state store on which a read, a compaction or Scrub has failed, and returns all damaged ranges in
// order. With recheck, it also verifies those that are known to be damaged. It rewrites a file whose damage affects no current key. Calls of Examine
// and Discard must not overlap, and ctx must end before Close.
func (s *Store) Examine(ctx context.Context, recheck bool) ([]DamagedRange, error) {
	err := s.maintain(ctx, func(ctx context.Context) error {
		d := &s.damage
		d.mu.Lock()
		suspects := d.suspects
		d.suspects = map[string]bool{}
		d.mu.Unlock()
		known := d.known()
		if len(suspects)+len(known) == 0 {
			return s.restorePlaces(ctx)
		}
		var errs []error
		for _, name := range s.dataFiles() {
			if number := fileNamedBy(name); suspects[number] || suspects[anyFile] || recheck && known[name].cause != nil {
				if err := s.examineFile(ctx, name); err != nil {
					d.suspect(number)
					errs = append(errs, err)
				}
			}
		}
		left := s.dataFiles()
		for name := range d.known() {
			if !slices.Contains(left, name) {
				d.note(name, damagedFile{})
			}
		}
		return cmp.Or(cmp.Or(errs...), s.restorePlaces(ctx))
	})
	return s.damagedRanges(), diskio.Classify(err, "examine the state store in %s", s.dir)
}

// dataFiles returns the base names of the tables, and then those of the blob and value files, whose keys are in the tables.
func (s *Store) dataFiles() []string {
	var tables, others []string
	for _, name := range slices.Sorted(maps.Keys(s.tree().files)) {
		if pebblefile.IsTable(name) {
			tables = append(tables, name)
		} else {
			others = append(others, name)
		}
	}
	s.values.mu.Lock()
	defer s.values.mu.Unlock()
	for _, number := range slices.Sorted(maps.Keys(s.values.files)) {
		others = append(others, s.disk.PathBase(s.values.name(number)))
	}
	return append(tables, others...)
}

func (s *Store) examineFile(ctx context.Context, name string) (err error) {
	var f damagedFile
	if number, ok := numberOf(name); ok {
		f, err = s.verifyValues(number, func(int) error { return ctx.Err() })
	} else {
		f, err = s.locateDamage(ctx, name)
	}
	if err != nil {
		return err
	}
	registry, at := s.disk.redundant.Registry(), s.disk.redundant.Location(name)
	repeated := s.damage.known()[name].cause != nil
	if s.damage.note(name, f); f.cause == nil {
		registry.Update(at, damage.Repaired)
	}
	if f.cause == nil || len(f.ranges) > 0 {
		return nil
	}
	if err = f.cause; !slices.Contains(s.disk.lostTables, name) {
		err = s.rewrite(ctx, name)
	}
	switch {
	case err == nil && !repeated:
		s.disk.redundant.Report(name, damage.Repaired, f.cause)
	case isDamage(err) && pebblefile.IsTable(name) && (fileNamedBy(err.Error()) == fileNamedBy(name) || !pebblefile.TableOpens(s.disk, s.disk.PathJoin(s.dir, name))):
		f.ranges = s.rangesOf(name)
		s.damage.note(name, f)
	case isDamage(err): // another file or an old snapshot is in the way; the next recheck tries again
		s.damage.suspectOnce(err)
	default:
		return err
	}
	return nil
}

// damagedRanges returns the known ranges. Those that overlap are joined.
func (s *Store) damagedRanges() (out []DamagedRange) {
	var all []DamagedRange
	for name, f := range s.damage.known() {
		for _, r := range f.ranges {
			all = append(all, DamagedRange{r.lo, r.hi, s.disk.redundant.Location(name), f.cause, f.valuesIn(r)})
		}
	}
	slices.SortFunc(all, func(a, b DamagedRange) int {
		return cmp.Or(bytes.Compare(a.Lo, b.Lo), cmp.Compare(a.File.File, b.File.File))
	})
	for _, r := range all {
		if len(out) == 0 || bytes.Compare(r.Lo, out[len(out)-1].Hi) >= 0 {
			out = append(out, r)
			continue
		}
		last := &out[len(out)-1]
		if bytes.Compare(r.Hi, last.Hi) > 0 {
			last.Hi = r.Hi
		}
		if last.Values != nil && r.Values != nil {
			last.Values = append(last.Values, r.Values...)
		} else {
			last.Values = nil
		}
	}
	return out
}

// stateValues scrubs the value files of a state store, whose references have checksums.
func (c *fileScrubber) stateValues() error {
	for _, name := range c.s.dataFiles() {
		if number, ok := numberOf(name); ok {
			c.r.Evict(c.r.Path(name))
			c.s.values.decrypted.forget(number)
			if f, err := c.s.verifyValues(number, c.count); err != nil {
				return err
			} else if f.cause != nil {
				c.s.damage.suspect(fileNamedBy(name))
			}
		}
	}
	return nil
}

// checkPurgeable fails while a state store keeps files that a purge cannot rewrite.
func (s *Store) checkPurgeable(context.Context) error {
	if s.kind != kindState {
		return nil
	}
	aside, err := s.SetAside()
	if len(aside)+len(s.damagedRanges()) > 0 {
		return diskio.Corrupted(`this node keeps damaged view state, which may contain erased data; wait for its repair, or give it up with "millrace cluster salvage"`)
	}
	return err
}
