package ddl

import (
	"github.com/millrace/millrace/sql/parser/clause"
	"github.com/millrace/millrace/sql/parser/convert"
	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/token"
)

// viewParser parses the name and the query of a view, an alert or CREATE TABLE AS.
type viewParser struct {
	*cursor.Cursor
	view *syntax.CreateView
}

var viewOptions = []string{
	"emit", "start", "history", syntax.OptionRetention, syntax.OptionStateTTL, syntax.OptionPartitions, syntax.OptionProto, syntax.OptionDescriptor, syntax.OptionMessage,
}

// maxLifetime bounds retention and state_ttl, in microseconds: 1,000 years, so that adding one to a tick cannot overflow.
const maxLifetime = 1000 * 365 * 24 * 3600 * 1_000_000

// maxHistory bounds the option history, in microseconds: 30 days.
const maxHistory = 30 * 24 * 3600 * 1_000_000

// replaceView parses what follows CREATE OR REPLACE MATERIALIZED VIEW.
func replaceView(c *cursor.Cursor) (*syntax.CreateView, error) {
	if at := c.Pos(); acceptIfNotExists(c) {
		return nil, c.Src.Fail(at, syntax.StateSyntax, "use only one of them", "syntax error: OR REPLACE cannot be combined with IF NOT EXISTS")
	}
	v, err := createView(c)
	if err == nil {
		v.Replace = true
	}
	return v, err
}

func createView(c *cursor.Cursor) (*syntax.CreateView, error) {
	noData := withData(c) // which the text that is kept doesn't have
	v := &syntax.CreateView{Base: c.Base(), IfNotExists: acceptIfNotExists(c), NoData: noData}
	p := viewParser{c, v}
	if err := p.viewName(syntax.ObjectPlainView); err != nil {
		return nil, err
	}
	var err error
	if v.Options, err = p.options(viewOptions); err != nil {
		return nil, err
	}
	for _, o := range v.Options {
		if err := setViewOption(v, o); err != nil {
			return nil, err
		}
	}
	if at := c.Pos(); c.Accept("emit", "on", "window", "close") { // RisingWave takes it here, too
		v.EmitFinal, v.EmitAt = true, at
	}
	return v, p.viewQuery()
}

// viewName parses the name of a view or an alert, and those of its columns.
func (p viewParser) viewName(what syntax.ObjectKind) (err error) {
	if p.view.Name, p.view.NameAt, err = clause.NewRelation(p.Cursor, "the "+string(what)+"'s name"); err != nil {
		return err
	}
	p.view.NameEnd = p.Tokens[p.Index-1].To
	if err := syntax.CheckNameWithin(p.Src, p.view.NameAt, p.view.Name, syntax.MaxStoredName); err != nil {
		return err
	}
	if !p.AcceptToken(token.Open) {
		return nil
	}
	for {
		name, pos, err := p.Name("a column")
		if err != nil {
			return err
		}
		p.view.Columns = append(p.view.Columns, syntax.ColumnRef{At: syntax.At(pos), Name: name})
		if p.AcceptToken(token.Close) {
			return nil
		}
		if err := p.Require(token.Comma, `"," or ")"`); err != nil {
			return err
		}
	}
}

// withData takes WITH [NO] DATA off the end.
func withData(c *cursor.Cursor) (no bool) {
	n := len(c.Tokens)
	if no = c.HasWords(n-3, []string{"with", "no", "data"}); no {
		c.Tokens = c.Tokens[:n-3]
	} else if c.HasWords(n-2, []string{"with", "data"}) {
		c.Tokens = c.Tokens[:n-2]
	}
	return no
}

