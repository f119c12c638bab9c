package multijoin

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/millrace/millrace/dataflow/opstate"
)

// item is an encoded row or an address, with a weight. It is stored as twice its length (uvarint), plus 1 if the weight follows (varint), and its bytes.
type item struct {
	data   []byte
	weight int64
}

// itemBytes is the memory of an item without its data.
const itemBytes = 32

func errUndecodable() error {
	return opstate.Corrupted("an entry of a multi-way join cannot be decoded")
}

func appendItem(dst []byte, it item) []byte {
	if it.weight == 1 {
		dst = binary.AppendUvarint(dst, uint64(len(it.data))<<1)
	} else {
		dst = binary.AppendVarint(binary.AppendUvarint(dst, uint64(len(it.data))<<1|1), it.weight)
	}
	return append(dst, it.data...)
}

// parseItems appends the items of src, which refer to its memory.
func parseItems(dst []item, src []byte) ([]item, error) {
	for len(src) > 0 {
		header, rest, ok := opstate.ReadUint(src)
		weight := int64(1)
		if ok && header&1 != 0 {
			weight, rest, ok = opstate.ReadInt(rest)
		}
		if !ok || header>>1 > uint64(len(rest)) {
			return dst, errUndecodable()
		}
		dst, src = append(dst, item{rest[:header>>1], weight}), rest[header>>1:]
	}
	return dst, nil
}

// consolidate sorts items, adds up the weights of equal ones, and removes those that cancel out.
func consolidate(items []item) []item {
	slices.SortFunc(items, func(a, b item) int { return bytes.Compare(a.data, b.data) })
	out := items[:0]
	for _, it := range items {
		if n := len(out); n > 0 && bytes.Equal(out[n-1].data, it.data) {
			out[n-1].weight += it.weight
		} else {
			out = append(out, it)
		}
	}
	return slices.DeleteFunc(out, func(it item) bool { return it.weight == 0 })
}
