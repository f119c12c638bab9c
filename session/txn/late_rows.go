package txn

import (
	"fmt"
	"sync/atomic"

	"github.com/millrace/millrace/session/result"
)

// ReportLateRows ends a statement, which has failed unless err is nil. It warns if the statement's query has dropped late rows.
func (rd *Reader) ReportLateRows(out result.Output, err error) error {
	late := rd.late
	if rd.late = nil; err != nil {
		return err
	}
	return warnOfLate(late, out)
}

func warnOfLate(late *atomic.Int64, out result.Output) error {
	if late == nil || late.Load() == 0 {
		return nil
	}
	rows := fmt.Sprintf("%d late rows", late.Load())
	if late.Load() == 1 {
		rows = "1 late row"
	}
	return out.Notice("01000", "the query dropped "+rows+" that arrived behind the stream's watermark, as a materialized view would; "+
		"to include late rows, group by date_bin, or read the stream through a subquery that adds INTERVAL '0' to its event time")
}
