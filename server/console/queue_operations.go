package console

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/offsets"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
)

// queueOperation completes an operation on the queue that the parameters name. The statement has a verb for that name.
func queueOperation(params url.Values, op operation, statement string, args ...any) *operation {
	name := params.Get("name")
	op.Section, op.Back, op.Title = "queues", queuePath(name), op.Title+" "+name+"?"
	op.statement = fixed(fmt.Sprintf(statement, append([]any{sqlName(name)}, args...)...))
	return &op
}

func pauseQueue(_ context.Context, params url.Values) (*operation, error) {
	return queueOperation(params, operation{
		Title: "Pause", Button: "Pause", Done: "The queue was paused.", Destructive: true,
		About: "Workers receive no jobs until you resume the queue. They can finish those that they have, and new jobs wait in the backlog.",
	}, "ALTER QUEUE %s PAUSE"), nil
}

func resumeQueue(_ context.Context, params url.Values) (*operation, error) {
	return queueOperation(params, operation{
		Title: "Resume", Button: "Resume", Done: "The queue was resumed.", About: "Workers receive jobs again.",
	}, "ALTER QUEUE %s RESUME"), nil
}

// redrive redrives all dead letters, or the one at an offset.
func (h *queueHandler) redrive(_ context.Context, params url.Values) (*operation, error) {
	if !params.Has("offset") {
		return queueOperation(params, operation{
			Title: "Redrive the dead letters of", Button: "Redrive", Done: "The dead letters were redriven.", Destructive: true,
			About: "Each dead letter that has not been redriven yet becomes a job again, with new attempts. The dead letters remain as history.",
			check: func(ctx context.Context) error { return h.checkRedrivable(ctx, params.Get("name")) },
		}, "ALTER QUEUE %s REDRIVE"), nil
	}
	partition, err := formNumber(params, "partition")
	if err != nil {
		return nil, err
	}
	offset, err := formNumber(params, "offset")
	return queueOperation(params, operation{
		Title: "Redrive a dead letter of", Button: "Redrive", Done: "The dead letter was redriven.", Missed: "the dead letter has already been redriven or deleted",
		About: "The dead letter becomes a job again, with new attempts. It also remains in the list, as history.",
	}, "ALTER QUEUE %s REDRIVE WHERE _partition = %d AND _offset = %d", partition, offset), err
}

// checkRedrivable returns an error if a queue has no dead letter that has yet to be redriven.
func (h *queueHandler) checkRedrivable(ctx context.Context, name string) error {
	all, err := h.sql.collect(ctx, "SHOW QUEUES")
	if err != nil {
		return err
	}
	i := slices.IndexFunc(all.Rows, func(row entry) bool { return row["name"] == name && row["kind"] == "queue" })
	if i < 0 || !h.backend.Can(ctx, Select, all.Rows[i]["dead_letters"]) {
		return nil // the statement decides
	}
	redriven, err := h.backend.Redriven(ctx, name)
	if err != nil {
		return err
	}
	query := "SELECT _partition, _offset FROM " + sqlName(all.Rows[i]["dead_letters"])
	switch err := h.sql.execute(ctx, query, redrivableOutput{rowsOutput{&rows{}}, redriven}); {
	case errors.Is(err, errMost):
		return nil
	case err != nil:
		return err
	}
	return fault.New(fault.Conflict, "nothing was redriven, because all dead letters have already been redriven or deleted")
}

// redrivableOutput ends a query for the partitions and offsets of dead letters at the first that has not been redriven.
type redrivableOutput struct {
	rowsOutput
	redriven map[uint32]offsets.Set
}

// Rows implements pgwire.Output.
func (o redrivableOutput) Rows(d *record.Delta) error {
	for i := range d.N {
		if !o.redriven[uint32(d.Cols[0].Ints[i])].Has(ids.Offset(d.Cols[1].Ints[i])) {
			return errMost
		}
	}
	return nil
}

func cancelQueueJob(_ context.Context, params url.Values) (*operation, error) {
	return queueOperation(params, operation{
		Title: "Cancel a job of", Button: "Cancel the job", Done: "The job was canceled.", Missed: "the job has already finished, or a worker has just received it", Destructive: true,
		About: "The job is removed from the queue, and does not become a dead letter. A worker that has it is not interrupted, but cannot acknowledge it.",
	}, "CANCEL FROM %s WHERE %s = %s", sql.JobID, sqlText(params.Get("id"))), nil
}

const notRescheduled = "the job has finished or is in flight, or its queue is ordered and the job has had no attempt"

func rescheduleQueueJob(_ context.Context, params url.Values) (*operation, error) {
	name := params.Get("name")
	return &operation{
		Section: "queues", Title: "Reschedule a job of " + name, Button: "Reschedule", Back: queuePath(name), Done: "The job was rescheduled.", Missed: notRescheduled,
		About:  "The job becomes due at this time, and keeps its attempts.",
		Fields: []formField{{Name: "time", Label: "Due at", Type: "time"}},
		statement: func(form url.Values) (string, error) {
			at, err := formTime(form, "time")
			return fmt.Sprintf("RESCHEDULE FROM %s AT %s WHERE %s = %s", sqlName(name), sqlTime(at), sql.JobID, sqlText(params.Get("id"))), err
		},
	}, nil
}

func runQueueJob(_ context.Context, params url.Values) (*operation, error) {
	return queueOperation(params, operation{
		Title: "Reschedule a job of", Button: "Run now", Done: "The job is due.", About: "The job becomes due now, instead of at its time or after its backoff.",
		Missed: notRescheduled,
	}, "RESCHEDULE FROM %s AT now() WHERE %s = %s", sql.JobID, sqlText(params.Get("id"))), nil
}
