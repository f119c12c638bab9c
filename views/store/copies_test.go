package store

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/testsize"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/columnar"
	"github.com/millrace/millrace/storage"
)

var copySchema = record.Schema{{Name: "value", Type: record.BigInt}, {Name: "group", Type: record.Text}, {Name: "id", Type: record.BigInt}}

func copyCodec() *Codec {
	c := &Codec{layout: keyed, schema: copySchema, changes: copySchema, all: []int{0, 1, 2}, key: []int{1, 2}, named: []int{1, 2}}
	c.split()
	return c
}

// appendModelRow appends the row of an ID. Keys sort as the IDs do, and some values are NULL.
func appendModelRow(d *record.Delta, id, value, weight int64) {
	if value%7 == 0 {
		d.Cols[0].AppendNull()
	} else {
		d.Cols[0].AppendInt(value)
	}
	d.Cols[1].AppendString(fmt.Sprintf("%04d", id/50))
	d.Cols[2].AppendInt(id)
	d.N, d.Weights = d.N+1, append(d.Weights, weight)
}

func appendLines(lines []string, d *record.Delta, lo, hi int) []string {
	for i := lo; i < hi; i++ {
		lines = append(lines, string(record.AppendRow(nil, d, []int{0, 1, 2}, i)))
	}
	return lines
}

// testSource is a running partition.
type testSource struct {
	w       *copyWorld
	p       *Partition
	stopped bool
}

func (s *testSource) WithRows(_ context.Context, stored bool, fn func(*Partition, ids.Tick) error) error {
	if s.stopped {
		return ErrStopped
	}
	if stored && s.p.RowsDirty() {
		s.w.flush()
	}
	return fn(s.p, s.w.tick)
}

// copyWorld is a partition with a column copy, and a model of its rows at each tick.
type copyWorld struct {
	t       *testing.T
	rng     *rand.Rand
	state   *storage.Store
	copies  *Copies
	source  *testSource
	saved   internalv1.TargetProgress
	tick    ids.Tick
	model   []map[int64]int64 // by tick
	retain  ids.Tick
	now     time.Time
	memory  int64 // accounted
	free    uint64
	byRow   int // rows that the last scan has not read from files
	byFile  int
	through int // scans that have merged files with rows
}

const copyIDs = 1200

func newCopyWorld(t *testing.T, seed uint64) *copyWorld {
	w := &copyWorld{t: t, rng: rand.New(rand.NewPCG(seed, 5)), state: memStore(t), model: []map[int64]int64{{}}, retain: 1000, now: time.Now(), free: 1 << 40}
	w.restart(true)
	t.Cleanup(func() { w.source.p.Discard() })
	w.change(copyIDs, 0, copyIDs, 0)
	return w
}

func (w *copyWorld) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

// restart loses all that is in memory. Without load, the partition changes as a follower's does, unnoticed by the copy.
func (w *copyWorld) restart(load bool) {
	if w.source != nil {
		w.source.stopped = true
		w.source.p.Discard()
	}
	p := New(Options{
		Store: w.state, Partition: 1, Last: true, Codec: copyCodec(), ReadBytes: 1 << 10, RestBytes: 1 << 12, UndoBytes: 1 << 30,
		Prefix: func(space byte) []byte { return storage.StateKey(1, 1, space, nil) },
	})
	p.SetLimit(1 << 20)
	_, err := p.Restore(&w.saved, 0)
	w.must(err)
	w.tick, w.source, w.memory = ids.Tick(w.saved.Done), &testSource{w: w, p: p}, 0
	w.model = w.model[:w.tick+1]
	w.copies = &Copies{Store: w.state, MaxMemory: 1 << 20, MaxBuilders: 2, Account: func(bytes int64) { w.memory += bytes }}
	if load {
		w.copies.Load(w.source, p, w.tick)
	}
}

func (w *copyWorld) flush() {
	p, b := w.source.p, w.state.NewBatch()
	defer b.Close()
	p.Write(b)
	p.Trim(b, w.tick, w.retain, 1<<30, w.tick)
	p.Describe(&w.saved)
	w.saved.Done = uint64(w.tick)
	w.must(w.state.Commit(b, false))
	p.Written(false)
}

// change makes a tick that changes up to n rows in a range of IDs, and deletes some percent of them.
func (w *copyWorld) change(n, from, to, deleted int) {
	rows, d := maps.Clone(w.model[w.tick]), record.NewDelta(copySchema, 0)
	for _, offset := range w.rng.Perm(to - from)[:min(n, to-from)] {
		id := int64(from + offset)
		if old, ok := rows[id]; ok {
			appendModelRow(d, id, old, -1)
		}
		if delete(rows, id); w.rng.IntN(100) >= deleted {
			rows[id] = w.rng.Int64N(1 << 20)
			appendModelRow(d, id, rows[id], 1)
		}
	}
	if d.N > 0 {
		w.tick, w.model = w.tick+1, append(w.model, rows)
		w.must(errors.Join(w.source.p.Apply(w.tick, d, w.rng.IntN(2) == 0), w.source.p.Release()))
	}
}

