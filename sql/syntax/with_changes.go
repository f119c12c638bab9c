package syntax

import "github.com/millrace/millrace/record"

// WithChanges is SELECT, INSERT, UPDATE or DELETE after WITH queries that change rows. All parts see the rows as they were before the statement.
type WithChanges struct {
	Base
	Statement Statement
}

// Given is rows that are known: what RETURNING of a WITH query has given.
type Given struct {
	Name    string
	Columns record.Schema // nil: the query has no RETURNING
	Rows    *record.Delta // of weight 1; nil: none
}

// WrapChanges returns a WithChanges if a WITH query of the statement modifies data, and otherwise the statement itself.
func WrapChanges(st Statement, base Base) Statement {
	for _, d := range *withOf(st) {
		if d.Change != nil {
			return &WithChanges{base, st}
		}
	}
	return st
}

// withOf returns the queries of a statement's WITH.
func withOf(st Statement) *[]*CteDef {
	switch s := st.(type) {
	case *Select:
		return &s.With
	case *Insert:
		if s.Query != nil {
			return &s.Query.With
		}
	case *Update:
		return &s.Rows.With
	case *Delete:
		return &s.Rows.With
	}
	return new([]*CteDef)
}

// copyOf returns a copy of which withOf may be changed, and the parameters' values are given.
func copyOf(st Statement, params []record.Value) Statement {
	switch s := st.(type) {
	case *Select:
		out := *s
		out.Params = params
		return &out
	case *Insert:
		out := *s
		if out.Params = params; s.Query != nil {
			query := *s.Query
			out.Query = &query
		}
		return &out
	case *Update:
		out, rows := *s, *s.Rows
		out.Params, out.Rows = params, &rows
		return &out
	case *Delete:
		out, rows := *s, *s.Rows
		out.Params, out.Rows = params, &rows
		return &out
	}
	return st
}

// Run hands the parts to do, one after the other: first the queries that change rows, at last the statement itself, each with those before it in its
// WITH. What do returns of a query stands for it from then on.
func (s *WithChanges) Run(do func(part Statement, last bool) (Given, error)) error {
	var before []*CteDef
	for _, d := range *withOf(s.Statement) {
		if d.Change == nil {
			before = append(before, d)
			continue
		}
		part := copyOf(d.Change, s.Params)
		own := withOf(part)
		*own = append(before[:len(before):len(before)], *own...)
		rows, err := do(part, false)
		if err != nil {
			return err
		}
		known := *d
		rows.Name = d.Name
		known.Change, known.Query = nil, &Select{Base: s.Base, At: d.Pos(), Given: &rows}
		before = append(before, &known)
	}
	last := copyOf(s.Statement, s.Params)
	*withOf(last) = before
	_, err := do(last, true)
	return err
}
