package ddl

import (
	"slices"

	"github.com/millrace/millrace/sql/parser/clause"
	"github.com/millrace/millrace/sql/parser/convert"
	"github.com/millrace/millrace/sql/syntax"
)

// changeableViewOptions are the options of a materialized view that are part of its definition, and that ALTER can change.
var changeableViewOptions = []string{"history", syntax.OptionRetention, syntax.OptionStateTTL}

// changesView reports whether the action of an ALTER is that of a syntax.ChangeView.
func (p alterParser) changesView() bool {
	w := p.Peek()
	return p.target.Kind == syntax.ObjectView && (w == "continue" || w == "recompute" || w == "revert" ||
		w == "rename" && !slices.Contains([]string{"to", "constraint", ""}, p.Word(p.Index+1)) || (w == "set" || w == "reset") && slices.Contains(changeableViewOptions, p.Word(p.Index+2)))
}

func (p alterParser) changeView() (_ syntax.Statement, err error) {
	s := &syntax.ChangeView{Base: p.target.Base, Name: p.target.Name, IfExists: p.target.IfExists}
	if s.AllowLoss, err = trailingAllowLoss(p.Cursor); err != nil {
		return nil, err
	}
	view := &syntax.CreateView{Base: p.Base()}
	switch {
	case p.Accept("continue"):
		s.Query = view
		return s, viewParser{p.Cursor, view}.viewQuery()
	case p.Accept("recompute"):
		if !p.Accept("where") || p.Done() {
			return nil, p.Expected("WHERE and a condition on the view's keys or windows")
		}
		s.Where = syntax.Span{From: p.Pos(), To: p.End()}
		_, err = convert.Expression(p.Src, s.Where, "condition")
		return s, err
	case p.Accept("rename"):
		s.Rename, err = p.renamedColumn()
	case p.Accept("revert"):
		s.Revert = true
	case p.Accept("reset"):
		s.Reset = true
		s.Options, err = optionNames(p.Cursor, changeableViewOptions)
	case p.Accept("set"):
		s.Options, err = clause.OptionList(p.Cursor, changeableViewOptions)
		for i := 0; err == nil && i < len(s.Options); i++ {
			err = setViewOption(view, s.Options[i])
		}
	}
	if err != nil {
		return nil, err
	}
	return s, p.Finish()
}

func (p alterParser) rebuildView() (_ syntax.Statement, err error) {
	s := &syntax.RebuildView{Base: p.target.Base, Name: p.target.Name, IfExists: p.target.IfExists}
	if s.AllowLoss, err = trailingAllowLoss(p.Cursor); err != nil {
		return nil, err
	}
	return s, p.Finish()
}
