package jsonscan

import (
	"bytes"
	"unicode"
	"unicode/utf8"

	"github.com/millrace/millrace/internal/excerpt"
	"github.com/millrace/millrace/internal/fault"
)

// fieldNames finds columns by the names of an object's members. Records of one producer mostly have the same fields in the same order, so
// it remembers for each place the name that stood there last, columns and others alike, and compares bytes.
type fieldNames struct {
	names   []string
	index   map[string]int32 // noColumn for a column that isn't needed
	folded  map[string]int32 // by names without their case; nil: only exact names count
	last    []lastName
	scratch []byte
	fold    []byte
}

type lastName struct {
	raw []byte // with the quotes
	col int32
}

// What find returns besides columns. A name that is a column's only in another case gives nearColumn less the column.
const (
	noColumn      int32 = -1
	severalColumn int32 = -2 // the name differs from those of several columns, and only by case
	nearColumn    int32 = -3
)

// Bounds of what fieldNames remembers; what is beyond is looked up in the index each time.
const (
	maxLastNames    = 256
	maxLastNameSize = 128 // bytes
)

// newFieldNames returns what finds columns by these names, of those that are needed. anyCase: names in another case count where none is exact.
func newFieldNames(names []string, needed func(i int) bool, anyCase bool) fieldNames {
	f := fieldNames{names: names, index: make(map[string]int32, len(names))}
	if anyCase {
		f.folded = make(map[string]int32, len(names))
	}
	for i, name := range names {
		at, near := noColumn, noColumn
		if needed(i) {
			at, near = int32(i), nearColumn-int32(i)
		}
		f.index[name] = at
		if !anyCase {
			continue
		}
		key := string(appendFolded(nil, []byte(name)))
		if other, ok := f.folded[key]; ok && (other != noColumn || near != noColumn) {
			near = severalColumn
		}
		f.folded[key] = near
	}
	return f
}

// expect returns the size, with the quotes, and the column of the name that b begins with, if it is the one that stood at place ordinal last. Size 0: it isn't.
func (f *fieldNames) expect(b []byte, ordinal int) (size int, col int32) {
	if ordinal >= len(f.last) {
		return 0, 0
	}
	l := &f.last[ordinal]
	if size = len(l.raw); size > len(b) || string(b[:size]) != string(l.raw) {
		return 0, 0
	}
	return size, l.col
}

// find returns the column of the field whose name, with its quotes, is raw and stands at place ordinal; below 0 for one that is no
// column's exact name.
func (f *fieldNames) find(raw []byte, ordinal int) int32 {
	if ordinal < len(f.last) {
		if l := &f.last[ordinal]; string(l.raw) == string(raw) {
			return l.col
		}
	}
	name := raw[1 : len(raw)-1]
	if bytes.IndexByte(name, '\\') >= 0 {
		f.scratch = AppendUnescaped(f.scratch[:0], name)
		name = f.scratch
	}
	col, ok := f.index[string(name)]
	if !ok {
		col = noColumn
		if f.folded != nil {
			f.fold = appendFolded(f.fold[:0], name)
			if near, ok := f.folded[string(f.fold)]; ok {
				col = near
			}
		}
	}
	if ordinal < maxLastNames && len(raw) <= maxLastNameSize {
		for ordinal >= len(f.last) {
			f.last = append(f.last, lastName{col: noColumn})
		}
		l := &f.last[ordinal]
		l.raw, l.col = append(l.raw[:0], raw...), col
	}
	return col
}

// sameName tells whether two names in JSON are one, however it is escaped.
func sameName(a, b []byte) bool {
	return bytes.Equal(a, b) || bytes.IndexByte(a, '\\')+bytes.IndexByte(b, '\\') > -2 && bytes.Equal(AppendUnescaped(nil, a), AppendUnescaped(nil, b))
}

// appendFolded appends s so that what strings.EqualFold takes for equal is equal.
func appendFolded(dst, s []byte) []byte {
	for len(s) > 0 {
		r, n := utf8.DecodeRune(s)
		if r >= utf8.RuneSelf {
			least := r
			for c := unicode.SimpleFold(r); c != r; c = unicode.SimpleFold(c) {
				least = min(least, c)
			}
			r = least
		}
		if r >= 'A' && r <= 'Z' {
			r += 'a' - 'A'
		}
		dst, s = utf8.AppendRune(dst, r), s[n:]
	}
	return dst
}

// nearFields are the members of an object whose names are columns' names in another case. They count for columns whose exact names the
// object lacks.
type nearFields struct {
	any          bool
	tokens       [][]byte // by column
	names, other [][]byte // with their quotes; other: a second name for the same column
}

// add takes a member in; col is what find returned, above all columns if that was severalColumn.
func (n *nearFields) add(f *fieldNames, col int32, name, token []byte) {
	if !n.any {
		n.any = true
		size := len(f.names) + 1
		if len(n.tokens) != size {
			n.tokens, n.names, n.other = make([][]byte, size), make([][]byte, size), make([][]byte, size)
		}
		clear(n.names)
		clear(n.other)
	}
	at := len(f.names)
	if col != severalColumn {
		at = int(nearColumn - col)
	}
	if n.names[at] != nil && !sameName(n.names[at], name) {
		n.other[at] = name
		return
	}
	n.names[at], n.tokens[at] = name, token // the last of members with one name
}

// settle gives the columns that tokens lacks what was added. Where that could be two things the record is dead.
func (n *nearFields) settle(f *fieldNames, tokens [][]byte) error {
	if !n.any {
		return nil
	}
	n.any = false
	last := len(f.names)
	if name := n.names[last]; name != nil {
		return fault.SQL(fault.Invalid, "42702", "field %s matches several columns whose names differ only in case; use the exact name of one column", shortName(name))
	}
	for at, name := range n.names[:last] {
		switch {
		case name == nil || tokens[at] != nil:
		case n.other[at] != nil:
			return fault.SQL(fault.Invalid, "42702", "column %s: fields %s and %s both match it when case is ignored; send only one of them, or use %s",
				excerpt.Quote(f.names[at]), shortName(name), shortName(n.other[at]), excerpt.Quote(f.names[at]))
		default:
			tokens[at] = n.tokens[at]
		}
	}
	return nil
}

// shortName is a name in JSON for an error.
func shortName(raw []byte) string { return excerpt.Quote(string(raw[1 : len(raw)-1])) }
