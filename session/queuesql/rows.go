package queuesql

import (
	"context"
	"slices"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/queues"
	"github.com/millrace/millrace/cluster/queues/ledger"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
)

// colReceipt is the column of RECEIVE that has a job's receipt.
const colReceipt = "_receipt"

// ScanJobs implements pgcatalog.Queues.
func (cfg *Config) ScanJobs(ctx context.Context, scan *plan.Op, emit func(*record.Delta) error) error {
	q := catalog.QueueByID(cfg.Catalog.State(), scan.Scan.Object)
	if q == nil {
		return errDropped()
	}
	columns, id := slices.Clone(scan.Schema), ""
	for i, name := range scan.Scan.Columns {
		columns[i].Name = name
	}
	if key := scan.Scan.KeyPrefix; len(key) > 0 {
		id = string(key[0].Bytes)
	}
	return cfg.Queues.List(ctx, q.Id, id, func(jobs []queues.Job, now int64) error {
		rows, _, err := cfg.decode(ctx, q, columns, 0, jobs, now)
		if err != nil {
			return err
		}
		return emit(rows)
	})
}

// AwaitJobs implements pgcatalog.Queues.
func (ex *Executor) AwaitJobs(ctx context.Context, queue uint64) error {
	c := ex.Catalog.Snapshot()
	q := catalog.QueueByID(c.State, queue)
	if q == nil {
		return errDropped()
	}
	return ex.awaitChanges(ctx, c, c.Streams[ids.StreamID(q.Stream)])
}

func errDropped() error { return fault.SQL(fault.NotFound, "42P01", "the queue has been dropped") }

// decode returns a row for each job, and for an invalid record the reason, by its index. The columns of such a record are NULL. A declared column
// takes precedence over one that describes the job, except in the last columns, whose number is own.
func (cfg *Config) decode(ctx context.Context, q *internalv1.QueueDef, columns record.Schema, own int, jobs []queues.Job, now int64) (_ *record.Delta, invalid map[int]string, err error) {
	stream := cfg.Catalog.Snapshot().Streams[ids.StreamID(q.Stream)]
	if slices.ContainsFunc(jobs, func(j queues.Job) bool { return j.Record.Schema > stream.GetStream().GetSchema() }) {
		if err := cfg.Catalog.Sync(ctx); err != nil {
			return nil, nil, err
		}
		stream = cfg.Catalog.Snapshot().Streams[ids.StreamID(q.Stream)]
	}
	errAltered := fault.SQL(fault.Conflict, "40001", "the stream of queue %q was altered or dropped during the statement; retry", q.Name)
	if stream == nil {
		return nil, nil, errAltered
	}
	declared, rows := catalogcache.SchemaOf(queues.Columns(stream)), &record.Delta{N: len(jobs), Cols: make([]record.Column, len(columns))}
	var names []string
	var places []int
	for i, f := range columns {
		add := describer(f.Name, now)
		if add == nil || i < len(columns)-own && declared.Index(f.Name) >= 0 {
			names, places = append(names, f.Name), append(places, i)
			continue
		}
		if f.Type != describedType(f.Name) { // it was declared when the statement began
			return nil, nil, errAltered
		}
		rows.Cols[i] = record.NewColumn(f.Type, len(jobs))
		for k := range jobs {
			add(&rows.Cols[i], &jobs[k])
		}
	}
	if len(names) == 0 && own == 0 {
		return rows, nil, nil
	}
	d, err := queues.NewDecoder(stream.Stream, names)
	if err != nil || !slices.EqualFunc(places, d.Rows.Cols, func(at int, c record.Column) bool { return columns[at].Type == c.Type }) {
		return nil, nil, errAltered
	}
	d.Avro, invalid = cfg.Queues.Avro(ctx), map[int]string{}
	for i := range jobs {
		reason, err := d.Add(&jobs[i].Record)
		if err != nil {
			return nil, nil, err
		}
		if reason != "" {
			invalid[i], d.Rows.N = reason, d.Rows.N+1
			for c := range d.Rows.Cols {
				d.Rows.Cols[c].AppendNull()
			}
		}
	}
	for i, at := range places {
		rows.Cols[at] = d.Rows.Cols[i]
	}
	return rows, invalid, nil
}

func describedType(name string) record.Type {
	switch name {
	case sql.JobID, sql.JobState, sql.JobLastFailure, colReceipt:
		return record.Text
	case sql.JobDueAt, sql.JobLockedUntil:
		return record.TimestampTZ
	case sql.JobValue:
		return record.Bytea
	}
	return record.BigInt
}

// describer returns a function that appends the value of a column, or nil if that is in the job's record.
func describer(name string, now int64) func(*record.Column, *queues.Job) {
	switch name {
	case sql.JobID:
		return func(c *record.Column, j *queues.Job) { c.AppendString(j.ID()) }
	case sql.JobState:
		return func(c *record.Column, j *queues.Job) { c.AppendString(stateOf(j, now)) }
	case sql.JobAttempt, sql.JobAttempts:
		return func(c *record.Column, j *queues.Job) { c.AppendInt(int64(j.Attempt)) }
	case sql.JobDueAt:
		return func(c *record.Column, j *queues.Job) {
			appendTime(c, max(j.Since, j.Deadline), j.State == ledger.Waiting)
		}
	case sql.JobLockedUntil:
		return func(c *record.Column, j *queues.Job) { appendTime(c, j.Deadline, j.State == ledger.Leased) }
	case sql.JobLastFailure:
		return func(c *record.Column, j *queues.Job) {
			switch {
			case j.Reason == "":
				c.AppendNull()
			case j.Reason == queues.Released && j.State != ledger.Dead: // that default is worded for a dead letter
				c.AppendString("released")
			default:
				c.AppendString(j.Reason)
			}
		}
	case sql.JobShard:
		return func(c *record.Column, j *queues.Job) { c.AppendInt(int64(j.Shard.Number())) }
	case sql.JobOffset:
		return func(c *record.Column, j *queues.Job) { c.AppendInt(int64(j.Offset)) }
	case sql.JobRevision:
		return func(c *record.Column, j *queues.Job) { c.AppendInt(int64(j.Selected().Revision)) }
	case sql.JobValue:
		return func(c *record.Column, j *queues.Job) { c.AppendBytes(j.Record.Value) }
	case colReceipt:
		return func(c *record.Column, j *queues.Job) { c.AppendString(j.Stamped(j.Tick)) }
	}
	return nil
}

func stateOf(j *queues.Job, now int64) string {
	switch {
	case j.State == ledger.Leased:
		return "in_flight"
	case j.State == ledger.Dead:
		return "dead"
	case j.Deadline > now:
		return "delayed"
	}
	return "waiting"
}

func appendTime(c *record.Column, at int64, applies bool) {
	switch {
	case !applies:
		c.AppendNull()
	case at >= ledger.Never-1:
		c.AppendInt(record.Infinity)
	default:
		c.AppendInt(at)
	}
}
