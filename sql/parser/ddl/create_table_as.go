package ddl

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/sql/parser/clause"
	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/syntax"
)

// tableAs parses CREATE TABLE ... AS from behind IF NOT EXISTS; nil: it is a CREATE TABLE with columns of its own.
func tableAs(c *cursor.Cursor, ifNotExists bool) (*syntax.CreateTableAs, error) {
	start := c.Index
	t := &syntax.CreateTableAs{CreateView: syntax.CreateView{Base: c.Base(), IfNotExists: ifNotExists}}
	p := viewParser{c, &t.CreateView}
	if err := p.viewName(syntax.ObjectTable); err != nil || !slices.Contains([]string{"as", "with", "on"}, c.Peek()) {
		c.Index = start
		return nil, nil // whoever parses columns tells what is wrong
	}
	options, err := clause.Options(c, []string{"key", syntax.OptionPartitions})
	if err != nil {
		return nil, err
	}
	for _, o := range options {
		if o.Name == syntax.OptionPartitions {
			if t.Partitions, err = c.Src.PartitionCount(o); err != nil {
				return nil, err
			}
			continue
		}
		if t.Key, t.KeyAt = []string{}, o.ValueAt; o.Value == "" {
			continue
		}
		for _, name := range strings.Split(o.Value, ",") {
			t.Key = append(t.Key, strings.TrimSpace(name))
		}
	}
	if t.OnCommit, err = onCommit(c); err != nil {
		return nil, err
	}
	t.NoData = withData(c)
	return t, p.viewQuery()
}
