package ddl

import (
	"github.com/millrace/millrace/sql/parser/clause"
	"github.com/millrace/millrace/sql/parser/convert"
	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/syntax"
)

// createMetric parses what follows CREATE [OR REPLACE] METRIC.
func createMetric(c *cursor.Cursor, replace bool) (syntax.Statement, error) {
	v, err := createPlainView(c, replace)
	if err != nil {
		return nil, err
	}
	v.Metric = true
	return v, nil
}

// createRules parses what follows CREATE [OR REPLACE] RULES.
func createRules(c *cursor.Cursor, replace bool) (_ syntax.Statement, err error) {
	s := &syntax.CreateRules{Base: c.Base(), Replace: replace}
	if s.Name, err = clause.KafkaName(c, "the name of a rule file"); err != nil {
		return nil, err
	}
	options, err := clause.Options(c, []string{"stream", "notify"})
	for i := 0; i < len(options) && err == nil; i++ {
		if o := options[i]; o.Name == "stream" {
			s.Stream = o.Value
		} else {
			s.Notify, err = nameListOption(c.Src, o)
		}
	}
	if err != nil {
		return nil, err
	}
	if !c.Accept("as") {
		return nil, c.Expected("AS and the rules as a string")
	}
	if s.Content, err = clause.Value(c); err != nil {
		return nil, err
	}
	return s, c.Finish()
}

// dropRules parses what follows DROP RULES.
func dropRules(c *cursor.Cursor) (_ syntax.Statement, err error) {
	s := &syntax.DropRules{Base: c.Base(), IfExists: c.Accept("if", "exists")}
	if s.Name, err = clause.KafkaName(c, "the name of a rule file"); err != nil {
		return nil, err
	}
	return s, c.Finish()
}

// promQLPanel parses what follows AS PROMQL, and returns the query that stands for it.
func promQLPanel(c *cursor.Cursor, panelType string) (*syntax.Select, error) {
	expression, err := clause.Value(c)
	if err != nil {
		return nil, err
	}
	src := &syntax.Source{Text: syntax.PromQLPanel(expression, panelType)}
	if _, err := src.Scan(); err != nil {
		return nil, err
	}
	return convert.Select(src, 0, len(src.Text))
}
