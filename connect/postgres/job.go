package postgres

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/connect"
)

// keysPerQuery is the number of changed rows that are read again in one statement.
const keysPerQuery = 5000

// snapshotJob copies tables, one after the other, from one exported snapshot. It runs beside the reader and reports to it with events.
type snapshotJob struct {
	tasks   []*snapshotTask
	events  chan snapshotEvent // unbuffered, see batches
	proceed chan struct{}      // the reader's answer to tableLocked
	at      lsn                // the snapshot's position, once the reader knows it
	cancel  context.CancelFunc
	ended   chan struct{}

	session *conn
	// The job fills one batch while the reader sends the other. When the reader accepts an event, it has finished with the previous one.
	batches [2]records
	filling int
}

// snapshotTask is a job's work for one table.
type snapshotTask struct {
	upstream *upstream
	encoder  *encoder
	key      []string
	progress progress     // at the start of the job
	skip     bool         // the table needs only a position
	changed  chan *keySet // nil unless the snapshot is resumed

	// Only the reader uses these.
	table *capturedTable
	saved time.Time
	done  bool
}

type eventKind int

const (
	snapshotTaken eventKind = iota
	tableLocked
	rowsRead
	keysReread
	tableCopied
	tableFailed
	jobEnded
)

type snapshotEvent struct {
	kind     eventKind
	task     *snapshotTask
	at       lsn
	rows     []connect.Record
	progress *progress // after these rows; nil if unchanged
	err      error
}

// startJob starts a job. Its snapshot comes with the capture's slot if that has to be created, and with a temporary slot otherwise.
func (c *capture) startJob(ctx context.Context, tasks []*snapshotTask, createSlot, standby bool) *snapshotJob {
	ctx, cancel := context.WithCancel(ctx)
	j := &snapshotJob{tasks: tasks, events: make(chan snapshotEvent), proceed: make(chan struct{}, 1), cancel: cancel, ended: make(chan struct{})}
	go func() {
		defer close(j.ended)
		err := j.takeSnapshot(ctx, c, createSlot, standby)
		if err == nil {
			err = j.copyTables(ctx)
		}
		_ = j.session.close()
		_ = j.emit(ctx, snapshotEvent{kind: jobEnded, err: err}) // it fails only if the reader has abandoned the job
	}()
	return j
}

func (j *snapshotJob) close() {
	if j != nil {
		j.cancel()
		<-j.ended
	}
}

func (j *snapshotJob) includes(t *capturedTable) bool {
	return j != nil && slices.ContainsFunc(j.tasks, func(task *snapshotTask) bool { return task.table == t && !task.done })
}

