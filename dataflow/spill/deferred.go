package spill

import (
	"cmp"

	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
)

// deferred makes an operator evictable that cannot return its rows: it withholds them until the tick ends.
type deferred struct {
	operator.Operator
	out     *operator.Link
	inputs  []*batch.Buffer
	layouts []layout
}

// deferring returns a constructor of deferred operators.
func deferring(build Constructor) Constructor {
	return func(b *operator.Builder) (_ operator.Operator, err error) {
		d := &deferred{out: b.Out}
		for _, in := range b.Inputs {
			d.inputs = append(d.inputs, batch.NewBuffer(nil, in.Schema, in.Need))
			d.layouts = append(d.layouts, newLayout(in.Schema, in.Need))
		}
		d.Operator, err = build(b)
		return d, err
	}
}

// Port implements operator.MultiInput.
func (d *deferred) Port(input int) operator.Port { return d.inputs[input] }

// Buffered implements operator.Evictable.
func (d *deferred) Buffered() (bytes int64) {
	for _, in := range d.inputs {
		bytes += in.Rows.Bytes()
	}
	return bytes
}

// Evict implements operator.Evictable.
func (d *deferred) Evict(to func(input int, rows *record.Delta) error) error {
	for i, in := range d.inputs {
		if err := to(i, &in.Rows); err != nil {
			return err
		}
		in.Rows = record.Delta{}
	}
	return nil
}

func (d *deferred) EndTick(tick ids.Tick, marks operator.Marks) error {
	err := d.Evict(func(input int, rows *record.Delta) error {
		l, port := &d.layouts[input], portOf(d.Operator, input)
		return inChunks(rows.Only(l.used), batch.ChunkBytes, func(chunk *record.Delta) error {
			return cmp.Or(port.Push(l.widen(chunk)), d.out.Reserve(0))
		})
	})
	if err != nil {
		return err
	}
	return d.Operator.EndTick(tick, marks)
}
