package multijoin

import (
	"bytes"
	"encoding/binary"
	"slices"
	"sync"

	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/internal/buffer"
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
		it, rest, ok := cutItem(src)
		if !ok {
			return dst, errUndecodable()
		}
		dst, src = append(dst, it), rest
	}
	return dst, nil
}

// cutItem returns the first item of src, which must not be empty.
func cutItem(src []byte) (it item, rest []byte, ok bool) {
	if end := 1 + int(src[0]>>1); src[0]&0x81 == 0 && end <= len(src) { // a short item with the weight 1
		return item{src[1:end], 1}, src[end:], true
	}
	header, rest, ok := opstate.ReadUint(src)
	if it.weight = 1; ok && header&1 != 0 {
		it.weight, rest, ok = opstate.ReadInt(rest)
	}
	if !ok || header>>1 > uint64(len(rest)) {
		return it, nil, false
	}
	it.data = rest[:header>>1]
	return it, rest[header>>1:], true
}

// consolidate sorts items, adds up the weights of equal ones, and removes those that cancel out.
func consolidate(items []item) []item {
	if !sortAddresses(items) {
		slices.SortFunc(items, func(a, b item) int { return bytes.Compare(a.data, b.data) })
	}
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

// sortAddresses sorts many items that all have the length of an address, by radix sort. It reports false for any others.
func sortAddresses(items []item) bool {
	const least, indexBits = 24, 32
	if len(items) < least || slices.ContainsFunc(items, func(it item) bool { return len(it.data) != addressBytes }) {
		return false
	}
	buffers := sortBuffers.Get().(*addressSort)
	from, to := buffer.Resize(buffers.from, len(items)), buffer.Resize(buffers.to, len(items))
	// Addresses are sorted together with their indexes, one byte at a time from the lowest. The items are moved once, at the end.
	var counts [addressBytes][256]uint32
	for i, it := range items {
		from[i] = uint64(readAddress(it.data))<<indexBits | uint64(i)
		for digit := range counts {
			counts[digit][it.data[addressBytes-1-digit]]++
		}
	}
	for digit := range counts {
		next, sum := &counts[digit], uint32(0)
		for value, count := range next {
			next[value], sum = sum, sum+count
		}
		for _, x := range from {
			value := byte(x >> (indexBits + 8*digit))
			to[next[value]] = x
			next[value]++
		}
		from, to = to, from
	}
	unsorted := append(buffers.items[:0], items...)
	for i, x := range from {
		items[i] = unsorted[uint32(x)]
	}
	if clear(unsorted); len(items) <= maxPooledItems {
		*buffers = addressSort{from, to, unsorted}
		sortBuffers.Put(buffers)
	}
	return true
}

// addressSort has the buffers of sortAddresses.
type addressSort struct {
	from, to []uint64
	items    []item
}

const maxPooledItems = 1 << 13

var sortBuffers = sync.Pool{New: func() any { return new(addressSort) }}
