package storage

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/cockroachdb/errors/oserror"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/millrace/millrace/internal/arrays"
	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/network"
	"github.com/millrace/millrace/internal/version"
	"github.com/millrace/millrace/storage/diskio"
)

// Pebble writes a value to its log, to a table in memory and to a blob file, and copies and checks it on each way. So the large values of logs, and the blocks of
// views' rows and output deltas, lie in files of their own, value files, which are written once; Pebble has where. In a log store a value is on the disk before the batch that refers to
// it is given to Pebble, in a state store before the table that does is part of the store (see longvalue.go). So no reference is ever there without its value. Values that
// no key refers to, as after a crash, are garbage: see sweep.go.
//
// A batch of a log store has its files to itself until it is committed: two that are written at once would take turns at one file's lock, and each
// fsync would wait for what the other has written. In a state store a value has its file to itself while it is written.
//
// A value file is nothing but values, one behind the other. What it has is in Pebble, in two places: under the value's own key, in front of what the
// caller keeps there,
//
//	mark:1 (0xff) version:1 file:8 offset:8 length:4 head
//
// and under PlaceKey(file, offset) the length:4 and the key. Integers are little-endian. A state store has in place of the head
//
//	CRC-32C:4 size:4 seal:8
//
// The checksum is that of what lies in the file: nothing else would tell that it is damaged. Where the value's size is more than the length it is packed there, see
// package arrays. The seal is a random number of the store, under sealKey: a row of a view may be any bytes, also those of a reference, but for it.
const (
	refMark     = 0xff // no batch of a log begins with it
	refVersion  = 1
	refState    = 2 // in a state store
	refLen      = 2 + 8 + 8 + 4
	stateRefLen = refLen + 4 + 4 + 8

	// maxHead keeps what Pebble has of a value below what it puts into blob files.
	maxHead = 512

	valuesCategory vfs.DiskWriteCategory = "millrace-values"

	valuesSuffix = ".values"
	valuesTemp   = ".values.tmp"
)

// place is where a value lies.
type place struct {
	file   uint64
	offset int64
	length int
}

func (p place) append(dst []byte, version byte) []byte {
	dst = binary.LittleEndian.AppendUint64(append(dst, refMark, version), p.file)
	dst = binary.LittleEndian.AppendUint64(dst, uint64(p.offset))
	return binary.LittleEndian.AppendUint32(dst, uint32(p.length))
}

// reference is what Pebble has of a value that lies elsewhere.
type reference struct {
	place
	head   []byte // comes before the value
	full   int    // bytes of the value
	summed bool
	sum    uint32 // of what lies there
}

func (r *reference) size() int { return len(r.head) + r.full }

// packed tells whether the value is.
func (r *reference) packed() bool { return r.full > r.length }

// appendTo appends what a state store has under the value's key.
func (r *reference) appendTo(dst []byte, seal uint64) []byte {
	dst = binary.LittleEndian.AppendUint32(r.place.append(dst, refState), r.sum)
	return binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint32(dst, uint32(r.full)), seal)
}

// referenceOf tells whether what Pebble has under a key only refers to the value, and where that is.
func (v *values) referenceOf(key, stored []byte) (r reference, is bool, err error) {
	if len(stored) < 2 || stored[0] != refMark || !mayLieApart(key) {
		return r, false, nil
	}
	le := binary.LittleEndian
	if v.later.on {
		if len(stored) != stateRefLen || stored[1] != refState || le.Uint64(stored[refLen+8:]) != v.later.seal.Load() {
			return r, false, nil
		}
		r.summed, r.sum, r.full = true, le.Uint32(stored[refLen:]), int(le.Uint32(stored[refLen+4:]))
	} else {
		if stored[1] > refVersion {
			return r, true, version.Newer("a value pointer", int(stored[1]), refVersion)
		}
		if len(stored) < refLen {
			return r, true, fault.New(fault.Corrupted, "invalid value pointer of %d bytes", len(stored)).WithReason(ReasonCorrupted)
		}
		r.head, r.full = stored[refLen:], int(le.Uint32(stored[18:]))
	}
	r.place = place{le.Uint64(stored[2:]), int64(le.Uint64(stored[10:])), int(le.Uint32(stored[18:]))}
	return r, true, nil
}

// mayLieApart tells the keys whose values may lie in value files.
func mayLieApart(key []byte) bool { return isLogKey(key) || isColumnFileKey(key) || isBlockKey(key) }

