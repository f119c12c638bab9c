package syntax

import (
	"slices"
	"strings"
)

// CreateTableAs is CREATE TABLE [IF NOT EXISTS] name [(columns)] [WITH (key = 'column, ...')] AS query [WITH [NO] DATA].
type CreateTableAs struct {
	CreateView
	Key   []string // nil: what the planner knows to identify a row; empty: none
	KeyAt int
	First int64

	OnCommit string // as CreateTable's
}

// FirstNumber is where the numbers of RowColumn begin, once the table is planned; 0: it has another key.
func (t *CreateTableAs) FirstNumber() int64 { return t.First }

// tableAs parses CREATE TABLE ... AS from behind IF NOT EXISTS; nil: it is a CREATE TABLE with columns of its own.
func (c *cursor) tableAs(ifNotExists bool) (*CreateTableAs, error) {
	start := c.i
	t := &CreateTableAs{CreateView: CreateView{Base: c.base(), IfNotExists: ifNotExists}}
	if err := c.viewName(&t.CreateView, ObjectTable); err != nil || !slices.Contains([]string{"as", "with", "on"}, c.word(c.i)) {
		c.i = start
		return nil, nil // whoever parses columns tells what is wrong
	}
	options, err := c.options([]string{"key", OptionPartitions})
	if err != nil {
		return nil, err
	}
	for _, o := range options {
		if o.Name == OptionPartitions {
			if t.Partitions, err = c.src.PartitionCount(o); err != nil {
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
	if t.OnCommit, err = c.onCommit(); err != nil {
		return nil, err
	}
	t.NoData = c.withData()
	return t, c.viewQuery(&t.CreateView)
}
