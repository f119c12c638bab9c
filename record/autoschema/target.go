package autoschema

import (
	"bytes"
	"encoding/json/jsontext"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
)

const (
	// extraColumn is the JSONB column for fields that have no column or do not fit theirs.
	extraColumn = "extra"
	// deletedField marks a record of a table as a tombstone.
	deletedField = "_deleted"
)

// Target maps the fields of one request to the columns of a stream or table. It is not safe for concurrent use.
//
// A field without a column goes to the overflow column. If there is none, a JSON stream keeps the field in the stored record, and anything else rejects the record.
type Target struct {
	Def      *streamv1.Stream
	Columns  []record.Field
	byName   map[string]int // columns by their names, and by the field names that have been looked up; -1 if there is none
	Extra    int            // the index of extraColumn, or -1
	Overflow int            // Extra, or the overflow column of a standard stream, or -1
	standard *Shape         // the shape of logs, metrics or traces if the stream has all its columns

	order record.DateOrder // of the stream

	IgnoreUnknown bool            // the sender allows fields to be dropped
	Timed         bool            // the protocol gives every row a time
	undeclared    map[string]bool // up to MaxReported of the fields that are kept only in the stored record

	holder []int // for each column, 1 + the index of the cell that fills it
	rest   []int // the indexes of the other cells
}

// NewTarget returns the Target for a stream or table.
func NewTarget(def *streamv1.Stream) *Target {
	t := &Target{Def: def, byName: map[string]int{}, Extra: -1, Overflow: -1, holder: make([]int, len(def.Columns)), undeclared: map[string]bool{}}
	t.order, _ = record.ParseDateOrder(def.Reading.GetDateOrder())
	for i, c := range def.Columns {
		typ, _ := record.ParseType(c.Type)
		t.Columns = append(t.Columns, record.Field{Name: c.Name, Type: typ})
		t.byName[c.Name] = i
		if c.Name == extraColumn && typ == record.JSONB {
			t.Extra, t.Overflow = i, i
		}
	}
	for _, sh := range []*Shape{LogsShape, MetricsShape, TracesShape} {
		if t.Overflow < 0 && t.hasColumns(sh) {
			t.standard, t.Overflow = sh, t.byName[sh.overflow]
			for name, column := range sh.aliases {
				if t.Column(name) < 0 {
					t.byName[name] = t.byName[column]
				}
			}
		}
	}
	return t
}

func (t *Target) hasColumns(sh *Shape) bool {
	return !slices.ContainsFunc(sh.Columns, func(c Column) bool {
		i, ok := t.byName[c.Name]
		return !ok || t.Columns[i].Type != c.Type
	})
}

// Column returns the column for a field name, or -1.
func (t *Target) Column(name string) int {
	i, known := t.byName[name]
	if known {
		return i
	}
	i = slices.IndexFunc(t.Columns, func(f record.Field) bool { return strings.EqualFold(f.Name, name) })
	if i < 0 {
		plain := PlainName(name)
		i = slices.IndexFunc(t.Columns, func(f record.Field) bool { return f.Name == plain })
	}
	t.byName[name] = i
	return i
}

// declares reports whether the stream's decoder reads a field of a stored record. Unlike column, it knows no aliases.
func (t *Target) declares(name string) bool {
	i := t.Column(name)
	return i >= 0 && strings.EqualFold(t.Columns[i].Name, name)
}

func (t *Target) isTable() bool { return len(t.Def.PrimaryKey) > 0 }

func (t *Target) isTombstoneFlag(field string) bool { return field == deletedField && t.isTable() }

// keepsRecords reports whether a field survives in the stored record without a column. A table keeps only its rows.
func (t *Target) keepsRecords() bool { return t.Def.Format == formats.JSON && !t.isTable() }

// checkUndeclared returns an error if storing a record would lose a field, or would yield a row of NULLs. field has no column, and filled reports whether another field has one.
func (t *Target) checkUndeclared(field string, filled bool) error {
	name := Abbreviate([]byte(field))
	switch {
	case t.IgnoreUnknown:
		return nil
	case !t.keepsRecords():
		return fault.New(fault.Invalid, "field %q has no column in %q; add that column or a column extra JSONB, or send unknown_fields=ignore to drop such fields", name, t.Def.Name)
	case !filled:
		return fault.New(fault.Invalid, "none of the record's fields, such as %q, has a column in %q; add such a column or a column extra JSONB", name, t.Def.Name)
	}
	return nil
}

func (t *Target) noteUndeclared(field string) {
	if len(t.undeclared) < MaxReported && t.keepsRecords() {
		t.undeclared[Abbreviate([]byte(field))] = true
	}
}

// UndeclaredFields returns the fields without a column in the records that were accepted, in order.
func (t *Target) UndeclaredFields() []string { return slices.Sorted(maps.Keys(t.undeclared)) }