// values are the value files of a store.
type values struct {
	d     *disk
	least int   // bytes of a value that is large
	size  int64 // of a file, about
	ages  ages

	sweeping sync.Mutex // held by a sweep, and by a purge; before mu

	mu     sync.Mutex
	files  map[uint64]*valueFile
	idle   []*valueFile // with room for more, and nobody who writes to them; the last is used next
	last   uint64       // number given
	spares []*valueFile // to be written anew: that is twice as fast as a new file, whose blocks the file system has yet to find
	begun  int          // files, since the last sweep
	enough int          // spares, until the next sweep
	open   int          // files open for reading
	uses   int64        // of them
	turn   uint64       // see sweep.go

	lostPlaces atomic.Bool // see lostPlacesKey

	replaced  atomic.Bool // Batch.Reclaim has been called since the last sweep
	uncounted int         // files whose turn is still due for that; only sweeps use it

	replicas pageCache
	led      pageCache // values that are read here
	price    pagePrice
	later    laterSync

	decrypted decryptedCache
}

// valueFile is one of them. values.mu guards it, but for what it is written with: that is the batch's whose values are pending.
type valueFile struct {
	number  uint64
	end     int64 // behind the last value
	pending int   // values with a place and not yet committed or given up
	full    bool  // takes no more
	damaged bool  // is not reused, because a write to a part of an unreadable page would freeze the store
	bytes   int64 // on the disk
	live    int64 // of them in use, when that was counted last
	first   int64 // all values before are garbage
	reader  *valueReader
	remade  int   // how often sweep has made it smaller
	purged  int64 // the live bytes at the last purge; guarded by values.sweeping

	unsynced, syncing bool // see laterSync

	exists    bool     // in the folder
	w         vfs.File // nil: not made yet, or complete
	allocated int64    // blocks are there up to this offset
	pushed    int64    // the disk was told to write up to this offset
}

// valueReader is a value file that is open for reading.
type valueReader struct {
	vfs.File
	users int
	used  int64
}

// maxValueReaders is how many value files are kept open for reading.
const maxValueReaders = 256

// allocateBytes is how much of a file gets its blocks at once: each fsync would find its own otherwise.
const allocateBytes = 16 << 20

// largeWrite is a value of a batch that goes to a value file.
type largeWrite struct {
	file    *valueFile
	offset  int64
	length  int
	value   []byte // of a log store; in a state store it is written already
	replica bool   // see Batch.SetReplica

	// in a state store: where Pebble's batch has what stands for the value, and what that is
	from, to int
	ref      reference
}

func newValues(d *disk, o *Options) *values {
	return &values{
		d: d, least: o.LargeValueBytes, size: o.valueFileSize(), files: map[uint64]*valueFile{}, ages: ages{open: map[uint64]int{}},
		later:    laterSync{most: behindTables * int64(o.MemTableBytes), pushing: make(chan struct{}, writebacks)},
		replicas: pageCache{limit: cmp.Or(o.replicasCached, replicasCached)}, led: pageCache{limit: cmp.Or(o.ledCached, replicasCached)},
	}
}

func (v *values) name(number uint64) string {
	return v.d.fs.PathJoin(v.d.dir, fmt.Sprintf("%06d%s", number, valuesSuffix))
}

// numberOf is the inverse of name, for base names.
func numberOf(name string) (number uint64, ok bool) {
	digits, ok := strings.CutSuffix(name, valuesSuffix)
	if !ok {
		return 0, false
	}
	number, err := strconv.ParseUint(digits, 10, 64)
	return number, err == nil
}

// reserve gives the next value of a batch its place. Nothing is written yet.
func (v *values) reserve(batch []largeWrite, length int) largeWrite {
	v.mu.Lock()
	defer v.mu.Unlock()
	n := int64(length)
	var f *valueFile
	if len(batch) > 0 {
		f = batch[len(batch)-1].file
	}
	for f == nil || f.end > 0 && f.end+n > v.size {
		if f != nil {
			f.full = true
			v.later.behind.Add(f.pushed - f.end) // the system writes the rest by itself
			v.complete(f)
		}
		f = v.next()
	}
	w := largeWrite{file: f, offset: f.end, length: length}
	f.end += n
	f.bytes, f.live = max(f.bytes, f.end), f.live+n
	f.pending++
	return w
}

// next returns a file that no batch writes to. mu is held.
func (v *values) next() *valueFile {
	if n := len(v.idle); n > 0 {
		f := v.idle[n-1]
		v.idle = v.idle[:n-1]
		return f
	}
	v.last++
	v.begun++
	f := &valueFile{number: v.last}
	v.files[f.number] = f
	return f
}

