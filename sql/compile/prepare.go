package compile

import (
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/dml"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/typing"
)

// Description is what is known of a statement before its parameters have values.
type Description struct {
	Params record.Schema // the inferred types of $1, $2 and so on, without names
	Output record.Schema // of a *Select's result and of RETURNING; nil for statements without rows
	// Origins has the object and column from which each output is copied. It is nil if that is unknown.
	Origins []plan.Origin
}

// Prepare describes a query or DML statement whose parameters have no values yet. The description of other statements has no columns. given has the
// types that the client declared for the first parameters; record.Unknown leaves one open. Errors are those of planning, and 42P18 for an unused
// parameter.
func Prepare(s syntax.Statement, given []record.Type, c sql.Catalog) (*Description, error) {
	ps := typing.OpenParameters(given)
	if e, ok := s.(*syntax.ExplainStatement); ok {
		if e.Statement == nil {
			return &Description{}, nil
		}
		d, err := Prepare(e.Statement, given, c)
		if err != nil {
			return nil, err
		}
		return &Description{Params: d.Params}, nil
	}
	out := &Description{}
	if err := out.describe(s, ps, c); err != nil {
		return nil, err
	}
	var err error
	if out.Params, err = ps.Inferred(syntax.SourceOf(s)); err != nil {
		return nil, err
	}
	return out, nil
}

// describe tells what a statement gives, and finds out the types of its parameters.
func (d *Description) describe(s syntax.Statement, ps *typing.Parameters, c sql.Catalog) (err error) {
	switch s := s.(type) {
	case *syntax.Select:
		d.Output, d.Origins, err = describeSelect(s, ps, c)
	case *syntax.Subscribe:
		if s.Query != nil {
			d.Output, _, err = describeSelect(s.Query, ps, c)
		}
	case *syntax.Erase:
		_, _, err = describeSelect(s.Rows, ps, c)
	case *syntax.Trace:
		_, _, err = describeSelect(s.Rows, ps, c)
	case *syntax.Insert, *syntax.Update, *syntax.Delete:
		var ch *dml.Change
		if ch, err = dml.PlanWithParameters(s, ps, c); err == nil {
			d.Output, d.Origins = ch.Returned, nil
		}
	case *syntax.Merge:
		for _, branch := range s.Branches {
			var ch *dml.Change
			if ch, err = dml.PlanWithParameters(branch, ps, c); err != nil {
				break
			}
			d.Output = ch.Returned // of all of them the same
		}
	case *syntax.WithChanges:
		err = s.Run(func(part syntax.Statement, _ bool) (syntax.Given, error) {
			err := d.describe(part, ps, c)
			return syntax.Given{Columns: d.Output}, err
		})
	}
	return err
}

// WithValues returns a copy of s with values for its parameters, starting with $1. A value of type record.Unknown is treated like a string literal.
// Surplus values are ignored.
func WithValues(s syntax.Statement, values []record.Value) syntax.Statement {
	switch s := s.(type) {
	case *syntax.Select:
		bound := *s
		bound.Params, bound.Bound = values, &syntax.Bound{Of: s}
		return &bound
	case *syntax.Insert:
		bound := *s
		bound.Params, bound.Bound = values, &syntax.Bound{Of: s}
		return &bound
	case *syntax.Update:
		bound := *s
		bound.Params, bound.Bound = values, &syntax.Bound{Of: s}
		return &bound
	case *syntax.Delete:
		bound := *s
		bound.Params, bound.Bound = values, &syntax.Bound{Of: s}
		return &bound
	case *syntax.WithChanges:
		bound := *s
		bound.Params = values
		return &bound
	case *syntax.Subscribe:
		bound := *s
		bound.Params = values
		return &bound
	case *syntax.Erase:
		bound := *s
		bound.Params = values
		return &bound
	case *syntax.Trace:
		bound := *s
		bound.Params = values
		return &bound
	case *syntax.Receive:
		bound := *s
		bound.Params = values
		return &bound
	case *syntax.ChangeJobs:
		bound := *s
		bound.Params = values
		return &bound
	case *syntax.ReportJobs:
		bound := *s
		bound.Params = values
		return &bound
	case *syntax.Merge:
		bound := *s
		bound.Branches = make([]syntax.Statement, len(s.Branches))
		for i, branch := range s.Branches {
			bound.Branches[i] = WithValues(branch, values)
		}
		if s.Source != nil {
			bound.Source = WithValues(s.Source, values).(*syntax.Select)
		}
		return &bound
	case *syntax.ExplainStatement:
		if s.Statement == nil {
			return s
		}
		bound := *s
		bound.Statement = WithValues(s.Statement, values)
		return &bound
	}
	return s
}