// viewQuery parses AS and the query.
func (p viewParser) viewQuery() (err error) {
	if !p.Accept("as") {
		return p.Expected("AS and the query")
	}
	if p.Done() {
		return p.Expected("the query")
	}
	if i := len(p.Tokens) - 1; p.Word(i) == "data" && (p.Word(i-1) == "with" || p.Word(i-1) == "no") {
		return p.Src.Unsupported(p.Tokens[i].From, "use the option start = 'now' to process only new records", "WITH [NO] DATA is not supported")
	}
	end := p.End()
	p.view.QueryAt = p.Pos()
	for _, words := range [][]string{{"emit", "changes"}, {"emit", "on", "window", "close"}} { // ksqlDB's and RisingWave's
		if first := len(p.Tokens) - len(words); first > p.Index && p.HasWords(first, words) {
			if end = p.Tokens[first-1].To; len(words) == 4 {
				p.view.EmitFinal, p.view.EmitAt = true, p.Tokens[first].From
			}
		}
	}
	if isRecursiveView(p.Cursor) {
		return p.recursiveQuery(end)
	}
	p.view.Query, err = convert.Select(p.Src, p.Pos(), end)
	return err
}

func setViewOption(v *syntax.CreateView, o syntax.Option) error {
	value := syntax.LowerASCII(o.Value)
	var err error
	switch {
	case o.Name == syntax.OptionPartitions:
		v.Partitions, err = v.Src.PartitionCount(o)
		v.PartitionsAt, v.PartitionsEnd = o.ValueAt, o.ValueEnd
	case o.Name == syntax.OptionRetention:
		v.Retention, err = lifetime(v, o)
		v.RetentionAt = o.At
	case o.Name == syntax.OptionStateTTL:
		v.StateTTL, err = lifetime(v, o)
		v.StateTTLAt = o.At
	case o.IsOfMessage(): // define.TopicMessage reads it
	case o.Name == "emit" && value == "final":
		v.EmitFinal, v.EmitAt = true, o.At
	case o.Name == "emit" && value == "change":
	case o.Name == "emit":
		return v.Src.Fail(o.ValueAt, syntax.StateParameter, "use 'change' or 'final'", "invalid value %q for option emit", o.Value)
	case o.Name == "history":
		us, err := v.Src.Duration(o.ValueAt, o.Value)
		if err == nil && (us <= 0 || us > maxHistory) {
			err = v.Src.Fail(o.ValueAt, syntax.StateParameter, "it must be greater than zero and at most 30 days", "history of %q is out of range", o.Value)
		}
		v.History = us
		return err
	case value == "now":
		v.StartNow = true
	case value == "beginning":
	default:
		return v.Src.Fail(o.ValueAt, syntax.StateParameter, "use 'beginning' or 'now'", "invalid value %q for option start", o.Value)
	}
	return err
}

// lifetime reads the value of retention or state_ttl, as microseconds.
func lifetime(v *syntax.CreateView, o syntax.Option) (int64, error) {
	us, err := v.Src.Duration(o.ValueAt, o.Value)
	if err == nil && (us == 0 || us > maxLifetime) {
		err = v.Src.Fail(o.ValueAt, syntax.StateParameter, "it must be above 0 and at most 1,000 years; omit the option for no limit", "%s of %q is out of range", o.Name, o.Value)
	}
	return us, err
}

// createPlainView parses what follows VIEW.
func createPlainView(c *cursor.Cursor, replace bool) (*syntax.CreatePlainView, error) {
	v := &syntax.CreatePlainView{CreateView: syntax.CreateView{Base: c.Base(), Replace: replace}}
	p := viewParser{c, &v.CreateView}
	if err := p.viewName(syntax.ObjectPlainView); err != nil {
		return nil, err
	}
	if v.OptionsAt.From = c.Pos(); c.Accept("with") {
		var err error
		if _, v.ViewOptions, err = plainViewOptions(c); err != nil {
			return nil, err
		}
	}
	v.OptionsAt.To = c.Pos()
	if i := len(c.Tokens) - 1; c.Word(i) == "option" && c.Word(i-1) == "check" {
		return nil, c.Src.Unsupported(c.Tokens[i-1].From, "insert into the tables that it reads", "WITH CHECK OPTION is not supported")
	}
	err := p.viewQuery()
	if err == nil && v.EmitFinal {
		return nil, c.Src.Unsupported(v.EmitAt, "use CREATE MATERIALIZED VIEW", "EMIT ON WINDOW CLOSE requires a materialized view")
	}
	return v, err
}
