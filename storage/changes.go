package storage

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/millrace/millrace/internal/fault"
)

// Changes carry the writes of one batch from a state store to another:
//
//	version:1  { op:1 key length:uvarint key [value length:uvarint value] }*  CRC-32C of all before:4 little-endian
//
// The ops and their encoding are those of Pebble's batches: 0 delete, 1 set, 15 delete the range from key to value.
const changesVersion = 1

// batchHeader is what Pebble puts before the ops of a batch, in bytes.
const batchHeader = 12

// Changes returns the batch's writes in memory of their own, with the values that lie in value files. Call it before Commit. It returns nil where that
// will fail.
func (b *Batch) Changes() []byte {
	if b.err != nil {
		return nil
	}
	repr := b.b.Repr()
	size := 0
	for i := range b.large {
		size += b.large[i].ref.full
	}
	if b.run != nil {
		size += b.run.size()
	}
	out := make([]byte, 0, 1+len(repr)-batchHeader+size+chunkFooter)
	out = append(out, changesVersion)
	from := batchHeader
	for i := range b.large {
		w := &b.large[i]
		out = append(out, repr[from:w.from]...)
		if out = b.appendLarge(out, repr[w.from:w.to], w); b.err != nil {
			return nil
		}
		from = w.to
	}
	out = append(out, repr[from:]...)
	if b.run != nil {
		out = b.run.appendChanges(out)
	}
	return binary.LittleEndian.AppendUint32(out, crc32.Checksum(out, castagnoli))
}

// appendLarge appends the op that stands for those by which a batch refers to a value.
func (b *Batch) appendLarge(dst, ops []byte, w *largeWrite) []byte {
	key, _, _ := cutBytes(ops[1:])
	dst = binary.AppendUvarint(append(dst, byte(pebble.InternalKeyKindSet)), uint64(len(key)))
	dst = binary.AppendUvarint(append(dst, key...), uint64(w.ref.full))
	at := len(dst)
	dst = slices.Grow(dst, w.ref.full)[:at+w.ref.full]
	if _, err := b.s.values.load(dst[at:], w.ref); err != nil {
		b.err = b.s.readError(err)
	}
	return dst
}

// AddChanges adds the writes of changes to the batch, leaving out what lies outside [lo, hi); nil is open. bounds is the
// range that the changes must keep to.
//
// Errors: Corrupted for changes that were damaged on the way, or reach outside bounds; Unsupported for those of a newer
// version. The batch is then of no use.
func (b *Batch) AddChanges(changes, lo, hi []byte, bounds [2][]byte) error {
	ops, err := checkChanges(changes)
	if err != nil {
		return err
	}
	for len(ops) > 0 {
		kind := pebble.InternalKeyKind(ops[0])
		var key, value []byte
		ok := true
		key, ops, ok = cutBytes(ops[1:])
		if ok && kind != pebble.InternalKeyKindDelete {
			value, ops, ok = cutBytes(ops)
		}
		switch {
		case !ok:
			return badChanges("a length field exceeds the data")
		case bytes.Compare(key, bounds[0]) < 0 || bytes.Compare(key, bounds[1]) >= 0:
			return badChanges("key %x is out of range", key)
		}
		switch kind {
		case pebble.InternalKeyKindSet:
			if within(key, lo, hi) {
				b.Set(key, value)
			}
		case pebble.InternalKeyKindDelete:
			if within(key, lo, hi) {
				b.Delete(key)
			}
		case pebble.InternalKeyKindRangeDelete:
			if bytes.Compare(value, bounds[1]) > 0 {
				return badChanges("the key range ending at %x is out of range", value)
			}
			from, to := key, value
			if bytes.Compare(from, lo) < 0 {
				from = lo
			}
			if hi != nil && bytes.Compare(to, hi) > 0 {
				to = hi
			}
			if bytes.Compare(from, to) < 0 {
				b.DeleteRange(from, to)
			}
		default:
			return badChanges("unknown operation %d", kind)
		}
	}
	return b.err
}

func within(key, lo, hi []byte) bool {
	return bytes.Compare(key, lo) >= 0 && (hi == nil || bytes.Compare(key, hi) < 0)
}

func checkChanges(changes []byte) (ops []byte, err error) {
	if len(changes) < 1+chunkFooter {
		return nil, badChanges("only %d bytes are present", len(changes))
	}
	if v := changes[0]; v != changesVersion {
		return nil, fault.New(fault.Unsupported, "storage: change set version %d is not supported; this Millrace supports version %d", v, changesVersion)
	}
	body, footer := changes[:len(changes)-chunkFooter], changes[len(changes)-chunkFooter:]
	if crc32.Checksum(body, castagnoli) != binary.LittleEndian.Uint32(footer) {
		return nil, badChanges("checksum mismatch")
	}
	return body[1:], nil
}

func badChanges(format string, args ...any) error {
	return fault.New(fault.Corrupted, "storage: a change set is corrupt: "+format, args...)
}
