package dataflow

import (
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/record"
)

func (f *Fragment) Link(op int) *operator.Link { return &f.links[op] }

func (f *Fragment) HeldBytes() int { return f.errs.HeldBytes() }

func (f *Fragment) Projected(op int) *record.Delta { return &f.ops[op].(*project).rows }
