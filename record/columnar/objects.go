package columnar

import (
	"bytes"
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/record"
)

// The most frequent top-level keys of a JSONB column become columns of their own, its fields. A field has the JSON text of the key's
// value, or NULL where the key is absent. The column itself then has templates: the documents with a placeholder and the field's
// index in place of each such value. Canonical JSON text has no control characters, so the placeholder is unambiguous.

const (
	placeholder = 0x01
	fieldType   = record.Bytea
	// maxFields bounds the fields of a column. A key must also occur in one of rarestField rows.
	maxFields   = 64
	rarestField = 128
	// maxCountedKeys bounds the distinct keys that are considered.
	maxCountedKeys = 4096
)

// eachMember calls fn for the members of a canonical JSON object, with the key's text between its quotes and the bounds of the value.
// It reports whether the document is an object.
func eachMember(doc []byte, fn func(key []byte, from, to int)) bool {
	if len(doc) < 2 || doc[0] != '{' {
		return false
	}
	for at := 1; at < len(doc) && doc[at] == '"'; {
		keyEnd := stringEnd(doc, at)
		from := keyEnd + len(": ")
		to := valueEnd(doc, from)
		if to >= len(doc) {
			return false
		}
		fn(doc[at+1:keyEnd-1], from, to)
		at = to + len(", ")
	}
	return true
}

// stringEnd returns the position after the string that begins at a position.
func stringEnd(doc []byte, at int) int {
	for at++; at < len(doc) && doc[at] != '"'; at++ {
		if doc[at] == '\\' {
			at++
		}
	}
	return at + 1
}

// valueEnd returns the position of the comma or brace that ends a member's value.
func valueEnd(doc []byte, at int) int {
	for depth := 0; at < len(doc); at++ {
		switch c := doc[at]; {
		case c == '"':
			at = stringEnd(doc, at) - 1
		case c == '{' || c == '[':
			depth++
		case depth == 0 && (c == ',' || c == '}'):
			return at
		case c == '}' || c == ']':
			depth--
		}
	}
	return at
}

// compareKeys is the order of keys in a canonical object.
func compareKeys(a, b string) int { return cmp.Or(cmp.Compare(len(a), len(b)), strings.Compare(a, b)) }

// chooseFields returns the keys that become fields, in canonical order.
func chooseFields(docs *record.Column) []string {
	counts := map[string]*int{}
	for i := range docs.N {
		eachMember(docs.At(i), func(key []byte, _, _ int) {
			if count := counts[string(key)]; count != nil {
				*count++
			} else if len(counts) < maxCountedKeys && bytes.IndexByte(key, '\\') < 0 { // an escaped key differs from its text
				counts[string(key)] = new(1)
			}
		})
	}
	maps.DeleteFunc(counts, func(_ string, count *int) bool { return *count < docs.N/rarestField })
	keys := slices.SortedFunc(maps.Keys(counts), func(a, b string) int { return cmp.Or(cmp.Compare(*counts[b], *counts[a]), compareKeys(a, b)) })
	keys = keys[:min(len(keys), maxFields)]
	slices.SortFunc(keys, compareKeys)
	return keys
}

func (w *Writer) writeObjects(c *Column, docs *record.Column) {
	keys := chooseFields(docs)
	indexes, fields := make(map[string]int, len(keys)), make([]record.Column, len(keys))
	for k, key := range keys {
		indexes[key], fields[k] = k, record.NewColumn(fieldType, docs.N)
	}
	c.flags = onlyObjects | allKeys
	templates := record.NewColumn(record.JSONB, docs.N)
	var template []byte
	for i := range docs.N {
		doc, copied := docs.At(i), 0
		template = template[:0]
		isObject := eachMember(doc, func(key []byte, from, to int) {
			k, ok := indexes[string(key)]
			if !ok || fields[k].N > i {
				c.flags &^= allKeys
				return
			}
			fields[k].AppendBytes(doc[from:to])
			template, copied = append(append(template, doc[copied:from]...), placeholder, byte(k)), to
		})
		if docs.Null(i) {
			templates.AppendNull()
		} else if templates.AppendBytes(append(template, doc[copied:]...)); !isObject {
			c.flags &^= onlyObjects
		}
		for k := range fields {
			if fields[k].N == i {
				fields[k].AppendNull()
			}
		}
		if i%1024 == 1023 {
			w.step()
		}
	}
	w.writeColumn(c, &templates, false)
	c.fields = make([]Column, len(keys))
	for k, key := range keys {
		c.fields[k].Name = key
		w.writeColumn(&c.fields[k], &fields[k], true)
	}
}

