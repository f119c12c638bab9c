package storage

import (
	"bytes"
	"cmp"
	"errors"
	"maps"
	"math/big"
	"slices"

	"github.com/cockroachdb/errors/oserror"
	"github.com/cockroachdb/pebble/v2"

	"github.com/millrace/millrace/internal/damage"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/storage/diskio"
	"github.com/millrace/millrace/storage/pebblefile"
)

const (
	// salvageBatch bounds the commits of Salvage.copyTo, in bytes, apart from their last value.
	salvageBatch = 8 << 20
	// probeKeyLen exceeds the length of the keys of a log store, apart from some names.
	probeKeyLen = 40
)

// Salvage reads what is left of a damaged log store, without changing its directory. See "Salvage" in DESIGN.md.
type Salvage struct {
	// Store has the records before and after any hole in a WAL. It must not be written.
	Store *Store
	// Losses lists the files that have lost writes. Damaged payloads are not listed, because they remain errors for their readers.
	Losses []damage.Loss

	options   Options
	lock      *pebble.Lock
	badTables []string // base names
}

// OpenSalvage locks the log store in dir and verifies its WALs and tables. Errors as OpenLog; Corrupted means that it cannot be salvaged.
func OpenSalvage(dir string, o Options) (_ *Salvage, err error) {
	if names, err := o.FS.List(dir); len(names) == 0 && !oserror.IsPermission(err) {
		return nil, cmp.Or[error](CheckReplaced(o.FS, dir), fault.New(fault.Invalid, "%s does not contain a log store; specify the data directory of a node", dir))
	}
	v := &Salvage{options: o}
	if v.lock, err = lockDirectory(dir, o.FS); err != nil {
		return nil, err
	}
	if v.Store, err = v.open(kindLog, dir, nil); err == nil {
		v.Losses = slices.Clone(v.Store.disk.holes)
		err = cmp.Or(v.findBadTables(), v.findBadMetadata())
	}
	if err != nil {
		return nil, errors.Join(err, v.Close())
	}
	return v, nil
}

// Close releases the directory.
func (v *Salvage) Close() (err error) {
	if v.Store != nil {
		err = v.Store.Close()
	}
	return cmp.Or(err, v.lock.Close())
}

// open opens the store in an overlay, in which some tables are empty.
func (v *Salvage) open(kind, dir string, emptied []string) (*Store, error) {
	o := v.options
	if !hasKeyFile(o.FS, dir) {
		o.Master = nil // it would encrypt all files into memory
	}
	o.FS, o.Damage, o.HighWaterBytes, o.ReserveBytes = diskio.NewOverlay(o.FS), nil, 0, 0
	o.SkipWALHoles, o.salvage = true, &salvageMode{emptied}
	return open(kind, dir, o)
}

// salvageMode makes a store tolerate damaged tables.
type salvageMode struct{ emptied []string }

// prepare runs before Pebble opens the store.
func (m *salvageMode) prepare(d *disk, po *pebble.Options) error {
	d.removals.close() // a gradual removal would copy the file to memory
	po.DisableConsistencyCheck, po.DisableAutomaticCompactions, po.DisableTableStats = true, true, true
	po.EventListener.DataCorruption = func(pebble.DataCorruptionInfo) {}
	for _, name := range m.emptied {
		if err := pebblefile.WriteEmptyTable(d.fs, d.PathJoin(d.dir, name)); err != nil {
			return err
		}
	}
	return nil
}

// openValues lists the value files without reading the tables.
func (m *salvageMode) openValues(d *disk, o *Options) (*values, error) {
	v := newValues(d, o)
	names, err := d.List(d.dir)
	for _, name := range names {
		if number, ok := numberOf(name); ok {
			v.files[number], v.last = &valueFile{number: number, exists: true}, max(v.last, number)
		}
	}
	return v, err
}

func (v *Salvage) findBadTables() error {
	d := v.Store.disk
	for _, name := range slices.Sorted(maps.Keys(v.Store.tree().files)) {
		if !pebblefile.IsTable(name) {
			continue
		}
		err := pebblefile.VerifyBlocks(d.fs, d.PathJoin(d.dir, name))
		if oserror.IsNotExist(err) || fault.HasReason(err, ReasonCorrupted) {
			v.badTables = append(v.badTables, name)
			v.Losses = append(v.Losses, damage.Loss{Location: d.redundant.Location(name), Detail: "the writes in the damaged parts of this table are lost"})
		} else if err != nil {
			return diskio.Classify(err, "read %s in %s", name, d.dir)
		}
	}
	return nil
}

// OnlyWALs reports whether all losses are holes in WALs, so that Options.SkipWALHoles opens the store.
func (v *Salvage) OnlyWALs() bool { return len(v.Losses) == len(v.Store.disk.holes) }

// Try runs repair on the store, and discards its writes. It requires OnlyWALs.
func (v *Salvage) Try(repair func(*Store) error) error {
	s, err := v.open(kindLog, v.Store.dir, nil)
	if err != nil {
		return err
	}
	return cmp.Or(repair(s), s.Close())
}

