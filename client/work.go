package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/record"
)

// ErrReject sends a job to the dead-letter stream without further attempts, if a handler's error wraps it.
var ErrReject = errors.New("rejected")

// Job is one delivery of a queue's job.
type Job struct {
	Attempt int64 // the first is 1
	Receipt string
	// ID is the same for all attempts, so it can be the idempotency key for another system.
	ID string

	row        Rows
	statements []string
	received   time.Time
	lock       time.Duration // lock_timeout, as last read before the job was received
}

// Columns returns the columns of the queue's stream or view.
func (j *Job) Columns() record.Schema { return j.row.columns }

// Scan copies those columns to dest, as Rows.Scan does.
func (j *Job) Scan(dest ...any) error { return j.row.Scan(dest...) }

// OnAcknowledge adds a statement to the transaction that acknowledges the job, so that it takes effect exactly once. If the statement fails, the job
// is released.
func (j *Job) OnAcknowledge(sql string, args ...any) error {
	text, err := bind(sql, args)
	if err == nil {
		j.statements = append(j.statements, text)
	}
	return err
}

// Worker processes the jobs of a queue.
type Worker struct {
	Queue string
	// Handle processes one job, whose lock is extended meanwhile. Returning nil acknowledges the job. An error or a panic releases it for another
	// attempt; see also ErrReject. The context ends if the lock is lost.
	Handle func(context.Context, *Job) error
	// Concurrency is the number of jobs that are handled at once. The default is 1.
	Concurrency int
	// OnError, unless it is nil, receives the errors after which the worker continues. Several goroutines may call it at once.
	OnError func(error)
}

const (
	receiveWait = time.Second // bounds how long Work takes to notice the end of its context
	maxReceive  = 1000        // jobs in one request
	// commitAttempts bounds the attempts of a job's transaction after serialization failures.
	commitAttempts = 20
	// recheckAfter is how long a handler runs before the worker reads lock_timeout again. It is a quarter of the lowest possible value.
	recheckAfter = 25 * time.Millisecond
)

// workLoop is a running Worker.
type workLoop struct {
	Worker
	client *Client
	name   string // of the queue, quoted

	mu     sync.Mutex // guards the following fields
	lock   time.Duration
	readAt time.Time // when the request for lock was sent
}

// Work runs a worker until ctx ends, waits for its running handlers, and returns nil. Jobs that arrive meanwhile are released without using an
// attempt. It continues through failures of nodes, and returns only permanent errors, such as a missing queue or privilege.
func (c *Client) Work(ctx context.Context, w Worker) (err error) {
	loop := &workLoop{Worker: w, client: c, name: `"` + strings.ReplaceAll(w.Queue, `"`, `""`) + `"`}
	var handlers sync.WaitGroup
	defer handlers.Wait()
	busy := make(chan struct{}, max(w.Concurrency, 1))
	lasting := context.WithoutCancel(ctx) // a canceled request could leave jobs locked
	for ctx.Err() == nil {
		select {
		case busy <- struct{}{}:
			<-busy
		case <-ctx.Done():
			return nil
		}
		jobs, err := loop.receive(lasting, min(cap(busy)-len(busy), maxReceive))
		if ctx.Err() != nil && len(jobs) > 0 {
			loop.giveBack(lasting, jobs)
			return nil
		}
		for _, j := range jobs {
			busy <- struct{}{}
			handlers.Go(func() {
				loop.report(loop.finish(lasting, j, loop.handle(lasting, j)))
				<-busy
			})
		}
		if err != nil && !Retryable(err) && !isSerializationFailure(err) && fault.KindOf(err) != fault.Deadline {
			return err
		}
		if loop.report(err); err != nil {
			_ = retry.Pause(ctx, retry.Jitter(receiveWait/4)) // the loop checks ctx
		}
	}
	return nil
}

func (w *workLoop) report(err error) {
	if err != nil && w.OnError != nil {
		w.OnError(err)
	}
}

func isSerializationFailure(err error) bool {
	f, ok := errors.AsType[*fault.Error](err)
	return ok && f.GetSQLState() == "40001"
}

// giveBack releases jobs without using an attempt.
func (w *workLoop) giveBack(ctx context.Context, jobs []*Job) {
	receipts := make([]string, len(jobs))
	for i, j := range jobs {
		receipts[i] = j.Receipt
	}
	_, err := w.client.Exec(ctx, "RELEASE $1 WITHOUT ATTEMPT", "{"+strings.Join(receipts, ",")+"}")
	w.report(err) // the release may have taken effect, and otherwise the locks expire
}

var lockOption = regexp.MustCompile(`\(max_attempts = \d+, lock_timeout = '([^']+)'`)

