package inherit

import (
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// Translation presents the changes of an old view with the columns of its successor. It is not safe for concurrent use.
type Translation struct {
	mapper  *mapper
	columns int
}

// NewTranslation pairs the columns by name. An append-only successor could not retract a wrong row, so it gets exactly those that it keeps.
func NewTranslation(old, next *plan.Plan, steps Steps) (*Translation, error) {
	var m Mapping
	kept := steps[len(steps)-1].Output
	for i, f := range next.Output {
		e, _ := columnByName(old.Output, f, true)
		if kept != nil && old.Output.Index(f.Name) < 0 { // it may have had another name
			e = kept.Exprs[i]
		}
		m.Exprs = append(m.Exprs, e)
	}
	switch {
	case !next.IsAppendOnly():
	case kept != nil && old.IsAppendOnly():
		m = *kept
	default:
		m.Filter = new(booleanExpr(false))
	}
	mapper, err := newMapper(old.Output, m)
	return &Translation{mapper, len(next.Output)}, err
}

// Apply returns the translated rows, which are valid until the next call.
func (t *Translation) Apply(rows *record.Delta) (*record.Delta, error) {
	out, err := t.mapper.apply(rows, nil)
	if err != nil {
		return nil, err
	}
	return &record.Delta{N: out.N, Weights: out.Weights, Cols: out.Cols[:t.columns]}, nil
}
