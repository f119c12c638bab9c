package sqlservice

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/millrace/millrace/cluster/queues"
	"github.com/millrace/millrace/internal/fault"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/session"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
)

const (
	// waitingReports bounds the reports that a call has read and not yet begun to apply, and thereby those of one statement.
	waitingReports = 1024
	// maxReportBytes bounds the receipt and the reason of one of them.
	maxReportBytes = 16 << 10
)

// reportQueue holds the reports of a worker while earlier ones are applied, so that they can share a statement.
type reportQueue struct {
	waiting chan *millracev1.Report
	err     error // why waiting was closed; nil if the client has closed its side
}

// fill reads the client's reports until the call ends. It calls closed if the client has no more.
func (q *reportQueue) fill(ctx context.Context, stream millracev1.Queue_WorkServer, req *millracev1.WorkRequest, closed func()) {
	defer close(q.waiting)
	for ; q.err == nil; req, q.err = stream.Recv() {
		for _, r := range req.Reports {
			if len(r.Receipt)+len(r.Reason) > maxReportBytes {
				q.err = fault.New(fault.TooLarge, "a report exceeds %d KiB; shorten its reason", maxReportBytes>>10)
				return
			}
			select {
			case q.waiting <- r:
			case <-ctx.Done():
				q.err = ctx.Err()
				return
			}
		}
	}
	if errors.Is(q.err, io.EOF) {
		q.err = nil
		closed()
	}
}

// next waits for a report, and returns all that are waiting. It returns none at the end.
func (q *reportQueue) next(ctx context.Context) ([]*millracev1.Report, error) {
	select {
	case first, ok := <-q.waiting:
		if !ok {
			return nil, q.err
		}
		reports := []*millracev1.Report{first}
		for range len(q.waiting) {
			reports = append(reports, <-q.waiting)
		}
		return reports, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// applyReports applies and answers the worker's reports, in order.
func (w *worker) applyReports(ctx context.Context, s *session.Session, q *reportQueue) error {
	for {
		reports, err := q.next(ctx)
		if len(reports) == 0 {
			return err
		}
		resp := &millracev1.WorkResponse{}
		for rest := reports; len(rest) > 0 && err == nil; {
			n := 1
			for n < len(rest) && sameOutcome(rest[0], rest[n]) {
				n++
			}
			err, rest = apply(ctx, s, rest[:n], resp), rest[n:]
		}
		// Even before an error, the worker must learn which reports have taken effect.
		if sendErr := w.send(resp); err != nil || sendErr != nil {
			return cmp.Or(err, sendErr)
		}
		w.reported(reports)
	}
}

func sameOutcome(a, b *millracev1.Report) bool {
	return a.Action == b.Action && a.Reason == b.Reason && (a.DurationUs == nil) == (b.DurationUs == nil) && a.GetDurationUs() == b.GetDurationUs()
}

// apply applies reports with the same outcome, and adds their results to resp. One stale receipt fails a statement, so it then tries each half.
func apply(ctx context.Context, s *session.Session, reports []*millracev1.Report, resp *millracev1.WorkResponse) error {
	st, err := reportStatement(reports)
	if err == nil {
		_, err = s.Do(ctx, st, result.Discard)
	}
	switch half := len(reports) / 2; {
	case err == nil:
		for _, r := range reports {
			resp.Applied = append(resp.Applied, r.Receipt)
		}
		return nil
	case !fault.HasReason(err, queues.ReasonStaleReceipt):
		return err
	case half == 0:
		resp.Stale = append(resp.Stale, reports[0].Receipt)
		return nil
	default:
		if err := apply(ctx, s, reports[:half], resp); err != nil {
			return err
		}
		return apply(ctx, s, reports[half:], resp)
	}
}

// reportTexts has the statement of each action, with a placeholder for the receipts.
var reportTexts = map[millracev1.Report_Action]string{
	millracev1.Report_ACTION_ACKNOWLEDGE: "ACKNOWLEDGE $1",
	millracev1.Report_ACTION_RELEASE:     "RELEASE $1",
	millracev1.Report_ACTION_RETURN:      "RELEASE $1 WITHOUT ATTEMPT",
	millracev1.Report_ACTION_REJECT:      "REJECT $1",
	millracev1.Report_ACTION_EXTEND:      "EXTEND $1",
}

// reportStatement returns the statement for reports with the same outcome.
func reportStatement(reports []*millracev1.Report) (*syntax.ReportJobs, error) {
	first := reports[0]
	text, known := reportTexts[first.Action]
	if !known {
		return nil, fault.New(fault.Invalid, "a report has the unknown action %d", first.Action)
	}
	parsed, err := parser.Parse(text)
	if err != nil {
		return nil, err
	}
	st := parsed[0].(*syntax.ReportJobs)
	st.Receipts = make([]*syntax.Operand, len(reports))
	for i, r := range reports {
		st.Receipts[i] = &syntax.Operand{Text: r.Receipt}
	}
	if first.DurationUs != nil {
		st.Duration = &syntax.Operand{Text: fmt.Sprintf("%d microseconds", *first.DurationUs)}
	}
	if first.Reason != "" {
		st.Reason = &syntax.Operand{Text: first.Reason}
	}
	return st, nil
}

// giveBack returns jobs that the worker has not received.
func giveBack(ctx context.Context, s *session.Session, jobs []*millracev1.Job) error {
	if len(jobs) == 0 {
		return nil
	}
	reports := make([]*millracev1.Report, len(jobs))
	for i, j := range jobs {
		reports[i] = &millracev1.Report{Receipt: j.Receipt, Action: millracev1.Report_ACTION_RETURN}
	}
	return apply(ctx, s, reports, &millracev1.WorkResponse{})
}