func (w *copyWorld) maintain(after time.Duration) {
	w.now = w.now.Add(after)
	w.must(w.copies.Maintain(w.t.Context(), w.now, func() uint64 { return w.free }))
}

// testReader collects the rows of a scan.
type testReader struct {
	file          *record.Delta
	lines         []string
	byRow, byFile int
	step          func() error
}

func (r *testReader) Load(file io.ReaderAt, size int64, metadata []byte) error {
	var reader columnar.Reader
	if err := reader.Open(file, size); err != nil {
		return err
	}
	if !bytes.Equal(reader.Metadata, metadata) {
		return errWrongFile
	}
	r.file = record.NewDelta(copySchema, 0)
	for c := range copySchema {
		var v columnar.Vector
		if err := reader.Read(reader.Column(CopyColumn(c)), nil, &v); err != nil {
			return err
		}
		for i := range reader.Rows {
			r.file.Cols[c].AppendFrom(&v.Values, v.Index(int32(i)))
		}
	}
	return nil
}

func (r *testReader) Emit(lo, hi int) error {
	r.lines, r.byFile = appendLines(r.lines, r.file, lo, hi), r.byFile+hi-lo
	return r.step()
}

func (r *testReader) Push(d *record.Delta) error {
	r.lines, r.byRow = appendLines(r.lines, d, 0, d.N), r.byRow+d.N
	return r.step()
}

var errEnoughRows = errors.New("enough rows")

// scan compares a scan with the model. It calls step between its pieces.
func (w *copyWorld) scan(tick ids.Tick, step func() error) {
	w.t.Helper()
	d := record.NewDelta(copySchema, 0)
	for _, id := range slices.Sorted(maps.Keys(w.model[tick])) {
		appendModelRow(d, id, w.model[tick][id], 1)
	}
	want, r := appendLines(nil, d, 0, d.N), &testReader{step: step}
	done, err := w.copies.Scan(w.t.Context(), w.source, CopyScan{Tick: tick, Reader: r, FileRows: 32, FileBytes: 1 << 20, MinRows: 8, Free: func() uint64 { return w.free }})
	if errors.Is(err, errEnoughRows) || !done {
		want, err = want[:min(len(want), len(r.lines))], nil
	}
	if w.must(err); !slices.Equal(r.lines, want) {
		w.t.Fatalf("the scan at tick %d of %d returns %d rows that differ from the model's %d", tick, w.tick, len(r.lines), len(want))
	}
	if w.byRow, w.byFile = r.byRow, r.byFile; r.byRow > 0 && r.byFile > 0 {
		w.through++
	}
}

func (w *copyWorld) scanNow() {
	w.t.Helper()
	w.scan(w.tick, func() error { return nil })
}

// stored returns the keys of the copy.
func (w *copyWorld) stored() (keys [][]byte) {
	it, err := w.state.Iter(storage.CopyRange(1, 1))
	w.must(err)
	for ok := it.First(); ok; ok = it.Next() {
		keys = append(keys, slices.Clone(it.Key()))
	}
	w.must(it.Close())
	return keys
}

// damage deletes a value of the copy, flips a bit of it, or replaces it by another one.
func (w *copyWorld) damage() {
	keys := w.stored()
	if len(keys) == 0 {
		return
	}
	key, b := keys[w.rng.IntN(len(keys))], w.state.NewBatch()
	defer b.Close()
	value, err := w.state.Load(nil, [][]byte{key, keys[w.rng.IntN(len(keys))]}[w.rng.IntN(2)])
	if w.must(err); w.rng.IntN(2) == 0 {
		value[w.rng.IntN(len(value))] ^= 1 << w.rng.IntN(8)
	}
	if b.Set(key, value); w.rng.IntN(4) == 0 {
		b.Delete(key)
	}
	w.must(w.state.Commit(b, false))
}

// act does something at random. Within a scan, it does not restart.
func (w *copyWorld) act(depth int) {
	from := w.rng.IntN(copyIDs)
	switch n := w.rng.IntN(100); {
	case n < 35:
		w.change(1+w.rng.IntN(6), 0, copyIDs+100, 30)
	case n < 40:
		w.change(100, from, from+1+w.rng.IntN(100), w.rng.IntN(2)*100)
	case n < 47:
		w.flush()
	case n < 55:
		w.maintain(time.Duration(w.rng.IntN(15)) * time.Second)
	case n < 57:
		w.damage()
	case n < 58:
		w.must(w.copies.DropAll())
	case n < 60:
		w.copies.MaxMemory, w.retain = []int64{7 << 10, 1 << 20}[w.rng.IntN(2)], []ids.Tick{1, 10, 1000}[w.rng.IntN(3)]
	case n < 64 && depth == 0:
		w.restart(true)
	case n < 66 && depth == 0:
		w.restart(false)
		w.change(5, 0, copyIDs, 30)
		w.flush()
		w.restart(true)
	case depth < 2:
		w.flush()
		back := ids.Tick(w.rng.IntN(2) * w.rng.IntN(min(int(w.tick-w.source.p.Floor()), 20)+1))
		w.scan(w.tick-back, func() error {
			switch n := w.rng.IntN(400); {
			case n == 0:
				return errEnoughRows
			case n < 6:
				w.act(depth + 1)
			}
			return nil
		})
	}
}

