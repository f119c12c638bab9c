package ddl

import (
	"github.com/millrace/millrace/sql/parser/clause"
	"github.com/millrace/millrace/sql/syntax"
)

func (p alterParser) alterConnector() (*syntax.AlterConnector, error) {
	s := &syntax.AlterConnector{Base: p.target.Base, Kind: p.target.Kind, Name: p.target.Name, IfExists: p.target.IfExists}
	if s.Paused = p.Accept("pause"); s.Paused {
		return s, p.Finish()
	}
	p.Accept("resume")
	options, err := clause.Options(p.Cursor, []string{"start"})
	if err != nil {
		return nil, err
	}
	for _, o := range options {
		if s.Start, s.StartAt = o.Value, o.ValueAt; s.Start == "" {
			return nil, p.Src.Fail(o.ValueAt, syntax.StateParameter, "write 'earliest', 'latest' or a time", "option start must not be empty")
		}
	}
	return s, p.Finish()
}

// resync parses the end of ALTER ... RESYNC.
func (p alterParser) resync() (syntax.Statement, error) {
	s := &syntax.Resync{Base: p.target.Base, Kind: p.target.Kind, Name: p.target.Name, IfExists: p.target.IfExists}
	switch p.target.Kind {
	case "":
		s.Kind = syntax.ObjectTable
	case syntax.ObjectSink, syntax.ObjectView:
	default:
		return nil, p.Src.Unsupported(p.Pos(), "RESYNC applies to captured tables, sinks and materialized views", "RESYNC of a %s is not supported", p.target.Kind)
	}
	p.Accept("resync")
	return s, p.Finish()
}