// settle is called for values that have been committed, or never will be.
func (v *values) settle(writes []largeWrite) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, w := range writes {
		f := w.file
		if f.pending--; f.pending > 0 {
			continue
		}
		if v.complete(f); !f.full && !v.later.on {
			v.idle = append(v.idle, f)
		}
	}
}

// hold keeps a file for one more write that is settled later.
func (v *values) hold(f *valueFile) {
	v.mu.Lock()
	f.pending++
	v.mu.Unlock()
}

// handBack lets others write to the file of a value that has been written. In a state store, where a batch that is open for long holds no file.
func (v *values) handBack(f *valueFile) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if !f.full {
		v.idle = append(v.idle, f)
	}
}

// retire has a file take no more values. mu is held.
func (v *values) retire(f *valueFile) {
	f.full = true
	v.complete(f)
	v.idle = slices.DeleteFunc(v.idle, func(o *valueFile) bool { return o == f })
}

// complete closes a file that nothing more is written to. mu is held.
func (v *values) complete(f *valueFile) {
	if f.full && f.pending == 0 && f.w != nil && !f.unsynced && !f.syncing {
		_ = f.w.Close() // all that counts was synced
		f.w = nil
	}
}

// write puts values on the disk. When it returns nil, a crash doesn't lose them.
func (v *values) write(writes []largeWrite) error {
	var files []*valueFile
	var price pagePrice
	for _, w := range writes {
		if !slices.Contains(files, w.file) {
			files = append(files, w.file)
		}
		if err := v.makeRoom(w.file, w.offset+int64(len(w.value))); err != nil {
			return err
		}
		start := time.Now()
		if err := v.d.do(func() error { _, err := w.file.w.WriteAt(w.value, w.offset); return err }); err != nil {
			return err
		}
		price.note(len(w.value), time.Since(start))
	}
	for _, f := range files {
		start := time.Now()
		if err := v.d.do(f.w.SyncData); err != nil {
			return err
		}
		v.d.noteSync(time.Since(start))
	}
	v.trimCache(writes, price)
	return nil
}

// makeRoom opens the file for writing, and has the file system find blocks for it up to an offset.
func (v *values) makeRoom(f *valueFile, end int64) error {
	if f.w == nil {
		if err := v.create(f); err != nil {
			return err
		}
	}
	for f.allocated < end && v.d.failed() == nil {
		n := min(allocateBytes, v.size)     // which is small where the disk is
		_ = f.w.Preallocate(f.allocated, n) // it only helps
		f.allocated += n
	}
	return nil
}

// create opens the file for writing, and makes it unless it is there. It is in its folder then also after a crash.
func (v *values) create(f *valueFile) error {
	return v.d.do(func() (err error) {
		if err := v.later.began(); err != nil {
			return err
		}
		name := v.name(f.number)
		if f.exists {
			f.w, err = v.d.fs.OpenReadWrite(name, valuesCategory)
			return err
		}
		if spare := v.takeSpare(); spare != nil {
			if v.d.encrypts() {
				f.w, err = v.d.fs.ReuseForWrite(v.name(spare.number), name, valuesCategory)
			} else if err = v.d.fs.Rename(v.name(spare.number), name); err == nil {
				f.w, err = v.d.fs.OpenReadWrite(name, valuesCategory)
			}
			f.allocated = spare.bytes
		} else {
			f.w, err = v.d.fs.Create(name, valuesCategory)
		}
		if err != nil {
			return err
		}
		f.exists = true
		if v.later.on {
			v.later.made.Store(true)
			return nil
		}
		return diskio.SyncDir(v.d.fs, v.d.dir)
	})
}

func (v *values) takeSpare() *valueFile {
	v.mu.Lock()
	defer v.mu.Unlock()
	if len(v.spares) == 0 {
		return nil
	}
	f := v.spares[0]
	v.spares = v.spares[1:]
	return f
}

// load returns the value whose place Pebble has under key, in dst if it fits. What Pebble has of it comes first.
func (v *values) load(dst []byte, ref reference) ([]byte, error) {
	size := ref.size()
	if cap(dst) < size {
		dst = make([]byte, size)
	}
	dst = dst[:size]
	value := dst[copy(dst, ref.head):]
	if ref.packed() {
		b := packBuffers.Get().(*packBuffer)
		defer b.free()
		b.packed = buffer.Resize(b.packed, ref.length)
		value = b.packed
	}
	if err := v.read(value, ref.place); err != nil {
		return nil, err
	}
	whole := !ref.summed || crc32.Checksum(value, castagnoli) == ref.sum
	if whole && ref.packed() {
		whole = arrays.Unpack(dst, value) == nil
	}
	if !whole {
		return nil, fault.New(fault.Corrupted, "the value file %s is damaged between %d and %d", v.name(ref.file), ref.offset, ref.offset+int64(ref.length)).
			WithReason(ReasonCorrupted)
	}
	return dst, nil
}