// CheckDocument applies checkUndeclared to a JSON object that is stored as it came.
func (t *Target) CheckDocument(dec *jsontext.Decoder, document []byte) error {
	var unknown []string
	filled := false
	err := EachMember(dec, document, func(name string, value []byte) {
		if t.declares(name) || t.isTombstoneFlag(name) {
			filled = true
		} else if value[0] != 'n' {
			unknown = append(unknown, name)
		}
	})
	if err != nil || len(unknown) == 0 {
		return err
	}
	if err := t.checkUndeclared(unknown[0], filled); err != nil {
		return err
	}
	for _, name := range unknown {
		t.noteUndeclared(name)
	}
	return nil
}

// assign chooses the cell for each column. A field with exactly the column's name takes precedence over the others.
func (t *Target) assign(r *Row) {
	clear(t.holder)
	for i := range r.cells {
		at := t.Column(r.cells[i].Name)
		if at < 0 || at == t.Extra || t.isTombstoneFlag(r.cells[i].Name) {
			continue
		}
		if name, held := t.Columns[at].Name, t.holder[at]; held == 0 || r.cells[i].Name == name && r.cells[held-1].Name != name {
			t.holder[at] = i + 1
		}
	}
}

// AppendName starts a member of the object that dst ends with.
func AppendName(dst []byte, name string) []byte {
	if dst[len(dst)-1] != '{' {
		dst = append(dst, ',')
	}
	return append(record.AppendJSONValue(dst, TextValue(name)), ':')
}

// AppendRecord appends a row as a JSON object for the stream. It fails only for a stream without an overflow column.
func (t *Target) AppendRecord(dst []byte, r *Row) ([]byte, error) {
	t.assign(r)
	t.rest = t.rest[:0]
	dst = append(dst, '{')
	var own [2]int // where dst has the row's own value for the overflow column
	filled := false
	for i := range r.cells {
		c := &r.cells[i]
		if t.isTombstoneFlag(c.Name) {
			dst = append(AppendName(dst, c.Name), c.JSON...)
			continue
		}
		at := t.Column(c.Name)
		if at < 0 || t.holder[at] != i+1 {
			t.rest = append(t.rest, i)
			continue
		}
		before := len(dst)
		var fits bool
		dst, fits = appendAs(AppendName(dst, t.Columns[at].Name), c, t.Columns[at].Type, t.order)
		if !fits && t.Overflow >= 0 && !(t.standard != nil && t.Columns[at].Type == record.Double && isQuotedNumber(c.JSON)) {
			dst = dst[:before]
			t.rest = append(t.rest, i)
		} else if at == t.Overflow {
			own = [2]int{before, len(dst)}
		}
		filled = filled || !c.Implied && !(t.Timed && c.Name == "time")
	}
	switch {
	case len(t.rest) == 0:
		return append(dst, '}'), nil
	case t.Overflow < 0:
		return t.appendUndeclared(dst, r, filled)
	}
	if own[1] > 0 {
		if dst[own[0]] != ',' && own[1] < len(dst) {
			own[1]++ // it was the first member, so the comma after it goes too
		}
		dst = slices.Delete(dst, own[0], own[1])
	}
	return append(t.appendOverflow(dst, r), '}'), nil
}

func isQuotedNumber(value []byte) bool {
	_, err := strconv.ParseFloat(string(bytes.Trim(value, `"`)), 64)
	return err == nil
}

// appendOverflow appends the overflow column: the members of the row's own value for it, and the cells that have no column.
func (t *Target) appendOverflow(dst []byte, r *Row) []byte {
	dst = append(AppendName(dst, t.Columns[t.Overflow].Name), '{')
	taken := make(MemberNames, len(t.rest))
	if i := t.holder[t.Overflow] - 1; i >= 0 && r.cells[i].JSON[0] != '{' {
		t.rest = append(t.rest, i)
	} else if i >= 0 {
		_ = EachMember(new(jsontext.Decoder), r.cells[i].JSON, func(name string, value []byte) { // a cell is valid JSON
			dst = append(AppendName(dst, taken.Unique(name)), value...)
		})
	}
	for _, i := range t.rest {
		dst = append(AppendName(dst, taken.Unique(r.cells[i].Name)), r.cells[i].original()...)
	}
	return append(dst, '}')
}

// appendUndeclared ends a record with the cells that have no column, if the stream can keep them.
func (t *Target) appendUndeclared(dst []byte, r *Row, filled bool) ([]byte, error) {
	taken := make(MemberNames, len(t.rest))
	for _, i := range t.rest {
		c := &r.cells[i]
		if !c.Implied {
			if err := t.checkUndeclared(c.Name, filled); err != nil {
				return nil, err
			}
		}
		if t.keepsRecords() && !t.IgnoreUnknown {
			name := taken.Unique(c.Name)
			for t.declares(name) { // the decoder would read it instead of the column's cell
				name = taken.Unique(c.Name)
			}
			dst = append(AppendName(dst, name), c.original()...)
		}
	}
	return append(dst, '}'), nil
}

// MemberNames counts the uses of the member names of an object.
type MemberNames map[string]int

// Unique returns a name that the object does not have yet: name, name_1, name_2 and so on. JSONB keeps only the last of equal names.
func (n MemberNames) Unique(name string) string {
	free := name
	for n[free] > 0 {
		free = name + "_" + strconv.Itoa(n[name])
		n[name]++
	}
	n[free]++
	return free
}
