package record

import (
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/internal/excerpt"
	"github.com/millrace/millrace/internal/fault"
)

// Enum is a type whose values are the texts of a list, in whose order they compare. A column that was declared so is one of TEXT, which takes no others.
type Enum struct {
	ID     uint64 // of the type in the catalog
	Name   string // as the catalog stores it
	Labels []string
}

// MaxEnumLabels bounds the labels of a type, which stand in the definition of each column of it.
const MaxEnumLabels = 1000

const enumPrefix = "enum("

// Declared is what the declaration of a column of the type says.
func (e *Enum) Declared() Declared { return Declared{Kind: DeclaredEnum, Enum: e} }

// text is the declaration as ParseDeclared reads it: enum(7,'mood','sad','ok').
func (e *Enum) text() string {
	if e == nil {
		return Text.String()
	}
	out := []byte(enumPrefix)
	out = strconv.AppendUint(out, e.ID, 10)
	for _, s := range append([]string{e.Name}, e.Labels...) {
		out = append(append(append(out, ",'"...), strings.ReplaceAll(s, "'", "''")...), '\'')
	}
	return string(append(out, ')'))
}

// parseEnum reads what text writes.
func parseEnum(text string) (Declared, bool) {
	id, rest, _ := strings.Cut(strings.TrimPrefix(text, enumPrefix), ",")
	e := &Enum{}
	var err error
	if e.ID, err = strconv.ParseUint(id, 10, 64); err != nil {
		return Declared{}, false
	}
	var all []string
	for strings.HasPrefix(rest, "'") {
		end := 1
		for end < len(rest) && (rest[end] != '\'' || end+1 < len(rest) && rest[end+1] == '\'') {
			if rest[end] == '\'' {
				end++
			}
			end++
		}
		if end >= len(rest) {
			return Declared{}, false
		}
		all = append(all, strings.ReplaceAll(rest[1:end], "''", "'"))
		rest = strings.TrimPrefix(rest[end+1:], ",")
	}
	if len(all) == 0 || rest != ")" {
		return Declared{}, false
	}
	e.Name, e.Labels = all[0], all[1:]
	return e.Declared(), e.text() == text
}

func (e *Enum) fit(v *Value) error {
	if slices.ContainsFunc(e.Labels, func(l string) bool { return l == string(v.Bytes) }) {
		return nil
	}
	return fault.SQL(fault.Invalid, "22P02", "invalid input value for enum %s: %s", e.Name, excerpt.Quote(string(v.Bytes)))
}

// Order returns the labels as a value of TEXT[], in which a value's place tells how it compares.
func (e *Enum) Order() Value {
	labels := NewColumn(Text, len(e.Labels))
	for _, l := range e.Labels {
		labels.AppendString(l)
	}
	return Value{Type: ArrayOf(Text), Bytes: AppendArray(nil, &labels)}
}

// TypeText is the declaration as people know it: a type that somebody has made by its name.
func (d Declared) TypeText() string {
	if d.Enum == nil {
		return d.String()
	}
	name := d.Enum.Name
	if strings.ContainsFunc(name, func(r rune) bool { return r != '_' && r != '.' && (r < 'a' || r > 'z') && (r < '0' || r > '9') }) {
		return `"` + strings.ReplaceAll(name, `"`, `""`) + `"`
	}
	return name
}
