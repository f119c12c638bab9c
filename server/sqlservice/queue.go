package sqlservice

import (
	"context"
	"errors"
	"io"
	"slices"
	"strconv"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/queues"
	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/lifetime"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/session"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
)

// Queue implements millracev1.QueueServer. It runs the statements of queues in sessions, so their rules and privileges apply.
type Queue struct {
	millracev1.UnimplementedQueueServer
	Sessions *session.Server
	Gate     Gate
	Scope    *lifetime.Scope
}

// worker is one call of Work. One goroutine delivers jobs, and another applies the reports.
type worker struct {
	stream  millracev1.Queue_WorkServer
	sending sync.Mutex

	maxJobs int
	room    chan struct{} // buffered: a job has got its final report, or closed was set

	mu         sync.Mutex
	unreported map[string]bool // by receipt; at most maxJobs
	closed     bool            // the client has closed its side
}

// Work implements millracev1.QueueServer.
func (q *Queue) Work(stream millracev1.Queue_WorkServer) error {
	first, err := stream.Recv()
	if errors.Is(err, io.EOF) {
		return nil
	} else if err != nil {
		return err
	}
	if first.Queue == "" || first.MaxJobs > queues.MaxReceive {
		return fault.New(fault.Invalid, "the first request must name a queue, and its max_jobs can be at most %d", queues.MaxReceive)
	}
	receive, err := receiveStatement(first.Queue)
	if err != nil {
		return err
	}
	who, err := q.Gate.Who(stream.Context())
	if err != nil {
		return err
	}
	w := &worker{stream: stream, maxJobs: max(int(first.MaxJobs), 1), room: make(chan struct{}, 1), unreported: map[string]bool{}}
	serving, cancel := q.Scope.WhileServing(stream.Context())
	defer cancel()
	g, ctx := errgroup.WithContext(serving)
	reports := &reportQueue{waiting: make(chan *millracev1.Report, waitingReports)}
	q.Scope.Go(func() { reports.fill(ctx, stream, first, w.close) }) // its Recv returns when this function does
	g.Go(q.inSession(who, func(s *session.Session) error { return w.deliver(ctx, s, receive) }))
	g.Go(q.inSession(who, func(s *session.Session) error { return w.applyReports(ctx, s, reports) }))
	if err = g.Wait(); err != nil && q.Scope.Serving().Err() != nil {
		return reading.Stopping()
	}
	return err
}

func (q *Queue) inSession(who access.Identity, run func(*session.Session) error) func() error {
	return q.Scope.Guarded(func() error {
		s, err := session.Resume(q.Sessions, who, 0, nil)
		if err != nil {
			return err
		}
		defer s.Abandon()
		return run(s)
	})
}

// jobDetails is the number of columns that follow those of the record in the result of receiveStatement.
const jobDetails = 5

// receiveStatement returns the statement that leases jobs, without their number. Its wait bounds how long a call takes to end.
func receiveStatement(queue string) (*syntax.Receive, error) {
	parsed, err := parser.Parse("RECEIVE FROM " + syntax.NameText(queue) + " WAIT '1 second' RETURNING *, _job_id, _headers")
	if err != nil {
		return nil, err
	}
	st := parsed[0].(*syntax.Receive)
	st.Returning = append(st.Returning, syntax.ReturnedColumn{Name: sql.JobValue})
	return st, nil
}

// deliver sends jobs whenever the worker has room, until it has closed its side.
func (w *worker) deliver(ctx context.Context, s *session.Session, receive *syntax.Receive) error {
	out := &jobOutput{}
	for {
		count, closed := w.vacancies()
		if closed {
			return nil
		}
		if count == 0 {
			select {
			case <-w.room:
				continue
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		st := *receive
		st.Count, out.jobs, out.warning = &syntax.Operand{Text: strconv.Itoa(count)}, nil, ""
		if _, err := s.Do(ctx, &st, out); err != nil {
			return err
		}
		if !w.hold(out.jobs) {
			return giveBack(ctx, s, out.jobs)
		}
		if err := out.send(w.send); err != nil {
			return err
		}
	}
}

func (w *worker) vacancies() (count int, closed bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.maxJobs - len(w.unreported), w.closed
}

// hold notes some jobs as unreported, and returns false if the worker can no longer report.
func (w *worker) hold(jobs []*millracev1.Job) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, j := range jobs {
		w.unreported[j.Receipt] = true
	}
	return !w.closed
}

// reported makes room for other jobs.
func (w *worker) reported(reports []*millracev1.Report) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, r := range reports {
		if r.Action != millracev1.Report_ACTION_EXTEND {
			delete(w.unreported, r.Receipt)
		}
	}
	w.wake()
}

func (w *worker) close() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.closed = true
	w.wake()
}

func (w *worker) wake() {
	select {
	case w.room <- struct{}{}:
	default:
	}
}

func (w *worker) send(resp *millracev1.WorkResponse) error {
	w.sending.Lock()
	defer w.sending.Unlock()
	return w.stream.Send(resp)
}

// jobOutput receives the results of receiveStatement.
type jobOutput struct {
	columns, sent record.Schema
	jobs          []*millracev1.Job
	warning       string
}

func (o *jobOutput) Schema(s record.Schema) error {
	o.columns = s[:len(s)-jobDetails]
	return nil
}

func (o *jobOutput) Rows(d *record.Delta) error {
	for i := range d.N {
		row := rowOf(d, i)
		details := row.Values[len(o.columns):]
		row.Values = row.Values[:len(o.columns)]
		o.jobs = append(o.jobs, &millracev1.Job{
			Row: row, Attempt: uint32(details[0].GetBigint()), Receipt: details[1].GetText(), Id: details[2].GetText(), Headers: details[3].GetText(),
			Value: details[4].GetBytea(),
		})
	}
	return nil
}

func (o *jobOutput) Progress(ids.Tick) error { return nil }

func (o *jobOutput) Notice(_, message string) error {
	o.warning = message
	return nil
}

// send sends the jobs and the warning of the last statement, in responses of bounded size.
func (o *jobOutput) send(send func(*millracev1.WorkResponse) error) error {
	for len(o.jobs) > 0 || o.warning != "" {
		resp := &millracev1.WorkResponse{Warning: o.warning}
		if !slices.EqualFunc(o.columns, o.sent, func(a, b record.Field) bool { return a.Name == b.Name && a.Type == b.Type }) {
			resp.Schema, o.sent = &millracev1.RowSchema{Columns: catalogcache.ColumnsOf(o.columns)}, o.columns
		}
		for size := 0; len(o.jobs) > 0 && size < answerBytes; o.jobs = o.jobs[1:] {
			j := o.jobs[0]
			resp.Jobs, size = append(resp.Jobs, j), size+rowBytes(j.Row)+len(j.Value)+len(j.Headers)+len(j.Receipt)+len(j.Id)
		}
		if err := send(resp); err != nil {
			return err
		}
		o.warning = ""
	}
	return nil
}
