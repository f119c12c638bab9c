package txn

import (
	"context"
	"fmt"

	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/compile"
	"github.com/millrace/millrace/sql/dml"
	"github.com/millrace/millrace/sql/syntax"
)

// Merge runs MERGE.
func (wr *Writer) Merge(ctx context.Context, st *syntax.Merge, out result.Output) (string, error) {
	memory := wr.engine.memory.Begin(ctx)
	defer memory.End()
	total := int64(0)
	var returned []*bufferedOutput
	volatile := false
	err := wr.tc.runCompound(ctx, func() error {
		total, returned = 0, nil
		changed := map[string]*changedRow{} // by the earlier branches
		for i, branch := range st.Branches {
			plan := func(c sql.Catalog) (*dml.Change, error) {
				if i == 0 && st.Source != nil {
					volatile = compile.IsVolatile(st.Source, c)
				}
				return dml.PlanMergeBranch(branch, c)
			}
			c, err := wr.runChange(ctx, plan, nil, memory)
			if err != nil {
				return err
			}
			total += c.changed
			held := &bufferedOutput{memory: memory}
			if err := c.returned.send(held); err != nil {
				return err
			}
			returned = append(returned, held)
			for _, r := range c.own.rows {
				if changed[r.key] != nil && c.ch.Kind != dml.ChangeInsert {
					return errTwice
				}
				changed[r.key] = r
			}
		}
		return nil
	})
	if err != nil {
		return "", err
	}
	if volatile {
		wr.tc.warn("MERGE reads its source once for each WHEN clause, and the source calls a volatile function, so the clauses can see different rows; " +
			"store the source in a temporary table first")
	}
	for i, held := range returned {
		if held.columns == nil {
			break // there is no RETURNING
		}
		if i == 0 {
			err = out.Schema(held.columns)
		}
		if err == nil {
			err = out.Rows(held.rows)
		}
		if err != nil {
			return "", err
		}
	}
	return fmt.Sprintf("MERGE %d", total), nil
}

var errTwice = fault.SQL(fault.Invalid, "21000", "MERGE command cannot affect row a second time; ensure that not more than one source row matches any one target row")

// WithChanges runs a statement after WITH queries that change rows.
func (wr *Writer) WithChanges(ctx context.Context, st *syntax.WithChanges, out result.Output) (tag string, err error) {
	memory := wr.engine.memory.Begin(ctx)
	defer memory.End()
	var result *bufferedOutput
	err = wr.tc.runCompound(ctx, func() error {
		return st.Run(func(part syntax.Statement, last bool) (syntax.Given, error) {
			held := &bufferedOutput{Output: out, memory: memory}
			var err error
			switch part := part.(type) {
			case *syntax.Select:
				tag, err = wr.reader.Query(ctx, part, held)
			case *syntax.Insert:
				tag, err = wr.Insert(ctx, part, held)
			default:
				tag, err = wr.Change(ctx, part, held)
			}
			result = held
			return syntax.Given{Columns: held.columns, Rows: held.rows}, err
		})
	})
	if err != nil || result.columns == nil {
		return tag, err
	}
	if err := out.Schema(result.columns); err != nil {
		return "", err
	}
	return tag, out.Rows(result.rows)
}

// bufferedOutput holds rows until the statement has committed.
type bufferedOutput struct {
	result.Output // for notices
	memory        *reading.Holding
	columns       record.Schema
	rows          *record.Delta
}

func (o *bufferedOutput) Schema(s record.Schema) error {
	o.columns, o.rows = s, record.NewDelta(s, 0)
	return nil
}

func (o *bufferedOutput) Rows(d *record.Delta) error {
	if err := o.memory.Add(d.Bytes()); err != nil {
		return err
	}
	for i := range d.N {
		for range d.Weight(i) {
			o.rows.AppendRow(d, i, 1)
		}
	}
	return nil
}
