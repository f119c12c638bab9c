package console

import (
	"context"
	"fmt"
	"net/url"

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
func redrive(_ context.Context, params url.Values) (*operation, error) {
	if !params.Has("offset") {
		return queueOperation(params, operation{
			Title: "Redrive the dead letters of", Button: "Redrive", Done: "The dead letters were redriven.", Destructive: true,
			About: "Each dead letter that has not been redriven yet becomes a job again, with new attempts. The dead letters remain as history.",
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

func cancelQueueJob(_ context.Context, params url.Values) (*operation, error) {
	return queueOperation(params, operation{
		Title: "Cancel a job of", Button: "Cancel the job", Done: "The job was canceled.", Missed: "the job has already finished, or a worker has just received it", Destructive: true,
		About: "The job is removed from the queue, and does not become a dead letter. A worker that has it is not interrupted, but cannot acknowledge it.",
	}, "CANCEL FROM %s WHERE %s = %s", sql.JobID, sqlText(params.Get("id"))), nil
}

func runQueueJob(_ context.Context, params url.Values) (*operation, error) {
	return queueOperation(params, operation{
		Title: "Reschedule a job of", Button: "Run now", Done: "The job is due.", About: "The job becomes due now, instead of at its time or after its backoff.",
		Missed: "the job has finished or is in flight, or its queue is ordered and the job has had no attempt",
	}, "RESCHEDULE FROM %s AT now() WHERE %s = %s", sql.JobID, sqlText(params.Get("id"))), nil
}