func (j *snapshotJob) emit(ctx context.Context, e snapshotEvent) error {
	select {
	case j.events <- e:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// takeSnapshot leaves the job's session in a transaction that sees exactly the transactions before the position that it reports.
func (j *snapshotJob) takeSnapshot(ctx context.Context, c *capture, createSlot, standby bool) (err error) {
	if j.session, err = c.dial(ctx, false); err != nil {
		return err
	}
	// The temporary slot has a fixed name, so that abandoned attempts cannot use up the server's slots while a long transaction blocks them.
	slot := c.ownName + "_snapshot"
	if createSlot {
		if err := c.releaseSlot(ctx, j.session, c.slot); err != nil {
			return err
		}
		// An abandoned job may have created the slot after all.
		if row, err := j.session.row(ctx, "SELECT 1 FROM pg_replication_slots WHERE slot_name = $1", c.slot); err != nil {
			return err
		} else if row == nil {
			slot = c.slot
		}
	}
	if err := c.releaseSlot(ctx, j.session, slot); err != nil {
		return err
	}
	exporter, err := c.dial(ctx, true)
	if err != nil {
		return err
	}
	defer func() { _ = exporter.close() }()
	at, snapshot, err := c.createSlot(ctx, exporter, slot, standby)
	if err != nil {
		return err
	}
	// Resuming relies on a scan that returns rows in physical order.
	if err := j.session.run(ctx, "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; SET TRANSACTION SNAPSHOT "+literal(snapshot)+
		"; SET LOCAL synchronize_seqscans = off; SET LOCAL max_parallel_workers_per_gather = 0; SET LOCAL lock_timeout = '3s'; SAVEPOINT unlocked"); err != nil {
		return err
	}
	return j.emit(ctx, snapshotEvent{kind: snapshotTaken, at: at})
}

// copyTables copies the smallest tables first, so that they do not wait for a large one.
func (j *snapshotJob) copyTables(ctx context.Context) error {
	pages := map[*snapshotTask]uint32{}
	for _, task := range j.tasks {
		var oids []string
		for _, l := range task.upstream.Leaves {
			oids = append(oids, fmt.Sprint(l.OID))
		}
		row, err := j.session.row(ctx, "SELECT coalesce(sum(relpages), 0) FROM pg_class WHERE oid = ANY ($1::oid[])", textArray(oids))
		if err != nil {
			return err
		}
		pages[task], _ = parseUint32([]byte(row[0])) // on overflow, this is the maximum
	}
	for _, task := range slices.SortedStableFunc(slices.Values(j.tasks), func(a, b *snapshotTask) int { return cmp.Compare(pages[a], pages[b]) }) {
		problem := j.copyTable(ctx, task)
		if problem != nil && (j.session.IsClosed() || ctx.Err() != nil) {
			return problem
		}
		// This releases the table's lock, and recovers from an error.
		err := j.session.run(ctx, "ROLLBACK TO SAVEPOINT unlocked")
		switch {
		case err != nil || sqlState(problem) == lockNotAvailable: // the next job tries again
		case problem == nil:
			err = j.emit(ctx, snapshotEvent{kind: tableCopied, task: task})
		case sqlState(problem) != "":
			err = j.emit(ctx, snapshotEvent{kind: tableFailed, task: task, err: explain(problem, "cannot read table %s", task.upstream.sql())})
		default:
			err = j.emit(ctx, snapshotEvent{kind: tableFailed, task: task, err: problem})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (j *snapshotJob) copyTable(ctx context.Context, task *snapshotTask) error {
	if task.skip {
		return nil
	}
	var changed *keySet
	if task.changed != nil {
		select {
		case changed = <-task.changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	if err := j.lock(ctx, task); err != nil {
		return err
	}
	if sql := duplicateQuery(task.upstream, task.key); sql != "" {
		if row, err := j.session.row(ctx, sql); err != nil {
			return err
		} else if row != nil {
			return task.upstream.wrong("remove the duplicates, and add a unique index", "has several rows with the key (%s) = %.200s", quoteAll(task.key, ", "), row[0])
		}
	}
	if changed != nil {
		for keys := range slices.Chunk(slices.Collect(maps.Keys(changed.keys)), keysPerQuery) {
			if err := j.reread(ctx, task, keys); err != nil {
				return err
			}
		}
		if err := j.emit(ctx, snapshotEvent{kind: keysReread, task: task}); err != nil {
			return err
		}
	}
	if task.progress.Copied {
		return nil
	}
	return j.scan(ctx, task)
}

// lock keeps a table from being rewritten, after which it would appear empty in the snapshot, and waits for the reader to check that this has not happened.
func (j *snapshotJob) lock(ctx context.Context, task *snapshotTask) error {
	if err := j.session.run(ctx, "LOCK TABLE "+task.upstream.from()+" IN ACCESS SHARE MODE"); err != nil {
		return err
	}
	if err := j.emit(ctx, snapshotEvent{kind: tableLocked, task: task}); err != nil {
		return err
	}
	select {
	case <-j.proceed:
		j.batch().reset() // a table that failed may have left rows
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (j *snapshotJob) batch() *records { return &j.batches[j.filling] }

func (j *snapshotJob) send(ctx context.Context, task *snapshotTask, p *progress) error {
	if len(j.batch().list) == 0 {
		return nil
	}
	if err := j.emit(ctx, snapshotEvent{kind: rowsRead, task: task, rows: j.batch().list, progress: p}); err != nil {
		return err
	}
	j.filling = 1 - j.filling
	j.batch().reset()
	return nil
}

// reread replaces the rows with the given keys by those in the snapshot, and deletes those that it lacks.
func (j *snapshotJob) reread(ctx context.Context, task *snapshotTask, keys []string) error {
	e, absent := task.encoder, map[string]bool{}
	columns := make([][]string, len(e.key))
	for _, key := range keys {
		absent[key] = true
		for i, text := range strings.Split(key, "\x00") {
			columns[i] = append(columns[i], text)
		}
	}
	var args, arrays, casts []string
	for i, name := range task.key {
		args, arrays = append(args, textArray(columns[i])), append(arrays, fmt.Sprintf("unnest($%d::text[]) AS k%d", i+1, i))
		casts = append(casts, fmt.Sprintf("k%d::%s", i, task.upstream.column(name).Type))
	}
	from := fmt.Sprintf(" FROM %s WHERE (%s) IN (SELECT %s FROM (SELECT %s) changed)", task.upstream.from(), quoteAll(task.key, ", "), strings.Join(casts, ", "), strings.Join(arrays, ", "))
	// Deletions come first, because two texts may be the same key, such as 1.0 and 1.00.
	present, err := j.session.query(ctx, "SELECT "+quoteAll(task.key, ", ")+from, args...)
	if err != nil {
		return err
	}
	for _, key := range present {
		delete(absent, string(bytes.Join(key, []byte{0})))
	}
	row := make([][]byte, len(e.columns))
	for key := range absent {
		for i, text := range strings.Split(key, "\x00") {
			row[e.key[i]] = []byte(text)
		}
		e.remove(j.batch(), row)
	}
	err = j.session.each(ctx, "SELECT "+e.selectList()+from, args, func(row [][]byte) error {
		if e.put(j.batch(), row, nil); !j.batch().full() {
			return nil
		}
		return j.send(ctx, task, nil)
	})
	if err != nil {
		return err
	}
	return j.send(ctx, task, nil)
}

// scan copies the rows that the task's progress has not passed, in physical order. A row keeps its place until it is changed or the table is rewritten.
func (j *snapshotJob) scan(ctx context.Context, task *snapshotTask) error {
	p, n := task.progress, len(task.encoder.columns)
	p.Started, p.Done = true, slices.Clone(p.Done)
	var leaf []byte
	sql, args := task.scanQuery()
	err := j.session.each(ctx, sql, args, func(row [][]byte) error {
		task.encoder.put(j.batch(), row, nil)
		if len(row) > n+1 && !bytes.Equal(row[n+1], leaf) {
			if leaf != nil {
				p.Done = append(p.Done, p.Leaf)
			}
			leaf = bytes.Clone(row[n+1])
			p.Leaf, _ = parseUint32(leaf) // an OID
		}
		if !j.batch().full() {
			return nil
		}
		block, _, _ := bytes.Cut(bytes.TrimPrefix(row[n], []byte("(")), []byte(","))
		p.Block, _ = parseUint32(block) // a ctid is (block,item)
		reached := p
		return j.send(ctx, task, &reached)
	})
	if err != nil {
		return err
	}
	return j.send(ctx, task, nil)
}

func (task *snapshotTask) scanQuery() (sql string, args []string) {
	u, p := task.upstream, task.progress
	place, conditions := "ctid", []string{"true"}
	if u.partitioned() {
		place = "ctid, tableoid"
	}
	switch rest := fmt.Sprintf("ctid >= '(%d,0)'", p.Block); {
	case p.Leaf != 0:
		done := []string{"0"}
		for _, oid := range p.Done {
			done = append(done, fmt.Sprint(oid))
		}
		conditions = append(conditions, fmt.Sprintf("tableoid <> ALL ('{%s}'::oid[]) AND (tableoid <> '%d' OR %s)", strings.Join(done, ","), p.Leaf, rest))
	case p.Block != 0:
		conditions = append(conditions, rest)
	}
	if len(p.After) == len(task.key) {
		var bounds []string
		for i, name := range task.key {
			bounds = append(bounds, fmt.Sprintf("$%d::text::%s", i+1, u.column(name).Type))
		}
		// IS TRUE keeps the planner from scanning an index.
		conditions, args = append(conditions, fmt.Sprintf("((%s) > (%s)) IS TRUE", quoteAll(task.key, ", "), strings.Join(bounds, ", "))), p.After
	}
	return fmt.Sprintf("SELECT %s, %s FROM %s WHERE %s", task.encoder.selectList(), place, u.from(), strings.Join(conditions, " AND ")), args
}