// lockTimeout returns the queue's lock_timeout, as read after a time. The jobs of a batch share one request.
func (w *workLoop) lockTimeout(ctx context.Context, after time.Time) (time.Duration, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.readAt.After(after) {
		return w.lock, nil
	}
	asked := time.Now()
	rows, err := w.client.Query(ctx, "SHOW CREATE QUEUE "+w.name)
	if err != nil {
		return 0, err
	}
	defer rows.Close()
	var name, definition string
	if !rows.Next() || rows.Scan(&name, &definition) != nil || !lockOption.MatchString(definition) {
		return 0, cmp.Or[error](rows.Err(), fault.New(fault.Internal, "the definition of queue %s has no lock_timeout", w.name))
	}
	v, err := record.ParseText(record.IntervalT, lockOption.FindStringSubmatch(definition)[1])
	if err != nil {
		return 0, err
	}
	w.lock, w.readAt = time.Duration(v.Interval.Days)*24*time.Hour+time.Duration(v.Interval.Micros)*time.Microsecond, asked
	return w.lock, nil
}

func (w *workLoop) receive(ctx context.Context, count int) (jobs []*Job, err error) {
	lock, err := w.lockTimeout(ctx, time.Time{})
	if err != nil {
		return nil, err
	}
	rows, err := w.client.Query(ctx, "RECEIVE $1 FROM "+w.name+" WAIT $2 RETURNING *, _job_id", count, receiveWait)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	for rows.Next() {
		own := len(rows.values) - 3 // _attempt, _receipt and _job_id follow the stream's columns
		jobs = append(jobs, &Job{
			Attempt: rows.values[own].Int, Receipt: string(rows.values[own+1].Bytes), ID: string(rows.values[own+2].Bytes),
			row: Rows{columns: rows.columns[:own], values: slices.Clone(rows.values[:own])}, received: time.Now(), lock: lock,
		})
	}
	return jobs, rows.Err()
}

// handle runs the handler, and extends the job's lock until it returns.
func (w *workLoop) handle(ctx context.Context, j *Job) (err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	var extending sync.WaitGroup
	defer extending.Wait()
	defer cancel(nil)
	extending.Go(func() { cancel(w.extend(ctx, j)) })
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("panic: %v", p)
		}
	}()
	return w.Handle(ctx, j)
}

// extend keeps a job locked until ctx ends, and returns an error if the lock is lost.
func (w *workLoop) extend(ctx context.Context, j *Job) error {
	if retry.Pause(ctx, recheckAfter) != nil {
		return nil
	}
	// ALTER QUEUE may have changed the timeout before or after the delivery. If so, or if that is unknown, the lock is extended at once.
	reading, stop := context.WithTimeout(ctx, j.lock/3)
	lock, err := w.lockTimeout(reading, j.received)
	stop()
	pause := time.Duration(0)
	if err != nil {
		lock = j.lock
	} else if lock == j.lock {
		pause = lock/3 - time.Since(j.received)
	}
	for ; retry.Pause(ctx, pause) == nil; pause = lock / 3 {
		if _, err := w.client.Exec(ctx, "EXTEND $1 FOR $2", j.Receipt, lock); Reason(err) == staleReceipt {
			return err
		} else if ctx.Err() == nil {
			w.report(err)
		}
	}
	return nil
}

const staleReceipt = "STALE_RECEIPT"

// finish reports the result of a handler.
func (w *workLoop) finish(ctx context.Context, j *Job, failure error) error {
	if failure == nil {
		if failure = w.acknowledge(ctx, j); failure == nil || Reason(failure) == staleReceipt {
			return failure
		}
	}
	verb := "RELEASE"
	if errors.Is(failure, ErrReject) {
		verb = "REJECT"
	}
	reason := strings.ToValidUTF8(strings.ReplaceAll(fmt.Sprintf("%.1000v", failure), "\x00", " "), "?")
	_, err := w.client.Exec(ctx, verb+" $1 REASON $2", j.Receipt, reason)
	return errors.Join(failure, err)
}

// acknowledge commits the job's transaction. Repeating it after an unknown outcome is safe, because only one commit can use the receipt.
func (w *workLoop) acknowledge(ctx context.Context, j *Job) error {
	text, err := bind("ACKNOWLEDGE $1", []any{j.Receipt})
	if err != nil {
		return err
	}
	if len(j.statements) > 0 { // a statement may end with a comment
		text = "BEGIN; " + text + "; " + strings.Join(j.statements, "\n;") + "\n; COMMIT"
	}
	return retry.Do(ctx, retry.AfterConflict, func(attempt int) (bool, error) {
		_, err := w.client.Exec(ctx, text)
		return (Retryable(err) || isSerializationFailure(err)) && attempt < commitAttempts, err
	})
}
