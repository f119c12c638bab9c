package storage

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/millrace/millrace/internal/arrays"
)

// rowBlockKey is of a block of a view's rows.
func rowBlockKey(i int) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(StateKey(1, 1, SpaceRows, nil), uint64(i)), 0)
}

// rowBlock is one that is compressed to about half, or can't be.
func rowBlock(i, size int) []byte {
	b, rng := make([]byte, size), rand.New(rand.NewPCG(uint64(i), 1))
	for k := range b {
		if i%2 == 0 || k < size/2 {
			b[k] = byte(rng.Uint32())
		}
	}
	return b
}

func placeRows(t testing.TB, s *Store, from, to, size int) {
	t.Helper()
	b := s.NewBatch()
	defer b.Close()
	for i := from; i < to; i++ {
		p := s.Place(rowBlockKey(i), size, func(dst []byte) { copy(dst, rowBlock(i, size)) })
		if p == nil || p.Size() != size {
			t.Fatalf("block %d isn't placed: %v", i, p)
		}
		if v, err := p.Value(); err != nil || !bytes.Equal(v, rowBlock(i, size)) {
			t.Fatalf("block %d before it is committed: %.20x, %v", i, v, err)
		}
		b.SetPlaced(rowBlockKey(i), p)
		defer p.Drop()
	}
	if err := s.Commit(b, false); err != nil {
		t.Fatal(err)
	}
}

func wantRows(t testing.TB, r Reader, from, to, size int) {
	t.Helper()
	it, err := r.Iter(StatePartitionRange(1, 1))
	if err != nil {
		t.Fatal(err)
	}
	defer mustClose(t, it)
	n := from
	for ok := it.First(); ok; ok = it.Next() {
		if !bytes.Equal(it.Key(), rowBlockKey(n)) || it.ValueLen() != size || !bytes.Equal(it.Value(), rowBlock(n, size)) {
			t.Fatalf("block %d: %x has %d bytes, %.20x, %v", n, it.Key(), it.ValueLen(), it.Value(), it.Error())
		}
		n++
	}
	if err := it.Error(); err != nil || n != to {
		t.Fatalf("blocks end at %d, not at %d: %v", n, to, err)
	}
}

// TestPlacedRows: blocks of rows that were written before their batch are found with it, also after a restart, and their space comes back with them, or when the
// batch never comes.
func TestPlacedRows(t *testing.T) {
	fs := vfs.NewMem()
	const size = 5 << 10
	s := openState(t, fs, func(o *Options) { o.LargeValueBytes = 1 << 30 }) // as when there were no value files
	for i := range 10 {
		set(t, s, false, string(rowBlockKey(i)), string(rowBlock(i, size)))
	}
	mustClose(t, s)
	s = openState(t, fs, nil)
	placeRows(t, s, 10, 40, size)
	wantRows(t, s, 0, 40, size)
	if bytes, _ := s.values.usage(); bytes == 0 || bytes > 30*size*4/5 {
		t.Errorf("blocks of which half can be compressed to half take %d of %d bytes", bytes, 30*size)
	}
	if p := s.Place(rowBlockKey(50), 100, nil); p != nil {
		t.Error("a small block lies apart")
	}
	for i := range 10 {
		s.Place(rowBlockKey(100+i), size, func(dst []byte) { copy(dst, rowBlock(1, size)) }).Drop()
	}
	mustClose(t, s)
	s = openState(t, fs, nil)
	defer mustClose(t, s)
	placeRows(t, s, 40, 60, size)
	wantRows(t, s, 0, 60, size)
	b := s.NewBatch()
	defer b.Close()
	b.DeleteRange(StatePartitionRange(1, 1))
	if err := s.Commit(b, false); err != nil {
		t.Fatal(err)
	}
	waitFor(t, func() bool { return len(valueFiles(t, fs)) == 0 })
}

// TestRowArrays: where a store is told what a block consists of it takes less room, and whoever reads it needn't be told.
func TestRowArrays(t *testing.T) {
	fs := vfs.NewMem()
	const size = 8 << 10
	var block []byte
	rng := rand.New(rand.NewPCG(1, 1))
	for range size / 8 {
		block = binary.LittleEndian.AppendUint64(block, uint64(1e15+rng.IntN(1000))) // 10 bits of 64
	}
	s := openState(t, fs, func(o *Options) {
		o.Arrays = func(block []byte) []arrays.Array { return []arrays.Array{{Kind: arrays.Words, Size: len(block)}} }
	})
	set(t, s, false, string(rowBlockKey(1)), string(block))
	if used, _ := s.values.usage(); used == 0 || used > size/5 {
		t.Errorf("numbers of 10 bits take %d of %d bytes", used, size)
	}
	mustClose(t, s)
	s = openState(t, fs, nil)
	defer mustClose(t, s)
	if got, err := s.Load(nil, rowBlockKey(1)); err != nil || !bytes.Equal(got, block) {
		t.Errorf("%.20x, %v", got, err)
	}
}

// TestRowsLikeReferences: rows may be any bytes, also those that stand for a value that lies elsewhere, as far as anybody but the store can make them.
func TestRowsLikeReferences(t *testing.T) {
	s := openState(t, vfs.NewMem(), nil)
	defer mustClose(t, s)
	const size = 5 << 10
	placeRows(t, s, 0, 1, size)
	r := reference{place: place{1, 0, 100}, full: size, summed: true}
	rows := [][]byte{
		{refMark}, {refMark, refState}, {refMark, 99}, bytes.Repeat([]byte{refMark}, stateRefLen),
		r.appendTo(nil, 0), r.appendTo(nil, s.values.later.seal.Load()+1), r.appendTo(nil, s.values.later.seal.Load())[:refLen],
		append([]byte{refMark}, rowBlock(0, size)...),
	}
	for i, row := range rows {
		set(t, s, false, string(rowBlockKey(1+i)), string(row))
	}
	it, err := s.Iter(rowBlockKey(1), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer mustClose(t, it)
	ok := it.First()
	for i, row := range rows {
		if !ok || it.ValueLen() != len(row) || !bytes.Equal(it.Value(), row) {
			t.Errorf("row %d is %.50x, not %.50x: %v", i, it.Value(), row, it.Error())
		}
		ok = it.Next()
	}
}
