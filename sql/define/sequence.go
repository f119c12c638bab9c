package define

import (
	"cmp"
	"math"

	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
)

// Sequence is the definition of a sequence.
type Sequence struct {
	Type                       string // smallint, integer or bigint
	Start, Increment, Min, Max int64
	Cycle                      bool
}

// sequenceLimits are the greatest numbers of the types; the least are theirs, negative, less one.
var sequenceLimits = map[string]int64{"smallint": math.MaxInt16, "integer": math.MaxInt32, "bigint": math.MaxInt64}

// SequenceOf applies options to the sequence was, or to the defaults if was is nil. An invalid option is an error (22023).
func SequenceOf(src *syntax.Source, o *syntax.SequenceOptions, was *Sequence) (Sequence, error) {
	out := Sequence{Type: "bigint", Increment: 1}
	if was != nil {
		out = *was
	}
	wrong := func(format string, args ...any) error {
		return src.Fail(o.At, syntax.StateParameter, "", format, args...)
	}
	before := sequenceLimits[out.Type]
	out.Type = cmp.Or(o.Type, out.Type)
	most := sequenceLimits[out.Type]
	if o.Increment != nil {
		if out.Increment = *o.Increment; out.Increment == 0 {
			return out, wrong("INCREMENT must not be zero")
		}
	}
	if o.Cycle != nil {
		out.Cycle = *o.Cycle
	}
	limit := func(have *int64, given *int64, none bool, formerly, now int64, name string) error {
		switch {
		case given != nil:
			*have = *given
		case was == nil || none || out.Type != was.Type && *have == formerly:
			*have = now
		}
		if *have > most || *have < -most-1 {
			return wrong("%s (%d) is out of range for sequence data type %s", name, *have, out.Type)
		}
		return nil
	}
	top, bottom := most, int64(1)
	if out.Increment < 0 {
		top, bottom = -1, -most-1
	}
	if err := cmp.Or(limit(&out.Max, o.Max, o.NoMax, before, top, "MAXVALUE"), limit(&out.Min, o.Min, o.NoMin, -before-1, bottom, "MINVALUE")); err != nil {
		return out, err
	}
	if out.Min >= out.Max {
		return out, wrong("MINVALUE (%d) must be less than MAXVALUE (%d)", out.Min, out.Max)
	}
	switch {
	case o.Start != nil:
		out.Start = *o.Start
	case was == nil && out.Increment > 0:
		out.Start = out.Min
	case was == nil:
		out.Start = out.Max
	}
	within := func(name string, n int64) error {
		switch {
		case n < out.Min:
			return wrong("%s value (%d) cannot be less than MINVALUE (%d)", name, n, out.Min)
		case n > out.Max:
			return wrong("%s value (%d) cannot be greater than MAXVALUE (%d)", name, n, out.Max)
		}
		return nil
	}
	if err := within("START", out.Start); err != nil || o.RestartAt == nil {
		return out, err
	}
	return out, within("RESTART", *o.RestartAt)
}

// ColumnSequence is the sequence of a serial or identity column.
type ColumnSequence struct {
	Column string
	Name   string // as it is stored; empty: as PostgreSQL names it
	Sequence
}

// ColumnSequences returns the sequences of the serial and identity columns that cannot use the table's own counter. That counter serves only the first
// column that counts up by one.
func ColumnSequences(t *syntax.CreateTable) ([]ColumnSequence, error) {
	var out []ColumnSequence
	for _, c := range t.NumberedApart() {
		seq, err := columnSequence(t.Src, &c)
		if err != nil {
			return nil, err
		}
		out = append(out, seq)
	}
	return out, nil
}

func columnSequence(src *syntax.Source, c *syntax.ColumnDef) (ColumnSequence, error) {
	o := c.Numbers
	if o == nil {
		o = &syntax.SequenceOptions{At: c.At}
	}
	if o.Type = "bigint"; c.Limit.Kind == record.DeclaredInteger || c.Limit.Kind == record.DeclaredSmallint {
		o.Type = c.Limit.String()
	}
	seq, err := SequenceOf(src, o, nil)
	return ColumnSequence{c.Name, o.Name, seq}, err
}
