package multijoin

import (
	"encoding/binary"

	"github.com/millrace/millrace/dataflow/dense"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/record"
)

const (
	// maxHeadBytes is the size at which the items of a head become a segment. Every change of a list rewrites its head.
	maxHeadBytes = 512
	// segmentBytes is the size at which a segment ends.
	segmentBytes = 4 << 10
)

// lists stores a multiset of items for each key. A change only appends to the head of a list, even if it is a retraction, so its cost does not
// depend on the length. A list is compacted when a third of its items have been retracted.
type lists struct {
	state   opstate.State
	prefix  []byte
	reserve func(bytes int64) error // reports the size of the buffers

	key   []byte // of the selected list
	value []byte
	data  []byte // encoded items
	items []item
}

// listHead precedes the newest items of a list, as three varints. The older ones are in segments, whose numbers have 4 bytes and start at 0.
type listHead struct {
	total     int64 // of all weights
	retracted int64 // the weight that has been retracted since the last compaction
	segments  int64
}

func parseHead(value []byte) (h listHead, items []byte, _ error) {
	for _, field := range [...]*int64{&h.total, &h.retracted, &h.segments} {
		var ok bool
		if *field, value, ok = opstate.ReadInt(value); !ok {
			return h, nil, errUndecodable()
		}
	}
	return h, value, nil
}

// selectKey makes the other methods refer to the list of some columns of a row.
func (l *lists) selectKey(rows *record.Delta, columns []int, row int) {
	l.key = appendKey(append(l.key[:0], l.prefix...), rows, columns, row)
}

func appendKey(dst []byte, rows *record.Delta, columns []int, row int) []byte {
	for _, c := range columns {
		dst = dense.AppendKey(dst, &rows.Cols[c], row)
	}
	return dst
}

func (l *lists) segmentKey(number int64) []byte {
	return binary.BigEndian.AppendUint32(l.key, uint32(number))
}

// loadHead sets data to the items of the head.
func (l *lists) loadHead() (listHead, error) {
	l.data = l.data[:0]
	value, ok, err := l.state.Get(l.key)
	if !ok || err != nil {
		return listHead{}, err
	}
	h, items, err := parseHead(value)
	l.data = append(l.data, items...)
	return h, err
}

// loadSegment appends the items of a segment to data.
func (l *lists) loadSegment(number int64) error {
	value, ok, err := l.state.Get(l.segmentKey(number))
	if err != nil {
		return err
	}
	if !ok {
		return opstate.Corrupted("a segment of a multi-way join is missing")
	}
	l.data = append(l.data, value...)
	return l.reserve(int64(len(l.data)))
}

// loadNet sets items to the sum of data and of the first segments.
func (l *lists) loadNet(segments int64) (err error) {
	for number := range segments {
		if err := l.loadSegment(number); err != nil {
			return err
		}
	}
	if l.items, err = parseItems(l.items[:0], l.data); err != nil {
		return err
	}
	size := len(l.data) + itemBytes*len(l.items)
	l.items = consolidate(l.items)
	return l.reserve(int64(size))
}

// each passes the items of the list to fn, and returns their total weight. Without net, these may include retracted items and their retractions.
func (l *lists) each(net bool, fn func(item) error) (total int64, _ error) {
	h, err := l.loadHead()
	if net && h.retracted > 0 && err == nil {
		if err = l.loadNet(h.segments); err == nil {
			err = eachOf(l.items, fn)
		}
		return h.total, err
	}
	for number := int64(0); err == nil; number++ {
		if l.items, err = parseItems(l.items[:0], l.data); err == nil {
			err = eachOf(l.items, fn)
		}
		if err != nil || number == h.segments {
			break
		}
		l.data = l.data[:0]
		err = l.loadSegment(number)
	}
	return h.total, err
}

func eachOf(items []item, fn func(item) error) (err error) {
	for i := 0; i < len(items) && err == nil; i++ {
		err = fn(items[i])
	}
	return err
}

// add adds some of the changes to the list, and returns its total weight before and after.
func (l *lists) add(changes []item, picked []int32) (before, after int64, _ error) {
	h, err := l.loadHead()
	if err != nil {
		return 0, 0, err
	}
	before = h.total
	for _, i := range picked {
		if it := changes[i]; it.weight != 0 {
			l.data, h.total, h.retracted = appendItem(l.data, it), h.total+it.weight, h.retracted+max(-it.weight, 0)
		}
	}
	switch {
	case 2*h.retracted > h.total:
		err = l.compact(&h)
	case len(l.data) > maxHeadBytes:
		if err = l.loadNet(0); err == nil {
			err = l.writeItems(&h)
		}
	}
	if err == nil {
		err = l.writeHead(h)
	}
	return before, h.total, err
}

// compact rewrites the whole list without its retracted items.
func (l *lists) compact(h *listHead) error {
	old := h.segments
	if err := l.loadNet(old); err != nil {
		return err
	}
	h.segments, h.retracted = 0, 0
	for _, it := range l.items {
		h.retracted += max(-it.weight, 0) // in a backfill, a retraction can precede its row
	}
	err := l.writeItems(h)
	for number := h.segments; number < old && err == nil; number++ {
		err = l.state.Delete(l.segmentKey(number))
	}
	return err
}

// writeItems stores items as new segments, and leaves in data those that belong into the head. A single item stays there whatever its size.
func (l *lists) writeItems(h *listHead) error {
	l.value = l.value[:0]
	for i, it := range l.items {
		l.value = appendItem(l.value, it)
		if len(l.items) == 1 || len(l.value) < segmentBytes && (i < len(l.items)-1 || len(l.value) <= maxHeadBytes/2) {
			continue
		}
		if err := l.state.Set(l.segmentKey(h.segments), l.value); err != nil {
			return err
		}
		l.value = l.value[:0]
		h.segments++
	}
	l.data = append(l.data[:0], l.value...)
	return nil
}

func (l *lists) writeHead(h listHead) error {
	if h.segments == 0 && len(l.data) == 0 {
		return l.state.Delete(l.key)
	}
	l.value = l.value[:0]
	for _, field := range [...]int64{h.total, h.retracted, h.segments} {
		l.value = binary.AppendVarint(l.value, field)
	}
	l.value = append(l.value, l.data...)
	return l.state.Set(l.key, l.value)
}

// trim frees the buffers after a long list.
func (l *lists) trim() {
	if cap(l.data) > 4*segmentBytes {
		l.value, l.data, l.items = nil, nil, nil
	}
}