// TestCopiesMatchRows compares scans at any retained tick with a model, while the rows change, also during scans, and while copies are built,
// damaged, dropped and loaded again.
func TestCopiesMatchRows(t *testing.T) {
	for seed := range testsize.Pick[uint64](4, 100) {
		t.Run(fmt.Sprint("seed", seed), func(t *testing.T) {
			w := newCopyWorld(t, seed)
			for range 300 {
				w.act(0)
			}
			if w.through < 20 {
				t.Errorf("only %d scans merged files with rows", w.through)
			}
			if w.must(w.copies.DropAll()); w.memory != 0 || w.copies.disk.Load() != 0 || len(w.stored()) > 0 {
				t.Errorf("%d bytes of memory, %d of files and %d keys are left", w.memory, w.copies.disk.Load(), len(w.stored()))
			}
		})
	}
}

func TestCopyLifetime(t *testing.T) {
	w := newCopyWorld(t, 1)
	expect := func(when string, byRow int) {
		t.Helper()
		if w.scanNow(); w.byRow != byRow || w.byFile != copyIDs-byRow {
			t.Fatalf("%s: %d rows were read by row and %d from files; want %d by row", when, w.byRow, w.byFile, byRow)
		}
	}
	expect("at first", copyIDs)
	expect("after the first scan", 0)
	files := len(w.stored())
	w.change(2, 0, 10, 0)
	expect("after a change", 2)
	w.restart(true)
	expect("after a restart", 2)
	for range 5 {
		w.scanNow()
	}
	expect("after a refresh", 0)
	if len(w.stored()) != files {
		t.Errorf("the copy has %d keys after a refresh, and had %d", len(w.stored()), files)
	}

	// The manifest outlasts the output deltas.
	w.retain = 1
	for id := range 5 {
		w.change(1, 100*id, 100*id+1, 0)
		w.maintain(checkpointEvery)
	}
	w.restart(true)
	expect("after checkpoints", 5)
	w.restart(false)
	for range 5 {
		w.change(1, 0, copyIDs, 0)
		w.flush()
	}
	w.restart(true)
	expect("after changes that are not retained", copyIDs)

	w.free = 0
	w.maintain(0)
	if expect("on a full disk", copyIDs); len(w.stored()) > 0 {
		t.Error("a full disk has a copy")
	}
	w.free = 1 << 40
	w.scanNow()
	w.source.stopped = true
	if w.maintain(0); w.memory != 0 || len(w.stored()) == 0 {
		t.Errorf("a stopped partition has %d bytes of memory and %d keys", w.memory, len(w.stored()))
	}
	if w.maintain(2 * sweepEvery); len(w.stored()) > 0 {
		t.Error("the copy of a stopped partition is never deleted")
	}
	w.restart(true)
	w.scanNow()
	if w.maintain(2 * copyIdle); len(w.stored()) > 0 {
		t.Error("an idle copy is never deleted")
	}
}

// TestDroppedCopyStaysDropped checks that a scan that began before an erasure stores none of its rows after it.
func TestDroppedCopyStaysDropped(t *testing.T) {
	w, steps := newCopyWorld(t, 1), 0
	w.scan(w.tick, func() error {
		if steps++; steps == 3 {
			return w.copies.DropAll()
		}
		return nil
	})
	if w.maintain(checkpointEvery); len(w.stored()) > 0 {
		t.Errorf("%d keys were stored", len(w.stored()))
	}
}

func FuzzCopyManifest(f *testing.F) {
	codec := copyCodec()
	valid := appendManifest(nil, codec, position{7, 3}, []copyPart{{file: &copyFile{id: 9, rows: 3, bytes: 80}, changes: []*keyChange{{key: "a"}, {key: "b"}}}, {start: "c"}})
	f.Add(valid[:len(valid)-crc32.Size])
	f.Fuzz(func(t *testing.T, body []byte) {
		at, parts, ok := parseManifest(binary.LittleEndian.AppendUint32(slices.Clone(body), crc32.ChecksumIEEE(body)), codec)
		if !ok {
			return
		}
		encoded := appendManifest(nil, codec, at, parts)
		if at, parts, ok = parseManifest(encoded, codec); !ok || !bytes.Equal(appendManifest(nil, codec, at, parts), encoded) {
			t.Fatalf("%x does not survive encoding", body)
		}
	})
}