// OpenState opens the node's state store for reading keys outside value files, without changing it. It returns nil if that store is missing or damaged.
func (v *Salvage) OpenState(dir string) (*Store, error) {
	if _, err := v.options.FS.Stat(dir); oserror.IsNotExist(err) {
		return nil, nil
	}
	s, err := v.open(kindState, dir, nil)
	if err != nil && fault.KindOf(err) == fault.Corrupted {
		return nil, nil
	}
	return s, err
}

// copyTo copies all readable keys to an empty log store. Where a table is damaged, it copies the content of the other tables, which may include
// values that the damaged one has overwritten or deleted.
func (v *Salvage) copyTo(dst *Store) error {
	var gaps []keyRange
	for rest := (keyRange{[]byte{prefixMeta}, []byte{prefixPlace}}); bytes.Compare(rest.lo, rest.hi) < 0; {
		next, err := copyReadable(dst, v.Store, rest)
		if err == nil {
			break
		}
		if len(v.badTables) == 0 || fault.KindOf(err) != fault.Corrupted {
			return err
		}
		rest.lo = v.Store.firstReadable(keyRange{next, rest.hi})
		gaps = append(gaps, keyRange{next, rest.lo})
	}
	if len(gaps) > 0 {
		others, err := v.open(kindLog, v.Store.dir, v.badTables)
		if err != nil {
			return err
		}
		for i := 0; i < len(gaps) && err == nil; i++ {
			_, err = copyReadable(dst, others, gaps[i])
		}
		if err := cmp.Or(err, others.Close()); err != nil {
			return err
		}
	}
	return dst.Flush()
}

// copyReadable copies keys up to the first damaged block of a table. It returns the successor of the last key that it has copied.
func copyReadable(dst, src *Store, r keyRange) (next []byte, err error) {
	it, err := src.db.NewIter(&pebble.IterOptions{LowerBound: r.lo, UpperBound: r.hi})
	if err != nil {
		return nil, err
	}
	defer it.Close()
	b := dst.NewBatch()
	defer b.Close()
	next = bytes.Clone(r.lo)
	for ok := it.First(); ok; ok = it.Next() {
		if err = copyOrAbandon(b, src, it.Key(), it.LazyValue()); err != nil {
			break
		}
		if next = append(append(next[:0], it.Key()...), 0); b.Len() >= salvageBatch {
			if err := dst.Commit(b, false); err != nil {
				return next, err
			}
			b.Reset()
		}
	}
	return next, cmp.Or(dst.Commit(b, false), src.readError(cmp.Or(err, it.Error())))
}

func copyOrAbandon(b *Batch, src *Store, key []byte, value pebble.LazyValue) error {
	stored, _, err := value.Value(nil)
	switch {
	case isBadBlob(err) && mayLieApart(key):
		b.Set(key, lostValue(value.Len()))
		return nil
	case isBadBlob(err):
		return nil // findBadMetadata has listed it
	case err != nil:
		return err
	}
	ref, elsewhere, err := src.values.referenceOf(key, stored)
	if !elsewhere || err != nil {
		b.Set(key, stored)
		return err
	}
	whole, err := src.values.load(nil, ref)
	if fault.HasReason(err, ReasonCorrupted) {
		b.Set(key, append(lostValue(ref.length), ref.head...))
		return nil
	}
	if err == nil {
		b.SetParts(key, ref.head, whole[len(ref.head):])
	}
	return err
}

// firstReadable returns the first key after r.lo at which a seek succeeds, or r.hi. Pebble does not expose the boundaries of blocks, so this is an
// exponential search over keys as numbers.
func (s *Store) firstReadable(r keyRange) []byte {
	number := func(key []byte) *big.Int {
		return new(big.Int).SetBytes(append(bytes.Clone(key), make([]byte, probeKeyLen)...)[:probeKeyLen])
	}
	key := func(n *big.Int) []byte { return n.FillBytes(make([]byte, probeKeyLen)) }
	readable := func(n *big.Int) bool {
		it, err := s.db.NewIter(&pebble.IterOptions{LowerBound: key(n), UpperBound: r.hi})
		if err != nil {
			return false
		}
		if it.First() { // tables of earlier releases keep some values in separate blocks
			value := it.LazyValue()
			_, _, err = value.Value(nil)
		}
		return it.Close() == nil && (err == nil || isBadBlob(err))
	}
	bad, good := number(r.lo), number(r.hi)
	for step := big.NewInt(1); ; step.Lsh(step, 1) {
		half := new(big.Int).Sub(good, bad)
		if half.Rsh(half, 1).Sign() == 0 {
			return slices.MinFunc([][]byte{key(good), r.hi}, bytes.Compare)
		}
		if step.Cmp(half) > 0 {
			step = half
		}
		if probe := new(big.Int).Add(bad, step); readable(probe) {
			good = probe
		} else {
			bad = probe
		}
	}
}
