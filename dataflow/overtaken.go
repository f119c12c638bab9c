package dataflow

import (
	"fmt"
	"time"
)

// overtaken explains why an operator has dropped a row because of its own progress. The logs alone do not identify such rows,
// so late_records cannot return them.
type overtaken struct {
	at     int64 // the row's time
	reason string
}

const (
	overtakenInMatch  = "MATCH_RECOGNIZE had already advanced past it"
	overtakenInWindow = "window functions had already emitted rows that it would change"
	overtakenVersion  = "its version in a temporal join had been superseded"
	overtakenRetained = "the view's retention had already removed its window"
)

func (o overtaken) Error() string {
	return fmt.Sprintf("a late row for %s was dropped, because %s; a longer WATERMARK delay or a longer idle option of the stream makes the view wait for such rows",
		time.UnixMicro(o.at).UTC().Format("2006-01-02 15:04:05.999999Z07"), o.reason)
}
