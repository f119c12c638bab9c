package ddl

import "github.com/millrace/millrace/sql/syntax"

func (p alterParser) alterReplacement() (syntax.Statement, error) {
	s := &syntax.AlterReplacement{Base: p.target.Base, Kind: p.target.Kind, Name: p.target.Name, IfExists: p.target.IfExists, Cancel: p.Accept("cancel", "replacement")}
	if !s.Cancel && !p.Accept("wait", "for", "replacement") {
		return nil, p.Expected("WAIT FOR REPLACEMENT or CANCEL REPLACEMENT")
	}
	return s, p.Finish()
}
