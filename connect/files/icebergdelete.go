package files

import (
	"context"
	"encoding/binary"
	"io"
	"math/bits"
	"slices"

	"github.com/parquet-go/parquet-go"

	"github.com/millrace/millrace/record"
)

// Iceberg's field IDs for the columns of position delete files.
const (
	deletedPathID = 2147483546
	deletedPosID  = 2147483545
)

// A new delete file absorbs an older one of the same data file that has at most absorbRows rows, or absorbFactor times as many as the new one. A data
// file thus has few delete files, and a small commit does not rewrite a large one.
const (
	absorbRows   = 4096
	absorbFactor = 8
)

func positionShapes() []*shape {
	return []*shape{
		{field: record.Field{Name: "file_path", Type: record.Text}, kind: kindText, id: deletedPathID},
		{field: record.Field{Name: "pos", Type: record.BigInt}, kind: kindLong, id: deletedPosID, leaf: 1},
	}
}

// bitmap is a set of positions.
type bitmap []uint64

func newBitmap(size int64) bitmap { return make(bitmap, (size+63)/64) }

func (b bitmap) set(i int64) { b[i>>6] |= 1 << (i & 63) }

func (b bitmap) has(i int64) bool { return b[i>>6]&(1<<(i&63)) != 0 }

func (b bitmap) count() (n int64) {
	for _, word := range b {
		n += int64(bits.OnesCount64(word))
	}
	return n
}

// mostKeys is the size at which a keySet is committed, because it is held in memory.
const mostKeys = 1 << 19

// filterBits is the size of a keySet's filter, which rejects most of a table's keys without a lookup in the map.
const filterBits = 1 << 22

// keySet maps the keys whose rows are to be deleted to a number that its user chooses.
type keySet struct {
	key     []*shape
	numbers map[digest]int64
	filter  bitmap
	first   valueRange // of the key's first column
}

func filterBit(d *digest) int64 { return int64(binary.LittleEndian.Uint32(d[:]) % filterBits) }

// put returns the number that the key had before.
func (k *keySet) put(values parquet.Row, number int64) (before int64, existed bool) {
	if k.numbers == nil {
		k.numbers, k.filter, k.first.kind = map[digest]int64{}, newBitmap(filterBits), k.key[0].kind
	}
	d := digestOfKey(k.key, values)
	before, existed = k.numbers[d]
	k.numbers[d] = number
	k.filter.set(filterBit(&d))
	k.first.add(values[0])
	return before, existed
}

func (t *icebergTable) cacheKeys(ctx context.Context, f *liveFile, data io.ReaderAt) error {
	return t.cache.store(f.path, func(add func([16]byte) error) error {
		return readRows(ctx, f, data, scalarColumns(t.key), func(_ int64, row parquet.Row) error { return add(digestOfKey(t.key, row)) })
	})
}

// cachePositions reads a position delete file and completes its targets. Each cached item has the number of the target and the position.
func (t *icebergTable) cachePositions(ctx context.Context, f *liveFile) error {
	return t.download(ctx, f, func(data io.ReaderAt) error {
		return t.cache.store(f.path, func(add func([16]byte) error) error {
			target := -1
			return readRows(ctx, f, data, scalarColumns(positionShapes()), func(_ int64, row parquet.Row) error {
				if url := row[0].ByteArray(); target < 0 || f.targets[target] != string(url) {
					if target = slices.Index(f.targets, string(url)); target < 0 {
						target, f.targets = len(f.targets), append(f.targets, string(url))
					}
				}
				var item [16]byte
				binary.LittleEndian.PutUint64(item[:], uint64(target))
				binary.LittleEndian.PutUint64(item[8:], uint64(integerOf(row[1])))
				return add(item)
			})
		})
	})
}

// markDeleted sets the positions that delete files remove from the data file f.
func (t *icebergTable) markDeleted(ctx context.Context, positions bitmap, f *liveFile, deletes ...*liveFile) error {
	for _, d := range deletes {
		if d.sequence < f.sequence { // the data file was removed and added again
			continue
		}
		if !t.cache.has(d.path) {
			if err := t.cachePositions(ctx, d); err != nil {
				return err
			}
		}
		target := uint64(slices.Index(d.targets, f.path))
		err := t.cache.each(ctx, d.path, func(_ int64, item *[16]byte) {
			if at := binary.LittleEndian.Uint64(item[8:]); binary.LittleEndian.Uint64(item[:]) == target && at < uint64(f.records) {
				positions.set(int64(at))
			}
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// deleteKeys adds the deletion of all rows with the given keys to ch. applies can exempt a file from a key, by the key's number.
func (t *icebergTable) deleteKeys(ctx context.Context, c *contents, keys *keySet, applies func(f *liveFile, number int64) bool, ch *fileChanges) error {
	for _, f := range c.data {
		if len(keys.numbers) == 0 || keys.first.excludes(f.lower, f.upper) {
			continue
		}
		if !t.cache.has(f.path) {
			if err := t.download(ctx, f, func(data io.ReaderAt) error { return t.cacheKeys(ctx, f, data) }); err != nil {
				return err
			}
		}
		found := newBitmap(f.records)
		err := t.cache.each(ctx, f.path, func(position int64, item *[16]byte) {
			if d := (*digest)(item); keys.filter.has(filterBit(d)) {
				if number, ok := keys.numbers[*d]; ok && applies(f, number) {
					found.set(position)
				}
			}
		})
		if err == nil && found.count() > 0 {
			err = t.deletePositions(ctx, f, c.deletes[f.path], found, ch)
		}
		if err != nil {
			return err
		}
	}
	ch.removeDangling(c)
	return nil
}

// deletePositions adds a delete file for f to ch, or removes f if none of its rows remains.
func (t *icebergTable) deletePositions(ctx context.Context, f *liveFile, older []*liveFile, positions bitmap, ch *fileChanges) error {
	deleted := newBitmap(f.records)
	if err := t.markDeleted(ctx, deleted, f, older...); err != nil {
		return err
	}
	for i := range positions {
		positions[i] &^= deleted[i]
	}
	if n := positions.count(); n+deleted.count() == f.records {
		ch.remove(f)
		return nil
	} else if n == 0 {
		return nil
	}
	for _, d := range slices.Backward(older) {
		if len(d.targets) == 1 && d.records <= max(absorbRows, absorbFactor*positions.count()) {
			if err := t.markDeleted(ctx, positions, f, d); err != nil {
				return err
			}
			ch.remove(d)
		}
	}
	w := &tableWriter{table: t, content: contentPositionDeletes, shapes: positionShapes(), tuple: f.tuple, tick: t.tick}
	defer w.close()
	row := parquet.Row{parquet.ByteArrayValue([]byte(f.path)).Level(0, 0, 0), {}}
	for i, word := range positions {
		for ; word != 0; word &= word - 1 {
			row[1] = parquet.Int64Value(int64(64*i+bits.TrailingZeros64(word))).Level(0, 0, 1)
			if err := w.write(ctx, row); err != nil {
				return err
			}
		}
	}
	err := w.flush(ctx)
	ch.added = append(ch.added, w.files...)
	return err
}