// Field returns the column that has the JSON text of a key's values, as bytea, or nil if no row has the key. If known is false,
// only the whole documents can tell.
func (c *Column) Field(key string) (field *Column, known bool) {
	field = find(c.fields, key)
	return field, c.flags&onlyObjects != 0 && (field != nil || c.flags&allKeys != 0)
}

// Fields returns the columns that Field can return.
func (c *Column) Fields() []Column { return c.fields }

// readFields decodes fields into r.fields.
func (r *Reader) readFields(fields []Column, rows []int32) error {
	r.fields = buffer.Extend(r.fields, max(len(r.fields), len(fields)))
	for k := range fields {
		if err := r.readStored(&fields[k], rows, &r.fields[k]); err != nil {
			return err
		}
	}
	return nil
}

// build sets out to a document for each row: NULL where r.template is, if nulls is set, and otherwise what add appends.
// Rows that are not among rows, unless that is nil, stay empty.
func (r *Reader) build(rows []int32, nulls bool, out *Vector, add func(dst []byte, row int32) []byte) error {
	out.reset(record.JSONB)
	docs, all := &out.Values, rows == nil
	for row := range int32(r.Rows) {
		wanted := all || len(rows) > 0 && rows[0] == row
		if wanted && !all {
			rows = rows[1:]
		}
		if nulls && r.template.Values.Null(r.template.Index(row)) {
			docs.AppendNull()
			continue
		}
		if wanted {
			if docs.Bytes = add(docs.Bytes, row); len(docs.Bytes) > MaxBytes {
				return errDamaged
			}
		}
		docs.AppendBytes(nil) // ends the value
	}
	return nil
}

func (r *Reader) readObjects(c *Column, rows []int32, out *Vector) error {
	if err := cmp.Or(r.readStored(c, rows, &r.template), r.readFields(c.fields, rows)); err != nil {
		return err
	}
	var damaged error
	err := r.build(rows, true, out, func(dst []byte, row int32) []byte {
		template := r.template.Values.At(r.template.Index(row))
		for len(dst) <= MaxBytes {
			at := bytes.IndexByte(template, placeholder)
			if at < 0 {
				break
			}
			if at+1 == len(template) || int(template[at+1]) >= len(c.fields) {
				damaged = errDamaged
				break
			}
			field := &r.fields[template[at+1]]
			dst, template = append(append(dst, template[:at]...), field.Values.At(field.Index(row))...), template[at+2:]
		}
		return append(dst, template...)
	})
	return cmp.Or(err, damaged)
}

// ReadKeys is Read for a JSONB column of which only some top-level keys matter. The objects may lack all others.
func (r *Reader) ReadKeys(c *Column, keys []string, rows []int32, out *Vector) error {
	var fields []Column
	for _, key := range keys {
		field, known := c.Field(key)
		if !known {
			return r.Read(c, rows, out)
		}
		if field != nil && find(fields, key) == nil {
			fields = append(fields, *field)
		}
	}
	slices.SortFunc(fields, func(a, b Column) int { return compareKeys(a.Name, b.Name) })
	if err := r.readFields(fields, rows); err != nil {
		return err
	}
	if c.Nulls > 0 {
		if err := r.readStored(c, []int32{}, &r.template); err != nil {
			return err
		}
	}
	object := func(dst []byte, index func(field *Vector) int) []byte {
		dst = append(dst, '{')
		empty := len(dst)
		for k := range fields {
			if field := &r.fields[k]; !field.Values.Null(index(field)) {
				if len(dst) > empty {
					dst = append(dst, ", "...)
				}
				dst = append(append(append(append(dst, '"'), fields[k].Name...), `": `...), field.Values.At(index(field))...)
			}
		}
		return append(dst, '}')
	}
	if len(fields) != 1 || fields[0].Dictionary == 0 {
		return r.build(rows, c.Nulls > 0, out, func(dst []byte, row int32) []byte {
			return object(dst, func(field *Vector) int { return field.Index(row) })
		})
	}
	// The objects have the codes of their only field, and one more for NULL.
	out.reset(record.JSONB)
	for code := range fields[0].Dictionary {
		out.Values.Bytes = object(out.Values.Bytes, func(*Vector) int { return code })
		out.Values.AppendBytes(nil)
	}
	out.Codes = append(out.Codes, r.fields[0].Codes...)
	if c.Nulls > 0 {
		out.Values.AppendNull()
		for row := range int32(r.Rows) {
			if r.template.Values.Null(r.template.Index(row)) {
				out.Codes[row] = int32(fields[0].Dictionary)
			}
		}
	}
	return nil
}
