package inherit

import (
	"encoding/json"
	"slices"

	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/plan"
)

// Steps has the work of each stage of the new plan. It is a stored format.
type Steps []Stage

// Stage says how one stage gets its state. The stage then runs an ordinary backfill of the inputs that are not skipped.
type Stage struct {
	Kept []Kept `json:"kept,omitempty"`
	// Feeds are the operators whose output is computed from the rows of the old view.
	Feeds []Feed `json:"feeds,omitempty"`
	// Output, if set, computes the rows of the new view from those of the old one. The output of the stage's backfill is then discarded.
	Output *Mapping `json:"output,omitempty"`
	// Open, if set, restricts Output to the windows that a grouping has forgotten. It replays the others, and its output is not discarded.
	Open *OpenWindows `json:"open,omitempty"`
	// Skipped lists the scans and inputs whose rows up to the tick of the transfer are not needed.
	Skipped []int `json:"skipped,omitempty"`
	// Silent is set for an intermediate stage whose backfill output is incomplete, because no reader needs it.
	Silent bool `json:"silent,omitempty"`
	// Recomputes says that Kept and Output omit the keys of a Selection, and that the backfill computes these. Its output is not discarded.
	Recomputes bool `json:"recomputes,omitempty"`
	// Share, in a wider copy, selects the rows for Output.
	Share *Share `json:"share,omitempty"`
}

// DiscardsOutput reports whether the output of the stage's backfill is not wanted.
func (s *Stage) DiscardsOutput() bool {
	return !s.Recomputes && s.Open == nil && (s.Output != nil || s.Silent)
}

// PartialOutput reports whether the output of the stage's backfill only supplements the state that its readers inherit. It then has only the
// selected keys, or only the values of a split grouping's new aggregates. ops are the operators of the stage.
func (s *Stage) PartialOutput(ops []plan.Op) bool {
	return s.Recomputes || slices.ContainsFunc(s.Kept, func(k Kept) bool {
		a := ops[k.Op].Aggregate
		return a != nil && a.Phase == plan.AggDedup
	})
}

// Skips reports whether the backfill must not push the rows of a scan or an input.
func (s *Stage) Skips(leaf int) bool { return slices.Contains(s.Skipped, leaf) }

// Configure makes a fragment leave the operators alone that have their state already. It applies until the end of the backfill.
func (s *Stage) Configure(env *operator.Env) {
	if s.Recomputes {
		return
	}
	env.Filling = map[int][]int{}
	for _, k := range s.Kept {
		if env.Filling[k.Op] = k.Fill; k.Fill == nil {
			env.Suspended = append(env.Suspended, k.Op)
		}
	}
	for _, f := range s.Feeds {
		if len(f.NullKeys) > 0 {
			env.Filters = append(env.Filters, operator.InputFilter{Op: f.Op, Pick: withNullKey(f.NullKeys)})
		} else {
			env.Suspended = append(env.Suspended, f.Op)
		}
	}
}

// OpenWindows is a grouping whose groups expire, and the column of the old view that has their time.
type OpenWindows struct {
	Op     int `json:"op"`
	Column int `json:"column"`
}

// Kept is an operator that continues from the state of an old one.
type Kept struct {
	Op        int `json:"op"`
	FromStage int `json:"from_stage"`
	FromOp    int `json:"from_op"`
	// Aggs has, for each aggregate of a grouping, the old aggregate that it continues, or -1.
	Aggs []int `json:"aggs,omitempty"`
	// Fill lists the aggregates that the backfill computes.
	Fill []int `json:"fill,omitempty"`
	// Replay makes a grouping emit its current output, for operators above it that start without state.
	Replay bool `json:"replay,omitempty"`
	// Groups, if set, has a filter over the keys of a grouping. The groups that fail it are dropped.
	Groups *Mapping `json:"groups,omitempty"`
	// Held converts the rows that an EmitFinal or a Retain holds.
	Held *Mapping `json:"held,omitempty"`
	// Share is set in a wider copy.
	Share *Share `json:"share,omitempty"`
}

// Feed is an operator whose output at the tick of the transfer is computed from the rows of the old view.
type Feed struct {
	Op   int     `json:"op"`
	Rows Mapping `json:"rows"`
	// Stored, if set, provides the old rows instead. They have the columns that are stored.
	Stored *StoredInput `json:"stored,omitempty"`
	// Late makes the rows follow the backfill's input. A join would otherwise emit all pairs at once, when the few rows of a table arrive.
	Late bool `json:"late,omitempty"`
	// NullKeys, if set, says that the old rows lack those with NULL in one of these columns. The backfill reads only those from the leaf Op.
	NullKeys []int `json:"null_keys,omitempty"`
	// LooksUp says that the rows are the left side of a join with plan.Op.Probe, whose output is needed. They are never Late.
	LooksUp bool `json:"looks_up,omitempty"`
}

// StoredInput is an input of an old operator that has stored its rows; see operator.InputStorer.
type StoredInput struct {
	Stage int `json:"stage"`
	Op    int `json:"op"`
	Input int `json:"input"`
	// Share, in a wider copy, selects the rows. Without it, all are wanted.
	Share *Share `json:"share,omitempty"`
}

// Mapping computes new rows from old ones. The old rows have one more column, a BIGINT: the tick at which a row of an append-only view appeared, or
// the time until which a row is held.
type Mapping struct {
	Filter *plan.Expr  `json:"filter,omitempty"`
	Exprs  []plan.Expr `json:"exprs"`
}

// Marshal encodes steps. Empty steps have an empty encoding.
func Marshal(steps Steps) ([]byte, error) {
	if len(steps) == 0 {
		return nil, nil
	}
	return json.Marshal(steps)
}

// Unmarshal decodes the result of Marshal.
func Unmarshal(encoded []byte) (steps Steps, err error) {
	if len(encoded) > 0 {
		err = json.Unmarshal(encoded, &steps)
	}
	return steps, err
}
