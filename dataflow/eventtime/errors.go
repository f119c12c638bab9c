package eventtime

import "github.com/millrace/millrace/internal/fault"

var (
	// ErrNullTime reports a row whose event time is NULL.
	ErrNullTime = fault.SQL(fault.Invalid, "22004", "the row's time is NULL, so it belongs to no window")
	// ErrOutOfRange reports a time whose window cannot be represented.
	ErrOutOfRange  = fault.SQL(fault.Invalid, "22008", "the row's time is out of the range of windows")
	errNoWindowEnd = fault.SQL(fault.Invalid, "22004", "the row's window_end is NULL, so its window never closes")
)
