package expr

import (
	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/dataflow/expr/timefn"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// Series is a call of a set-returning function, or several side by side (plan.RowsFrom), compiled.
type Series struct {
	// SetCall.Elements has the function's columns and then, WITH ORDINALITY, the ordinals. The caller of Each empties them.
	kernel.SetCall

	args       []kernel.Expression
	each       kernel.SetFunc
	parts      []*Series // of plan.RowsFrom: the functions, with the elements of one row
	ordinality bool
}

// MaxElements bounds the elements of one row in a live view: a row with that many keeps the first ones, and is counted as an error. It also
// bounds those that ROWS FROM puts side by side.
const MaxElements = 1 << 20

// NewSeries compiles the call of p over rows of schema in; see Compile.
func NewSeries(p *plan.Unnest, in record.Schema, of Statement, errs *kernel.Faults) (*Series, error) {
	locale, err := timefn.ResolveLocale(p.Locale)
	if err != nil {
		return nil, err
	}
	s := &Series{SetCall: kernel.SetCall{Locale: locale}, ordinality: p.Ordinality}
	for i := range p.Args {
		e, err := Compile(&p.Args[i], in, of, errs)
		if err != nil {
			return nil, err
		}
		s.args = append(s.args, e)
	}
	s.Args = make([]kernel.Vector, len(s.args))
	var columns []record.Type
	if p.Func == plan.RowsFrom {
		columns, err = s.sideBySide(p.Parts)
	} else {
		columns, err = s.function(p.Func)
	}
	if err != nil {
		return nil, err
	}
	if p.Ordinality {
		columns = append(columns[:len(columns):len(columns)], record.BigInt)
	}
	for _, t := range columns {
		s.Elements = append(s.Elements, record.NewColumn(t, 0))
	}
	return s, nil
}

// Eval computes the arguments for the rows of in, which Each is then asked for.
func (s *Series) Eval(in *record.Delta) {
	for i, e := range s.args {
		s.Args[i] = e.Eval(in)
	}
}

// Each calls next for each element of row i after appending it to Elements, until next returns false.
func (s *Series) Each(i int, next func() bool) error {
	if !s.ordinality {
		return s.each(&s.SetCall, i, next)
	}
	ordinal := int64(0)
	return s.each(&s.SetCall, i, func() bool {
		ordinal++
		s.Elements[len(s.Elements)-1].AppendInt(ordinal)
		return next()
	})
}

// Trim implements kernel.Parted.
func (s *Series) Trim() {
	for i, e := range s.args {
		e.Trim()
		s.Args[i] = kernel.Vector{}
	}
	for _, p := range s.parts {
		for c := range p.Elements {
			p.Elements[c].Trim()
		}
	}
	for c := range s.Elements {
		s.Elements[c].Trim()
	}
}

// function finds the function called name over s.args, and returns the types of its elements' columns.
func (s *Series) function(name string) ([]record.Type, error) {
	name += "("
	for i, e := range s.args {
		if i > 0 {
			name += ", "
		}
		name += e.Typ().String()
	}
	name += ")"
	f, ok := setFunction(name)
	if !ok {
		return nil, fault.New(fault.Unsupported, "dataflow: set-returning function %s does not exist", name)
	}
	s.each = f.New(&s.SetCall)
	return f.Columns, nil
}

// sideBySide makes the functions of plan.RowsFrom.
func (s *Series) sideBySide(parts []plan.UnnestPart) (columns []record.Type, err error) {
	from := 0
	for _, part := range parts {
		to := from + part.Args
		if part.Args < 0 || to > len(s.args) {
			return nil, kernel.BadPlan("%s has %d arguments, but its functions require more", plan.RowsFrom, len(s.args))
		}
		p := &Series{args: s.args[from:to], SetCall: kernel.SetCall{Args: s.Args[from:to], Locale: s.Locale}}
		types, err := p.function(part.Func)
		if err != nil {
			return nil, err
		}
		for _, t := range types {
			p.Elements = append(p.Elements, record.NewColumn(t, 0))
		}
		s.parts, columns, from = append(s.parts, p), append(columns, types...), to
	}
	s.each = s.allParts
	return columns, nil
}

// allParts is the series of plan.RowsFrom.
func (s *Series) allParts(_ *kernel.SetCall, i int, next func() bool) error {
	longest := 0
	for _, p := range s.parts {
		for c := range p.Elements {
			p.Elements[c].Reset()
		}
		n := 0
		if err := p.each(&p.SetCall, i, func() bool { n++; return n < MaxElements }); err != nil {
			return err
		}
		longest = max(longest, n)
	}
	for k := range longest {
		to := 0
		for _, p := range s.parts {
			for c := range p.Elements {
				if k < p.Elements[c].N {
					s.Elements[to].AppendFrom(&p.Elements[c], k)
				} else {
					s.Elements[to].AppendNull()
				}
				to++
			}
		}
		if !next() {
			break
		}
	}
	return nil
}
