package eventtime

import (
	"fmt"
	"time"
)

// OvertakenError explains why an operator has dropped a row because of its own progress. The logs alone do not identify such rows,
// so late_records cannot return them.
type OvertakenError struct {
	// Time is the row's event time.
	Time int64
	// Reason completes the sentence "the row was dropped, because".
	Reason string
}

// Error implements error.
func (o OvertakenError) Error() string {
	return fmt.Sprintf("a late row for %s was dropped, because %s; a longer WATERMARK delay or a longer idle option of the stream makes the view wait for such rows",
		time.UnixMicro(o.Time).UTC().Format("2006-01-02 15:04:05.999999Z07"), o.Reason)
}

// LateVersionError is the time of a version that has reached a temporal join after the rows of that time.
type LateVersionError int64

// Error implements error.
func (t LateVersionError) Error() string {
	return fmt.Sprintf("a version for %s reached a temporal join after its watermark had passed that time, so rows that were already joined do not reflect it; "+
		"a longer WATERMARK delay or a longer idle option makes the view wait for such versions", time.UnixMicro(int64(t)).UTC().Format("2006-01-02 15:04:05.999999Z07"))
}
