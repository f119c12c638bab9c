package sources

import (
	"bufio"
	"encoding/binary"
	"io"
	"slices"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/sourcerow"
)

type entryKind byte

const (
	entryRecord entryKind = iota
	entryRejected
	entryTruncate
	entryBeginSnapshot
	entryEndSnapshot
)

// entry is one step of a unit, as a spool stores it.
type entry struct {
	kind   entryKind
	target int // index in Job.Targets

	millis             int64 // the record's timestamp
	key, value, oldKey []byte
	jsonBytes          int // if it is not 0, value is a binary row with the layout of its target, and stands for so many bytes
	headers            []connect.Header
	unchanged          []string
	reason             string // why the record was rejected
}

// restoreJSON replaces a binary row by its JSON.
func (e *entry) restoreJSON(l *sourcerow.Layout) (err error) {
	if e.jsonBytes > 0 {
		e.value, err = l.AppendJSON(make([]byte, 0, e.jsonBytes), e.value)
		e.jsonBytes = 0
	}
	return err
}

func (e *entry) appendTo(dst []byte) []byte {
	start := len(dst)
	dst = append(dst, 0, 0, 0, 0, byte(e.kind))
	dst = binary.AppendUvarint(dst, uint64(e.target))
	dst = binary.AppendUvarint(dst, uint64(e.millis))
	dst = binary.AppendUvarint(dst, uint64(e.jsonBytes))
	dst = appendField(appendField(appendField(dst, e.key), e.value), e.oldKey)
	dst = binary.AppendUvarint(dst, uint64(len(e.headers)))
	for _, h := range e.headers {
		dst = appendField(appendField(dst, []byte(h.Name)), h.Value)
	}
	dst = binary.AppendUvarint(dst, uint64(len(e.unchanged)))
	for _, name := range e.unchanged {
		dst = appendField(dst, []byte(name))
	}
	dst = append(dst, e.reason...)
	binary.LittleEndian.PutUint32(dst[start:], uint32(len(dst)-start-4))
	return dst
}

// appendField appends bytes with their length. It preserves the difference between nil and empty.
func appendField(dst, field []byte) []byte {
	if field == nil {
		return append(dst, 0)
	}
	return append(binary.AppendUvarint(dst, uint64(len(field))+1), field...)
}

// fields reads what appendField and binary.AppendUvarint wrote. It trusts its input, which never leaves the process.
type fields []byte

func (f *fields) number() uint64 {
	v, n := binary.Uvarint(*f)
	*f = (*f)[n:]
	return v
}

func (f *fields) bytes() []byte {
	n := f.number()
	if n == 0 {
		return nil
	}
	field := (*f)[: n-1 : n-1]
	*f = (*f)[n-1:]
	return field
}

// entryReader iterates over the entries of a spool. An entry is valid until the next call of next.
type entryReader struct {
	entry
	offset int64 // of the current entry
	end    int64 // of the current entry
	err    error

	in  *bufio.Reader
	buf []byte
}

func readEntries(s *spool, from int64) *entryReader {
	size := s.size() - from
	return &entryReader{end: from, in: bufio.NewReaderSize(io.NewSectionReader(s, from, size), int(min(size, 64<<10)))}
}

func (r *entryReader) next() bool {
	length, err := r.in.Peek(4)
	if err != nil {
		if err != io.EOF {
			r.err = err
		}
		return false
	}
	size := 4 + int(binary.LittleEndian.Uint32(length))
	r.buf = slices.Grow(r.buf[:0], size)[:size]
	if _, r.err = io.ReadFull(r.in, r.buf); r.err != nil {
		return false
	}
	r.offset, r.end = r.end, r.end+int64(size)

	f := fields(r.buf[5:])
	r.kind, r.target, r.millis, r.jsonBytes = entryKind(r.buf[4]), int(f.number()), int64(f.number()), int(f.number())
	r.key, r.value, r.oldKey = f.bytes(), f.bytes(), f.bytes()
	r.headers, r.unchanged = r.headers[:0], r.unchanged[:0]
	for range f.number() {
		r.headers = append(r.headers, connect.Header{Name: string(f.bytes()), Value: f.bytes()})
	}
	for range f.number() {
		r.unchanged = append(r.unchanged, string(f.bytes()))
	}
	r.reason = string(f)
	return true
}
