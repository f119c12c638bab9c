package formats

import (
	"slices"
	"unicode/utf8"

	"github.com/millrace/millrace/internal/excerpt"
	"github.com/millrace/millrace/internal/fault"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/jsonscan"
)

// deletedField is the hidden column that tells tombstones, and the JSON field that makes one.
const deletedField = "_deleted"

// HasKey reports whether the key of a stream's records is taken from their columns.
func HasKey(s *streamv1.Stream) bool { return s.GetKey() != "" || len(s.GetPrimaryKey()) > 0 }

// keyColumns are the columns that make the key of s's records.
func keyColumns(s *streamv1.Stream) []string {
	if len(s.PrimaryKey) > 0 {
		return s.PrimaryKey
	}
	if s.Key != "" {
		return []string{s.Key}
	}
	return nil
}

// tableKey reads the records of a table: rows, and tombstones, which have no value but the primary key as their key.
type tableKey struct {
	cols    []declared
	columns []*millracev1.Column
	key     []int // declared columns of the primary key
	notNull []int // and all that must not be NULL
	field   int   // the value that says whether the record is a tombstone, or -1
	deleted bool  // the last record was one
	text    record.Converter
	parts   [][]byte
	json    jsonscan.Reader
	scratch []byte
}

// newTableKey marks the columns of the primary key as needed.
func newTableKey(s *streamv1.Stream, cols []declared) (*tableKey, error) {
	t := &tableKey{cols: cols, columns: s.Columns, field: -1}
	for _, name := range s.PrimaryKey {
		i := slices.IndexFunc(cols, func(c declared) bool { return c.Name == name })
		if i < 0 {
			return nil, fault.New(fault.Invalid, "table %q: primary key column %q does not exist", s.Name, name)
		}
		t.key = append(t.key, i)
	}
	for i := range cols {
		if s.Columns[i].NotNull || slices.Contains(t.key, i) {
			cols[i].need = needValue
			t.notNull = append(t.notNull, i)
		}
	}
	return t, nil
}

// read sets values to the record's. A row without a primary key doesn't decode.
func (t *tableKey) read(format recordFormat, fits *fitter, it *Iter, values []record.Value) error {
	if t.deleted = len(it.value) == 0; t.deleted {
		for i := range values {
			values[i].Null = true
		}
		if err := t.readKey(it, values); err != nil {
			return err
		}
		return fits.fit(values)
	}
	if err := format.read(it.value, values); err != nil {
		return err
	}
	return t.validate(fits, values)
}

// validate applies the declared limits and NOT NULL to the values of a record, and notes whether it deletes its row.
func (t *tableKey) validate(fits *fitter, values []record.Value) error {
	if err := fits.fit(values); err != nil {
		return err
	}
	if t.field >= 0 {
		v := &values[t.field]
		t.deleted = !v.Null && v.Int != 0
	}
	notNull := t.notNull
	if t.deleted {
		notNull = t.key
	}
	for _, k := range notNull {
		if values[k].Null {
			return t.missing(k)
		}
	}
	return nil
}

// missing says that a record lacks what its column must have, and who would have given it a value.
func (t *tableKey) missing(k int) error {
	var instead string
	switch c := t.columns[k]; {
	case c.Identity != millracev1.Identity_IDENTITY_UNSPECIFIED:
		instead = ": appended records must include this value, because only INSERT and COPY generate it"
	case c.Default != "":
		instead = ": appended records must include this value, because only INSERT and COPY apply the DEFAULT"
	}
	return fault.SQL(fault.Invalid, "23502", "null value in column %s violates its not-null constraint%s", excerpt.Quote(t.cols[k].Name), instead)
}

// readKey sets the primary key's values from the key of a tombstone.
func (t *tableKey) readKey(it *Iter, values []record.Value) error {
	if !it.hasKey {
		return fault.SQL(fault.Invalid, "23502", "the record has neither a value nor a key; a record without a value needs the key of the row to delete")
	}
	t.text.Reset()
	parts := append(t.parts[:0], it.key)
	if len(t.key) > 1 {
		var err error
		if parts, err = t.split(it.key); err != nil {
			return err
		}
	}
	t.parts = parts
	for i, k := range t.key {
		v := &values[k]
		v.Null = false
		if err := t.text.Text(t.cols[k].Type, parts[i], v); err != nil {
			return record.ColumnError(t.cols[k].Name, err)
		}
	}
	return nil
}

// split returns the texts of which key is a JSON array.
func (t *tableKey) split(key []byte) ([][]byte, error) {
	parts := splitPlain(t.parts[:0], key)
	if parts == nil {
		parts = t.splitJSON(key)
	}
	if len(parts) != len(t.key) {
		return nil, fault.SQL(fault.Invalid, "22P02", "the key of a record without a value must be a JSON array of %d strings, one for each column of the primary key: %s",
			len(t.key), excerpt.Quote(string(key[:min(len(key), 256)])))
	}
	return parts, nil
}

// splitPlain appends the strings of a JSON array that has no white space, and only ASCII without escapes. It returns nil for any other key.
func splitPlain(parts [][]byte, key []byte) [][]byte {
	for before := byte('['); len(key) >= 2 && key[0] == before && key[1] == '"'; before = ',' {
		end := 2
		for end < len(key) && key[end] != '"' && key[end] != '\\' && key[end] >= ' ' && key[end] < utf8.RuneSelf {
			end++
		}
		if end == len(key) || key[end] != '"' {
			return nil
		}
		if parts, key = append(parts, key[2:end:end]), key[end+1:]; string(key) == "]" {
			return parts
		}
	}
	return nil
}

// splitJSON returns the strings of a JSON array, or nil if key is something else or has too many.
func (t *tableKey) splitJSON(key []byte) [][]byte {
	if _, err := t.json.Document(key); err != nil {
		return nil
	}
	t.json.Reset(key)
	dec := t.json.Decoder
	if dec.PeekKind() != '[' {
		return nil
	}
	_, _ = dec.ReadToken() // the bracket: the document is well formed
	parts := t.parts[:0]
	t.scratch = t.scratch[:0]
	for dec.PeekKind() == '"' && len(parts) < len(t.key) {
		raw, err := dec.ReadValue()
		if err != nil {
			return nil
		}
		start := len(t.scratch)
		t.scratch = jsonscan.AppendUnescaped(t.scratch, raw[1:len(raw)-1])
		parts = append(parts, t.scratch[start:len(t.scratch):len(t.scratch)])
	}
	if dec.PeekKind() != ']' {
		return nil
	}
	return parts
}
