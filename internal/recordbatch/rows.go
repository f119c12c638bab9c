package recordbatch

import (
	"bytes"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/sourcerow"
)

// A batch of rows is a shorter way to store a source's snappy batch, in which binary rows replace JSON values; see partition/DESIGN.md.
//
//	body    the head with the codec number rowsCodec, and one snappy block of the layout with its length, and the records
//	value   null, or tagVerbatim and the value, or tagRow and a row
//
// Open restores the records, so its callers see the snappy batch. Kafka has no codec with this number, and Check rejects it.
const (
	rowsCodec   = 7
	tagVerbatim = 0
	tagRow      = 1
)

var errMalformedRows = fault.New(fault.Corrupted, "the record batch has malformed binary rows")

// HasRows reports whether a body is a batch of rows. Such a body must not leave the cluster; see RestoreRows.
func HasRows(body []byte) bool { return len(body) >= HeadLen && body[1]&codecBits == rowsCodec }

// ResetRows is Reset(Plain(Snappy)) for a batch that accepts AddRow.
func (b *Builder) ResetRows(l *sourcerow.Layout) {
	b.Reset(Plain(rowsCodec))
	b.buf = appendBytes(b.buf, l.Encoded)
	b.rows, b.saved = true, HeadLen-len(b.buf)
}

// AddRow is Add for a record whose value is a row of the batch's layout, which stands for size bytes of JSON.
func (b *Builder) AddRow(r *Record, size int) { b.addTagged(r, tagRow, size) }

func (b *Builder) addTagged(r *Record, tag byte, size int) {
	tagged := *r
	b.tagged = append(append(b.tagged[:0], tag), r.Value...)
	tagged.Value = b.tagged
	before := len(b.buf)
	b.add(&tagged)
	// The restored record differs in its value, and in the widths of the value's length and of its own length.
	length, _ := varint(b.buf[before:])
	length += int64(varintLen(int64(size)) + size - bytesLen(tagged.Value))
	b.saved += varintLen(length) + int(length) - (len(b.buf) - before)
}

// OpenRows is Open for a batch of rows, but does not restore them. The caller must pass each value to Untag. layout is encoded, and aliases *buf.
func OpenRows(body []byte, buf *[]byte) (_ Iter, layout []byte, err error) {
	h, err := ParseHead(body)
	if err != nil {
		return Iter{}, nil, err
	}
	block, err := Snappy.unpack(body[HeadLen:], buf, MaxUnpackedBytes)
	if err != nil {
		return Iter{}, nil, err
	}
	layout, records, ok := takeBytes(block)
	if !ok {
		return Iter{}, nil, errMalformedRows
	}
	h.Attributes = h.Attributes&^codecBits | int16(Snappy)
	return Iter{head: h, rest: records, left: h.Count, last: -1}, layout, nil
}

// Untag returns the value of a record from OpenRows, or its row. Errors: Corrupted.
func Untag(value []byte) (_ []byte, isRow bool, err error) {
	switch {
	case value == nil:
		return nil, false, nil
	case len(value) == 0 || value[0] > tagRow:
		return nil, false, errMalformedRows
	}
	return value[1:], value[0] == tagRow, nil
}

// openRestored is open for a batch of rows.
func openRestored(body []byte, buf *[]byte, limit int) (Iter, error) {
	rows := unpacked.Get().(*[]byte)
	defer recycle(rows)
	it, encoded, err := OpenRows(body, rows)
	if err != nil {
		return Iter{}, err
	}
	layout, err := sourcerow.ParseLayout(encoded)
	if err != nil {
		return Iter{}, err
	}
	if buf == nil {
		buf = new([]byte)
	}
	records, json := (*buf)[:0], []byte(nil)
	if guess := min(2*len(it.rest), limit); cap(records) < guess {
		records = make([]byte, 0, guess)
	}
	for it.Next() {
		var isRow bool
		if it.Value, isRow, err = Untag(it.Value); isRow {
			json, err = layout.AppendJSON(json[:0], it.Value)
			it.Value = json
		}
		if err != nil {
			return Iter{}, err
		}
		if records = appendRecord(records, it.head.BaseTimestamp, &it.Record); len(records) > limit {
			return Iter{}, tooLarge(limit)
		}
	}
	*buf = records
	return Iter{head: it.head, rest: records, left: it.head.Count, last: -1}, it.Err()
}

// RestoreRows returns, in new memory, the snappy batch that a batch of rows stands for. Errors: as Open.
func RestoreRows(body []byte) ([]byte, error) {
	records, packed := unpacked.Get().(*[]byte), unpacked.Get().(*[]byte)
	defer recycle(records)
	defer recycle(packed)
	it, err := Open(body, records)
	if err != nil {
		return nil, err
	}
	*packed, err = Snappy.pack(it.head.append((*packed)[:0]), it.rest)
	return bytes.Clone(*packed), err
}
