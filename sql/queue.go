package sql

import (
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// Columns that describe a job. A declared column with the same name takes precedence.
const (
	JobID          = "_job_id"
	JobState       = "_state"
	JobAttempt     = "_attempt"
	JobDueAt       = "_due_at"
	JobLockedUntil = "_locked_until"
	JobLastFailure = "_last_failure"
)

// Columns with which CANCEL and RESCHEDULE identify a job. No statement can name or declare them.
const (
	JobShard    = "\x00shard"
	JobOffset   = "\x00offset"
	JobAttempts = "\x00attempts"
	JobRevision = "\x00revision"
)

// JobValue is the column of RECEIVE with the bytes of a job's record, for Queue.Work. No statement's text can name it.
const JobValue = "\x00value"

var (
	listedJobColumns = record.Schema{
		{Name: JobID, Type: record.Text}, {Name: JobState, Type: record.Text}, {Name: JobAttempt, Type: record.BigInt}, {Name: plan.ColTime, Type: record.TimestampTZ},
		{Name: JobDueAt, Type: record.TimestampTZ}, {Name: JobLockedUntil, Type: record.TimestampTZ},
	}
	hiddenJobColumns = record.Schema{
		{Name: plan.ColKey, Type: record.Text}, {Name: plan.ColHeaders, Type: record.JSONB}, {Name: plan.ColTimestamp, Type: record.TimestampTZ},
		{Name: JobLastFailure, Type: record.Text},
	}
)

// JobColumns returns the columns that queue_jobs has beside the declared ones. * omits the hidden ones.
func JobColumns(declared record.Schema) (listed, hidden record.Schema) {
	shadowed := func(f record.Field) bool { return declared.Index(f.Name) >= 0 }
	return slices.DeleteFunc(slices.Clone(listedJobColumns), shadowed), slices.DeleteFunc(slices.Clone(hiddenJobColumns), shadowed)
}

// Queue is a queue as one role may see it.
type Queue struct {
	ID      uint64
	Columns record.Schema // the declared ones of its jobs
	Source  *Object       // the relation whose rows are the jobs
	Limits  *Restriction  // the policies of Source that apply; nil if the role sees all jobs
}

// QueueCatalog is a Catalog that has queues.
type QueueCatalog interface {
	// QueueJobs returns a queue, or an error unless it exists and the role may list its jobs.
	QueueJobs(name string) (*Queue, error)
}

// FindQueue calls QueueCatalog.QueueJobs. It returns nil if the catalog has no queues.
func FindQueue(c Catalog, name string) (*Queue, error) {
	if then, old := c.(PinnedCatalog); old {
		c = then.Catalog
	}
	if queues, ok := c.(QueueCatalog); ok {
		return queues.QueueJobs(name)
	}
	return nil, nil
}
