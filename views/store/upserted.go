package store

import (
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// The operator that maintains a table has every row in its state, so the table is read from there.

// upsertPrefix returns the prefix of the state's keys if a plan ends with an upsert by the plan's key, and otherwise nil.
func upsertPrefix(p *plan.Plan) []byte {
	if len(p.Stages) == 0 {
		return nil
	}
	ops := p.Stages[len(p.Stages)-1].Ops
	if last := len(ops) - 1; ops[last].Kind == plan.OpUpsert && slices.Equal(ops[last].Upsert.Keys, p.Key) {
		return []byte{byte(last)}
	}
	return nil
}

// upsertedReader implements stateRows for a table, in which each group is one row.
type upsertedReader struct {
	codec *Codec
	row   *record.Delta // nil until each needs it
}

func (r *upsertedReader) group(key []byte) ([]byte, error) { return key, nil }

func (r *upsertedReader) each(key, stored []byte, fn func(key []byte, d *record.Delta, i int) error) error {
	if r.row == nil {
		r.row = r.codec.newRows()
	}
	r.row.Reset()
	if err := r.one(key, stored, r.row); err != nil {
		return err
	}
	return fn(key, r.row, 0)
}

func (r *upsertedReader) one(_, stored []byte, d *record.Delta) error {
	if err := record.DecodeRow(stored, d, r.codec.all); err != nil {
		return err
	}
	if d.N++; d.Weights != nil {
		d.Weights = append(d.Weights, 1)
	}
	return nil
}
