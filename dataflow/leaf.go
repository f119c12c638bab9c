package dataflow

import (
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// leaf is where rows come in: a scan or an input.
type leaf struct{ out *operator.Link }

func newLeaf(b *operator.Builder) (operator.Operator, error) {
	// A stream's offset is a row's identity within its partition.
	if b.Op.Kind == plan.OpScan && b.Op.Scan.Kind == plan.ScanStream {
		if c := b.Out.Schema.Index(plan.ColOffset); c >= 0 {
			b.Out.Distinct = []int{c}
		}
	}
	return &leaf{b.Out}, nil
}

func (l *leaf) Push(in *record.Delta) error { return l.out.Emit(in) }

func (l *leaf) EndTick(ids.Tick, operator.Marks) error { return nil }
