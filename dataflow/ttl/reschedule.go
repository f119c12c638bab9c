package ttl

import (
	"github.com/millrace/millrace/dataflow/timeindex"
	"github.com/millrace/millrace/plan"
)

// Reschedule adapts the state key of a Retain or of an operator with a TTL to a lifetime that is longer by so many microseconds, or shorter. key
// omits the operator's index, and is changed in place.
func Reschedule(op *plan.Op, key []byte, longer int64) {
	const timeEnd = timeindex.KeyBytes - 1
	switch {
	case len(key) < timeEnd:
	case op.Kind == plan.OpRetain && key[0] == spaceRetainNotes,
		op.HasTTL() && key[0] == spaceKeyTimers && longer < 0: // a timer that fires early is set again
		timeindex.AppendTime(key[:1], timeindex.ReadTime(key[1:])+longer)
	}
}
