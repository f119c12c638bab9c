package multijoin

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"math/bits"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/millrace/millrace/dataflow/opstate"
)

const (
	// addressBytes is the length of an address. Rows may share one, which only makes a lookup decode more rows.
	addressBytes = 3
	addresses    = 1 << (8 * addressBytes)
	// bucketBytes is the average size of a bucket, until there is one for each address.
	bucketBytes = 512
)

// heap stores rows in buckets by linear hashing. A row's address is a part of its hash, so a retraction finds it without an index, and the address
// stays valid when its bucket is split.
type heap struct {
	state   opstate.State
	prefix  []byte
	sizeKey []byte // its value is buckets and bytes, as varints
	reserve func(bytes int64) error

	buckets, bytes int64 // buckets is 0 until load

	key, value, data []byte
	items            []item
	warmer           warmer
}

func addressOf(row []byte) uint32 { return uint32(xxhash.Sum64(row) % addresses) }

func readAddress(b []byte) uint32 { return uint32(b[0])<<16 | uint32(b[1])<<8 | uint32(b[2]) }

func (h *heap) load() error {
	if h.buckets > 0 {
		return nil
	}
	value, ok, err := h.state.Get(h.sizeKey)
	if h.buckets = 1; !ok || err != nil {
		return err
	}
	if h.buckets, value, ok = opstate.ReadInt(value); ok {
		h.bytes, _, ok = opstate.ReadInt(value)
	}
	if !ok || h.buckets < 1 || h.buckets > addresses {
		return errUndecodable()
	}
	return nil
}

// bucketOf returns the lowest bits of an address, or one bit less if that bucket has not been split off yet.
func (h *heap) bucketOf(address uint32) uint32 {
	mask := uint32(1)<<bits.Len64(uint64(h.buckets-1)) - 1
	if int64(address&mask) >= h.buckets {
		mask >>= 1
	}
	return address & mask
}

func (h *heap) keyOf(bucket uint32) []byte {
	h.key = binary.BigEndian.AppendUint32(append(h.key[:0], h.prefix...), bucket)
	return h.key
}

// read sets data to the encoded rows of a bucket.
func (h *heap) read(bucket uint32) error {
	value, _, err := h.state.Get(h.keyOf(bucket))
	if err != nil {
		return err
	}
	h.data = append(h.data[:0], value...)
	return h.reserve(int64(len(h.data)))
}

// parse sets items to the rows of data.
func (h *heap) parse() (err error) {
	h.items, err = parseItems(h.items[:0], h.data)
	return err
}

func (h *heap) write(bucket uint32, rows []item) error {
	h.value = h.value[:0]
	for _, it := range rows {
		h.value = appendItem(h.value, it)
	}
	return h.set(bucket, h.value)
}

func (h *heap) set(bucket uint32, value []byte) error {
	if len(value) == 0 {
		return h.state.Delete(h.keyOf(bucket))
	}
	return h.state.Set(h.keyOf(bucket), value)
}

// split adds a bucket, which takes half of the rows of an older one.
func (h *heap) split() error {
	to := uint32(h.buckets)
	from := to &^ (1 << (bits.Len32(to) - 1))
	if h.buckets++; h.bytes == 0 {
		return nil
	}
	if err := cmp.Or(h.read(from), h.parse()); err != nil {
		return err
	}
	moved := 0
	for i, it := range h.items {
		if h.bucketOf(addressOf(it.data)) == to {
			h.items[i], h.items[moved] = h.items[moved], it
			moved++
		}
	}
	if moved == 0 {
		return nil
	}
	if err := h.write(to, h.items[:moved]); err != nil {
		return err
	}
	return h.write(from, h.items[moved:])
}

// grow makes room for changes.
func (h *heap) grow(changes []item) error {
	err := h.load()
	size := h.bytes
	for _, it := range changes {
		size += int64(len(it.data)) * min(max(it.weight, -1), 1)
	}
	// A row that is larger than a bucket needs no more than two.
	for most := min(h.buckets+2*int64(len(changes)), addresses); err == nil && h.buckets < min(size/bucketBytes, most); {
		err = h.split()
	}
	return err
}