// read reads what lies at a place.
func (v *values) read(dst []byte, p place) error {
	if v.decrypted.read(dst, p) {
		return nil
	}
	r, err := v.acquire(p.file)
	if err != nil {
		return err
	}
	n, err := r.ReadAt(dst, p.offset)
	v.release(r)
	if n == p.length {
		v.decrypted.offer(p, dst)
		return nil
	}
	if errors.Is(err, syscall.EIO) {
		v.retireDamaged(p.file)
		return diskio.Corrupted("the value file %s is damaged at offset %d: %v", v.name(p.file), p.offset+int64(n), err)
	}
	if err == nil || errors.Is(err, io.EOF) {
		return fault.New(fault.Corrupted, "the value file %s is damaged: it ends before offset %d", v.name(p.file), p.offset+int64(p.length)).WithReason(ReasonCorrupted)
	}
	return err
}

func (v *values) lost(number uint64) error {
	if number == lostFile {
		return diskio.Corrupted("the value was in a damaged file that has since been removed")
	}
	return fault.New(fault.Corrupted, "the store is damaged: the value file %s is missing", v.name(number)).WithReason(ReasonCorrupted)
}

// acquire opens a file for reading; release follows.
func (v *values) acquire(number uint64) (*valueReader, error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	f := v.files[number]
	if f == nil {
		return nil, v.lost(number)
	}
	for f.reader == nil {
		remade := f.remade
		v.mu.Unlock()
		file, err := v.d.fs.Open(v.name(number))
		v.mu.Lock()
		if oserror.IsNotExist(err) {
			return nil, v.lost(number)
		}
		if err != nil {
			return nil, err
		}
		if f.reader != nil || f.remade != remade {
			_ = file.Close()
			continue
		}
		f.reader = &valueReader{File: file, users: 1}
		v.open++
		v.evict(f)
	}
	f.reader.users++
	v.uses++
	f.reader.used = v.uses
	return f.reader, nil
}

func (v *values) release(r *valueReader) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if r.users--; r.users == 0 {
		_ = r.Close()
	}
}

// forget closes a file for reading once those that read are done. mu is held.
func (v *values) forget(f *valueFile) {
	if r := f.reader; r != nil {
		f.reader = nil
		v.open--
		if r.users--; r.users == 0 {
			_ = r.Close()
		}
	}
}

// evict closes the file that was read longest ago, if too many are open. mu is held.
func (v *values) evict(keep *valueFile) {
	if v.open <= min(maxValueReaders, network.Reserve()/12) {
		return
	}
	var oldest *valueFile
	for _, f := range v.files {
		if f != keep && f.reader != nil && (oldest == nil || f.reader.used < oldest.reader.used) {
			oldest = f
		}
	}
	v.forget(oldest)
}

// any tells whether there are files.
func (v *values) any() bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return len(v.files) > 0
}

// usage returns the bytes of all files, and how many of them are in use.
func (v *values) usage() (bytes, live int64) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, f := range v.files {
		bytes += f.bytes
		live += f.live
	}
	for _, f := range v.spares {
		bytes += f.bytes
	}
	return bytes, live
}

func (v *values) close() {
	v.later.pushes.Wait()
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, f := range v.files {
		v.forget(f)
		if f.w != nil {
			_ = f.w.Close()
			f.w = nil
		}
	}
}

// ages tell when nobody can need any more what no key refers to: a reader sees the store as it was when it began, in which
// age it notes.
type ages struct {
	mu   sync.Mutex
	now  uint64
	open map[uint64]int // readers that began in an age
}

// enter notes a reader that begins; it must not have looked at anything yet.
func (a *ages) enter() uint64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.open[a.now]++
	return a.now
}

// join notes a reader that sees what one sees that began in an age and is still there.
func (a *ages) join(age uint64) {
	a.mu.Lock()
	a.open[age]++
	a.mu.Unlock()
}

func (a *ages) leave(age uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.open[age]--; a.open[age] == 0 {
		delete(a.open, age)
	}
}

// end begins a new age and returns the one before.
func (a *ages) end() uint64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.now++
	return a.now - 1
}

// over tells whether all readers are gone that began in an age or before.
func (a *ages) over(age uint64) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	for began := range a.open {
		if began <= age {
			return false
		}
	}
	return true
}
