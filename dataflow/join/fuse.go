package join

import (
	"slices"

	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// directSink is the sink of a join whose rows pass only through projections of plain columns. A join's rows are wide and
// numerous, so it writes them there without an intermediate copy.
type directSink struct {
	*operator.Sink
	at      []int            // by column of the join's output, the sink's; -1: it isn't there
	need    []bool           // those that are
	through []*operator.Link // from the join to the sink
}

// Fuse lets the join, which is ops[i], skip copies that the operators after it do not need. The stage's links must be connected.
func (j *Operator) Fuse(ops []plan.Op, links []operator.Link, i int) {
	if !j.pairs {
		return
	}
	if to := links[i].Readers(); len(to) == 1 {
		if next, ok := to[0].(operator.Prefilter); ok && next.FilterColumns() != nil {
			j.next, j.choice = next, make([]bool, len(ops[i].Schema))
			for _, c := range next.FilterColumns() {
				j.choice[c] = true
			}
		}
	}
	if !j.sides[0].watched && !j.sides[1].watched { // rows without a partner need NULLs
		j.direct = findDirectSink(ops, links, i)
	}
}

// findDirectSink returns where the rows of join i go; nil: something is between it and the sink.
func findDirectSink(ops []plan.Op, links []operator.Link, i int) *directSink {
	d := &directSink{at: batch.AllColumns(len(ops[i].Schema))}
	for {
		l := &links[i]
		d.through = append(d.through, l)
		if l.DirectSink() != nil {
			d.Sink = l.DirectSink()
			for _, at := range d.at {
				d.need = append(d.need, at >= 0)
			}
			return d
		}
		next := slices.IndexFunc(ops, func(op plan.Op) bool { return slices.Contains(op.Inputs, i) })
		if len(l.Readers()) != 1 || next < 0 || ops[next].Kind != plan.OpProject {
			return nil
		}
		now := make([]int, len(d.at))
		buffer.Fill(now, -1)
		for to, e := range ops[next].Project.Exprs {
			if e.Kind != plan.ExprCol {
				return nil
			}
			from := slices.Index(d.at, e.Col)
			if from < 0 || now[from] >= 0 { // a column that is there twice has no one place
				return nil
			}
			now[from] = to
		}
		i = next
		d.at = now
	}
}

// choosePairs leaves those of p's pairs that the next operator wants.
func (j *Operator) choosePairs(p *pairList) error {
	if err := j.gatherBoth(p, j.choice); err != nil {
		return err
	}
	j.rows.N, j.rows.Weights = len(p.left), p.weights
	pick, err := j.next.Filter(&j.rows)
	if err != nil {
		return err
	}
	j.out.Count(uint64(len(p.left) - len(pick)))
	p.keep(pick)
	return nil
}

// writePairs copies p's pairs to the sink.
func (j *Operator) writePairs(p *pairList) error {
	d := j.direct
	d.Grow()
	j.writing = true
	err := j.gatherBoth(p, d.need)
	j.writing = false
	if err != nil {
		return err
	}
	for _, l := range d.through {
		l.Count(uint64(len(p.left)))
	}
	return d.EndRows(len(p.left), weightsOf(p.weights))
}

// put sets a column of the output to rows of a side's column, or appends them to the sink's.
func (j *Operator) put(out int, from *record.Column, rows []int32) {
	if j.writing {
		j.direct.AppendColumn(j.direct.at[out], from, rows)
		return
	}
	j.rows.Cols[out].Gather(from, rows)
}