// apply adds changes of distinct rows, and replaces each with its change to an index: the address, with the weight 1 if the row has appeared, -1
// if it has disappeared, and otherwise 0.
func (h *heap) apply(changes []item) error {
	if err := h.grow(changes); err != nil {
		return err
	}
	order, encoded := make([]uint64, len(changes)), make([]byte, 0, addressBytes*len(changes))
	for i, it := range changes {
		a := addressOf(it.data)
		order[i], encoded = uint64(h.bucketOf(a))<<32|uint64(i), append(encoded, byte(a>>16), byte(a>>8), byte(a))
	}
	err := h.eachBucket(order, func(bucket uint32, run []uint64) error {
		h.value = h.value[:0]
		for _, at := range run {
			i := int(uint32(at))
			more, err := h.merge(changes[i])
			if err != nil {
				return err
			}
			h.bytes += more * int64(len(changes[i].data))
			changes[i] = item{encoded[i*addressBytes:][:addressBytes], more}
		}
		h.data = append(h.data, h.value...)
		return h.set(bucket, h.data)
	})
	switch {
	case err != nil:
		return err
	case h.bytes == 0:
		h.buckets = 1
		return h.state.Delete(h.sizeKey)
	}
	return h.state.Set(h.sizeKey, binary.AppendVarint(binary.AppendVarint(h.value[:0], h.buckets), h.bytes))
}

// merge removes the row of a change from data, appends it with its new weight to value, and returns the change in the number of distinct rows.
func (h *heap) merge(change item) (more int64, _ error) {
	rest := h.data
	if change.weight > 0 && !bytes.Contains(rest, change.data) { // most inserted rows are new
		rest = nil
	}
	for len(rest) > 0 {
		it, next, ok := cutItem(rest)
		if !ok {
			return 0, errUndecodable()
		}
		if bytes.Equal(it.data, change.data) {
			h.data = append(h.data[:len(h.data)-len(rest)], next...)
			change.weight += it.weight
			more--
			break
		}
		rest = next
	}
	if change.weight != 0 {
		h.value = appendItem(h.value, change)
		more++
	}
	return more, nil
}

// eachBucket sorts numbers whose upper half is a bucket, reads each of these buckets, and calls fn with its numbers.
func (h *heap) eachBucket(order []uint64, fn func(bucket uint32, run []uint64) error) (err error) {
	slices.Sort(order)
	for warm := 0; len(order) > 0 && err == nil; {
		if warm <= 0 {
			warm = h.warmer.warm(h.state, len(order), func(dst []byte, i int) []byte { return append(dst, h.keyOf(uint32(order[i]>>32))...) })
		}
		bucket, n := uint32(order[0]>>32), 1
		for n < len(order) && uint32(order[n]>>32) == bucket {
			n++
		}
		if err = h.read(bucket); err == nil {
			err = fn(bucket, order[:n])
		}
		order, warm = order[n:], warm-n
	}
	return err
}

// each passes to fn the rows at the addresses of the selected list of an index, and returns the list's total weight.
func (h *heap) each(index *lists, fn func(item) error) (int64, error) {
	if err := h.load(); err != nil {
		return 0, err
	}
	var order []uint64
	total, err := index.each(false, func(it item) error {
		if len(it.data) != addressBytes {
			return errUndecodable()
		}
		if len(order) == 2*addresses {
			slices.Sort(order)
			order = slices.Compact(order)
		}
		a := readAddress(it.data)
		order = append(order, uint64(h.bucketOf(a))<<32|uint64(a))
		return h.reserve(8 * int64(cap(order)))
	})
	if err != nil {
		return 0, err
	}
	return total, h.eachBucket(order, func(bucket uint32, run []uint64) error {
		if err := h.parse(); err != nil {
			return err
		}
		return eachOf(h.items, func(it item) error {
			if _, listed := slices.BinarySearch(run, uint64(bucket)<<32|uint64(addressOf(it.data))); !listed {
				return nil
			}
			return fn(it)
		})
	})
}

// trim frees the buffers that refer to the rows of a tick, or that a large row has grown.
func (h *heap) trim() {
	if clear(h.items[:cap(h.items)]); max(cap(h.data), cap(h.value)) > 4*segmentBytes {
		h.value, h.data = nil, nil
	}
}
