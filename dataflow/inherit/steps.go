package inherit

import (
	"encoding/json"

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
	// Skipped lists the scans and inputs whose rows up to the tick of the transfer are not needed.
	Skipped []int `json:"skipped,omitempty"`
	// Silent is set for an intermediate stage whose backfill output is incomplete, because no reader needs it.
	Silent bool `json:"silent,omitempty"`
	// Recomputes says that Kept and Output omit the keys of a Selection, and that the backfill computes these. Its output is not discarded.
	Recomputes bool `json:"recomputes,omitempty"`
	// Share, in a wider copy, selects the rows for Output.
	Share *Share `json:"share,omitempty"`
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
