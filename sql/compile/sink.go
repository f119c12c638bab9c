package compile

import (
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/bind"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/planner"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// SinkInput is the input of a sink.
type SinkInput struct {
	Object uint64 // id of a view, table or stream
	Name   string
	// Plan, if set, computes the sink's rows from the records of a stream; see plan.ByRecord. Query is its text.
	Plan      *plan.Plan
	Query     string
	DependsOn []uint64 // the IDs of all objects that the sink uses
	Warning   string   // see LocaleWarning
}

// PlanSink resolves the relation that a sink reads, or plans its query.
func PlanSink(s *syntax.CreateSink, c sql.Catalog) (*SinkInput, error) {
	if s.Query != nil {
		return sinkQuery(s, s.Query, c)
	}
	o, ok := c.Lookup(s.Reads)
	switch {
	case !ok:
		return nil, s.Src.Fail(s.ReadsAt, syntax.StateNoRelation, syntax.Suggest(s.Reads, c.Names()), "unknown stream, table or view %q", s.Reads)
	case o.Kind != syntax.ObjectPlainView:
		return &SinkInput{Object: o.ID, Name: o.Name, DependsOn: []uint64{o.ID}}, sql.Allow(c, o, access.Select, nil)
	}
	all, err := parser.Parse("SELECT * FROM " + syntax.NameText(o.Name))
	if err != nil {
		return nil, err
	}
	in, err := sinkQuery(s, all[0].(*syntax.Select), c)
	if err != nil {
		return nil, bind.ViewError(s.Src, s.ReadsAt, s.Reads, err)
	}
	return in, nil
}

// sinkQuery plans a query whose rows are sent as they come, and kept nowhere.
func sinkQuery(s *syntax.CreateSink, q *syntax.Select, c sql.Catalog) (*SinkInput, error) {
	a := bind.NewAnalyzer(q.Src, c, nil)
	a.Live = true
	checked, err := a.Query(q)
	if err != nil {
		return nil, err
	}
	if err := nameOutputs(&syntax.CreateView{Base: q.Base, Query: q}, checked); err != nil {
		return nil, err
	}
	oneLog(checked.Rel)
	p, err := planner.View(&a.Analysis, checked)
	if err != nil {
		return nil, err
	}
	ops, ok := p.ByRecord()
	if !ok {
		view := syntax.NameText(s.Name + "_rows")
		return nil, q.Src.Unsupported(q.At, "materialize the query first: CREATE MATERIALIZED VIEW "+view+" AS SELECT ...; CREATE SINK "+syntax.NameText(s.Name)+" FROM "+view+" WITH (...)",
			"a sink's query can only filter and transform individual records of one stream")
	}
	scan := ops[0].Scan
	return &SinkInput{Object: scan.Object, Name: scan.Name, Plan: p, Query: q.Text(), DependsOn: a.DependsOn(), Warning: LocaleWarning(s.Name, q, c)}, nil
}

// oneLog has a topic's records read as those of one log: who follows a stream reads all that it has.
func oneLog(r *tree.Rel) {
	if r.Kind == tree.RelScan {
		scan, object := *r.Scan, *r.Scan.Object
		object.Lanes, object.Partitions = nil, 0
		scan.Object, r.Scan = &object, &scan
	}
	if r.Kind == tree.RelShared {
		oneLog(r.Shared.Def.Rel)
	}
	for _, in := range r.In {
		oneLog(in)
	}
}
