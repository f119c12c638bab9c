package kernel

import (
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
)

// Errors of calls that are common enough to be made once.
var (
	// ErrTextLength reports a result above MaxTextBytes.
	ErrTextLength = fault.SQL(fault.TooLarge, "54000", "requested length too large; a text value is limited to 16 MiB")
	// ErrResultSize reports that Faults.Reserve has failed.
	ErrResultSize = fault.SQL(fault.TooLarge, "54000", "function results for one row exceed the limit of %d MiB", maxRowBytes>>20)
)

// BadPlan returns an internal error that only an invalid plan can cause.
func BadPlan(format string, args ...any) error {
	return fault.New(fault.Internal, "internal error: invalid expression in the plan: "+format, args...)
}

// ErrArraySize reports an array with more than record.MaxArray elements.
var ErrArraySize = fault.SQL(fault.TooLarge, "54000", "array size exceeds the maximum allowed (%d)", record.MaxArray)

// ErrSubscripts reports an array with the wrong number of dimensions.
var ErrSubscripts = fault.SQL(fault.Invalid, "2202E", "wrong number of array subscripts")

// ErrIntRange reports a value that does not fit into 32 bits.
var ErrIntRange = fault.SQL(fault.Invalid, "22003", "integer out of range")

// Abbreviate truncates a value for an error message.
func Abbreviate(b []byte) string {
	if len(b) > 64 {
		return string(b[:64]) + "..."
	}
	return string(b)
}

// ErrStepZero reports a series with a step of zero.
var ErrStepZero = fault.SQL(fault.Invalid, "22023", "step size cannot equal zero")
