package sinks

import (
	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// sinkQuery computes a sink's rows from a stream's records with the sink's own query.
type sinkQuery struct {
	read record.Schema // the followed columns; the partition and the offset come after them
	from []int         // for each column of the scan, its index among those
	out  record.Schema
	frag *dataflow.Fragment
}

func newSinkQuery(p *plan.Plan) (*sinkQuery, error) {
	ops, ok := p.ByRecord()
	if !ok {
		return nil, fault.New(fault.Corrupted, "the sink's query does not process one record at a time")
	}
	q := &sinkQuery{out: ops[len(ops)-1].Schema}
	scanned := ops[0].Scan.Columns
	for i, name := range scanned {
		if name != plan.ColPartition && name != plan.ColOffset {
			q.from = append(q.from, len(q.read))
			q.read = append(q.read, ops[0].Schema[i])
		} else {
			q.from = append(q.from, -1)
		}
	}
	if len(q.read) == 0 { // rows without columns cannot be followed
		q.read = record.Schema{{Name: plan.ColTime, Type: record.TimestampTZ}}
	}
	for i, name := range scanned {
		switch name {
		case plan.ColPartition:
			q.from[i] = len(q.read)
		case plan.ColOffset:
			q.from[i] = len(q.read) + 1
		}
	}
	var err error
	q.frag, err = dataflow.New(ops, operator.Env{Mode: dataflow.Live, AppendOnly: true})
	return q, err
}

// run implements Work.Query.
func (q *sinkQuery) run(tick ids.Tick, rows *record.Delta) (*record.Delta, string, error) {
	in := &record.Delta{N: rows.N, Weights: rows.Weights, Cols: make([]record.Column, len(q.from))}
	for i, c := range q.from {
		in.Cols[i] = rows.Cols[c]
	}
	if err := q.frag.Push(0, in); err != nil {
		return nil, "", err
	}
	if _, err := q.frag.EndTick(tick, operator.NoMarks); err != nil {
		return nil, "", err
	}
	return reading.Scaled(q.out, q.frag.Detach()), q.frag.TakeCounts().LastError, nil
}
