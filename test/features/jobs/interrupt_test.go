package jobs

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/test/kit/process"
)

// change is a statement that runs a job. In its texts, $t stands for a table with the columns of tableOf, and $o for another relation.
type change struct {
	name      string
	setup     string
	statement string
	onOther   bool   // the job belongs to $o
	changed   string // a query that returns true after the change
	allowed   string // a row of (id, v, n) that the table accepts before the change, but not after it
}

const tableOf = "CREATE TABLE $t (id BIGINT PRIMARY KEY, v TEXT, n BIGINT, old BIGINT DEFAULT 7) WITH (partitions = 1)"

var changes = []change{
	{name: "add a column", statement: "ALTER TABLE $t ADD COLUMN c BIGINT DEFAULT 5", changed: "SELECT bool_and(c IS NOT DISTINCT FROM 5) FROM $t"},
	{name: "add a column with a backfill", statement: "ALTER TABLE $t ADD COLUMN u UUID NOT NULL DEFAULT gen_random_uuid()", changed: "SELECT count(DISTINCT u) = count(*) FROM $t"},
	{name: "add an identity column", statement: "ALTER TABLE $t ADD COLUMN c BIGINT GENERATED ALWAYS AS IDENTITY", changed: "SELECT count(DISTINCT c) = count(*) FROM $t"},
	{name: "change a type", statement: "ALTER TABLE $t ALTER COLUMN v TYPE BIGINT USING v::bigint", changed: "SELECT bool_and(v IS NOT DISTINCT FROM id) FROM $t", allowed: "(-1, 'abc', 1)"},
	{name: "add a CHECK", statement: "ALTER TABLE $t ADD CHECK (n > 0)", allowed: "(-1, '1', -1)"},
	{name: "add a UNIQUE constraint", statement: "ALTER TABLE $t ADD UNIQUE (n)", allowed: "(-1, '1', 1)"},
	{name: "add a foreign key", statement: "ALTER TABLE $t ADD FOREIGN KEY (n) REFERENCES $t (id)", allowed: "(-1, '1', -5)"},
	{name: "set NOT NULL", statement: "ALTER TABLE $t ALTER COLUMN n SET NOT NULL", allowed: "(-1, '1', NULL)"},
	{
		name: "replace a column and a constraint", setup: "ALTER TABLE $t ADD CONSTRAINT $t_n CHECK (n > -10)",
		statement: "ALTER TABLE $t DROP COLUMN old, DROP CONSTRAINT $t_n, ADD CONSTRAINT $t_n CHECK (n > 0), ADD COLUMN old UUID NOT NULL DEFAULT gen_random_uuid()",
		changed:   "SELECT count(DISTINCT old) = count(*) FROM $t", allowed: "(-1, '1', -1)",
	},
	{name: "index an expression", statement: "CREATE UNIQUE INDEX $t_v ON $t ((v::bigint))", allowed: "(-1, 'abc', 1)"},
	{name: "drop the index of an expression", setup: "CREATE UNIQUE INDEX $t_v ON $t ((v::bigint))", statement: "DROP INDEX $t_v"},
	{name: "build an index", statement: "CREATE INDEX $t_n ON $t (n)"},
	{name: "create a table from a query", statement: "CREATE TABLE $o AS SELECT id FROM $t WHERE id <= 3", onOther: true, changed: "SELECT count(*) = 3 FROM $o"},
	{
		name: "truncate a stream", setup: "CREATE STREAM $o (id BIGINT) WITH (partitions = 2); INSERT INTO $o SELECT generate_series(1, 9)",
		statement: "TRUNCATE $o", onOther: true, changed: "SELECT count(*) = 0 FROM $o",
	},
	{
		name: "erase records", setup: "CREATE STREAM $o (id BIGINT) WITH (partitions = 2); INSERT INTO $o SELECT generate_series(1, 9)",
		statement: "ERASE FROM $o WHERE id > 3", onOther: true, changed: "SELECT sum(id) = 6 FROM $o",
	},
	{
		name: "replace a view", setup: "CREATE MATERIALIZED VIEW $o WITH (partitions = 1) AS SELECT id FROM $t WHERE id <= 3",
		statement: "CREATE OR REPLACE MATERIALIZED VIEW $o WITH (partitions = 1) AS SELECT id FROM $t WHERE id <= 2", onOther: true, changed: "SELECT count(*) = 2 FROM $o",
	},
	{
		name: "widen a view", setup: "CREATE MATERIALIZED VIEW $o WITH (partitions = 1) AS SELECT id, count(*) FROM $t WHERE id <= 3 GROUP BY id",
		statement: "ALTER MATERIALIZED VIEW $o SET (partitions = 2)", onOther: true, changed: "SELECT count(*) = 3 FROM $o",
	},
	{name: "widen a table", statement: "ALTER TABLE $t SET (partitions = 2)"},
}

// testedApart are the kinds of jobs that have no entry in changes, because they need a connector or a special catalog.
var testedApart = map[internalv1.Job_Kind]string{
	internalv1.Job_KIND_UNSPECIFIED:   "no job has it",
	internalv1.Job_KIND_REPAIR_TABLE:  "TestTablesOfEarlierRelease",
	internalv1.Job_KIND_INSPECT_TABLE: "TestTablesOfEarlierRelease",
	internalv1.Job_KIND_UPGRADE:       "TestInterruptedUpgrade in faults/upgrade",
	internalv1.Job_KIND_APPLY_PROJECT: "TestInterruptProject",
	internalv1.Job_KIND_RESTART_VIEW:  "TestInterruptViewRestart",
	internalv1.Job_KIND_RESYNC_TABLE:  "TestInterruptResyncs",
	internalv1.Job_KIND_RESYNC_SINK:   "TestInterruptResyncs",
}

// trial is one execution of a change on its own table.
type trial struct {
	*change
	table string
	step  int // before which it is interrupted; -1: it is not

	before, after string // see describe
	pause         *pause
	running       *statement

	mu      sync.Mutex
	lastID  int
	written []string // the IDs of the acknowledged rows
}

var trials atomic.Int64

func newTrial(c *change, step int) *trial {
	return &trial{change: c, table: fmt.Sprintf("t%04d", trials.Add(1)), step: step, lastID: 3, written: []string{"1", "2", "3"}}
}

func (x *trial) text(sql string) string {
	return strings.NewReplacer("$t", x.table, "$o", x.table+"_o").Replace(sql)
}

func (x *trial) object() string {
	if x.onOther {
		return x.text("$o")
	}
	return x.table
}

// write inserts a row that is valid before and after every change.
func (x *trial) write(n *testNode) error {
	x.mu.Lock()
	x.lastID++
	id := strconv.Itoa(x.lastID)
	x.mu.Unlock()
	_, err := n.try(x.text("INSERT INTO $t (id, v, n) VALUES (" + id + ", '" + id + "', " + id + ")"))
	if err == nil {
		x.mu.Lock()
		x.written = append(x.written, id)
		x.mu.Unlock()
	}
	return err
}

// describe returns everything that a change may leave behind, without the table's name.
func (x *trial) describe(n *testNode) (string, error) {
	var parts []string
	for _, query := range []string{
		"SHOW CREATE $t", "SHOW CREATE $o", "SHOW PARTITIONS $t", "SELECT count(*) FROM $o",
		"SELECT relname FROM pg_class WHERE relname LIKE '$t%' ORDER BY 1",
		"SELECT conname, convalidated FROM pg_constraint WHERE conrelid = '$t'::regclass ORDER BY 1",
		`SELECT 1 FROM $t WHERE "_computed 1" IS NULL LIMIT 0`, `SELECT 1 FROM $t WHERE "_computed new _computed 1" IS NULL LIMIT 0`,
		`SELECT 1 FROM $t WHERE "_computed new v" IS NULL LIMIT 0`, `SELECT 1 FROM $t WHERE "_computed new old" IS NULL LIMIT 0`, "SHOW VIEWS",
	} {
		if (strings.Contains(query, "$o") || query == "SHOW VIEWS") && !x.onOther {
			continue
		}
		rows, err := n.try(x.text(query))
		switch state := process.SQLState(err); {
		case state == "42P01" || state == "42703":
			rows = []string{state}
		case err != nil:
			return "", err
		case query == "SHOW PARTITIONS $t":
			rows = []string{strconv.Itoa(len(rows))}
		case query == "SHOW VIEWS": // their number and partitions
			rows = slices.DeleteFunc(rows, func(row string) bool { return !strings.HasPrefix(row, x.table) })
			for i, row := range rows {
				rows[i] = strings.Split(row, "|")[11]
			}
		}
		parts = append(parts, query+": "+strings.Join(rows, ", "))
	}
	return strings.ReplaceAll(strings.Join(parts, "\n"), x.table, "$t"), nil
}

// begin creates the table and starts the statement. It returns when the job has reached the step at which it is interrupted.
func (x *trial) begin(n *testNode) (err error) {
	if _, err := n.try(x.text(tableOf + "; INSERT INTO $t (id, v, n) VALUES (1, '1', 1), (2, '2', 2), (3, '3', 3)")); err != nil {
		return err
	}
	if x.setup != "" {
		if _, err := n.try(x.text(x.setup)); err != nil {
			return err
		}
	}
	if x.step < 0 {
		if x.before, err = x.describe(n); err != nil {
			return err
		}
	}
	x.pause = n.pauseAt(x.object(), x.step, func(job *internalv1.Job) {
		if job.Kind == internalv1.Job_KIND_WIDEN_TABLE { // a fence would hold the write until the job continues
			return
		}
		if err := x.write(n); err != nil && process.SQLState(err) != "" && !strings.HasPrefix(process.SQLState(err), "57") { // the node may be stopping
			n.t.Errorf("%s: a write before step %d failed: %v", x.name, job.Step, err)
		}
	})
	if x.running, err = n.begin(x.text(x.statement)); err != nil || x.step < 0 {
		return err
	}
	return x.pause.await()
}

// verify checks that the change is complete, or that nothing of it is left, and reports which. written are the rows that must exist.
func (x *trial) verify(n *testNode, written []string) (changed bool, err error) {
	if err := n.awaitJobs(x.object()); err != nil {
		return false, err
	}
	now, err := x.describe(n)
	if err != nil {
		return false, err
	}
	if changed = now == x.after; !changed && now != x.before {
		return false, fmt.Errorf("the change is incomplete:\n%s\nbefore:\n%s\nafter:\n%s", now, x.before, x.after)
	}
	intact := "SELECT bool_and(old IS NOT DISTINCT FROM 7) FROM $t"
	if changed {
		intact = x.changed
	}
	for _, query := range []string{intact, fmt.Sprintf("SELECT count(*) = %d FROM $t WHERE id IN (%s) AND v::text = id::text AND n = id", len(written), strings.Join(written, ", "))} {
		if query == "" {
			continue
		}
		if rows, err := n.try(x.text(query)); err != nil || rows[0] != "t" {
			return false, fmt.Errorf("%s returned %v, %v", query, rows, err)
		}
	}
	if x.allowed == "" {
		return changed, nil
	}
	_, err = n.try(x.text("INSERT INTO $t (id, v, n) VALUES " + x.allowed + "; DELETE FROM $t WHERE id < 0"))
	if rejected := strings.HasPrefix(process.SQLState(err), "22") || strings.HasPrefix(process.SQLState(err), "23"); rejected != changed || err != nil && !rejected {
		return false, fmt.Errorf("the change is complete: %t, but inserting %s returned %v", changed, x.allowed, err)
	}
	return changed, nil
}

func (x *trial) acknowledged() []string {
	x.mu.Lock()
	defer x.mu.Unlock()
	return slices.Clone(x.written)
}

// complete verifies the table, and repeats the statement if its job was undone. It reports whether the job had succeeded.
func (x *trial) complete(n *testNode, written []string) (succeeded bool, err error) {
	if succeeded, err = x.verify(n, written); succeeded || err != nil {
		return succeeded, err
	}
	if _, err := n.try(x.text(x.statement)); err != nil {
		return false, fmt.Errorf("repeating the statement: %w", err)
	}
	if changed, err := x.verify(n, written); !changed {
		return false, errors.Join(err, errors.New("the repeated statement had no effect"))
	}
	return false, nil
}

// cancel cancels a paused job, through its statement or with CANCEL JOB.
func (x *trial) cancel(n *testNode, byStatement bool) error {
	jobs, err := n.jobsOf(x.object())
	if err != nil {
		return err
	}
	job, waits := jobs[0], !slices.Contains([]string{"build index", "erase", "replace view", "widen view", "widen table"}, jobs[0].kind)
	if byStatement && waits {
		err = x.running.conn.CancelRequest(n.t.Context())
	} else if _, err = n.try("CANCEL JOB " + job.id); job.cancelable == "f" && process.SQLState(err) == "55000" {
		err = nil
	}
	if err != nil {
		return err
	}
	if job.cancelable == "f" {
		x.pause.resume()
	}
	outcome := <-x.running.done
	succeeded, err := x.complete(n, x.acknowledged())
	switch {
	case err != nil:
		return err
	case succeeded != (job.cancelable == "f"):
		return fmt.Errorf("job %v succeeded: %t", job, succeeded)
	case waits && !succeeded && process.SQLState(outcome) != "57014", succeeded && outcome != nil && job.kind != "truncate stream":
		return fmt.Errorf("job %v succeeded: %t, but its statement returned %v", job, succeeded, outcome)
	}
	return nil
}

// each calls f for all trials concurrently.
func each(t *testing.T, what string, all []*trial, f func(*trial) error) {
	t.Helper()
	var g errgroup.Group
	g.SetLimit(24)
	for _, x := range all {
		g.Go(func() error {
			if err := f(x); err != nil {
				t.Errorf("%s, %s at step %d (%s): %v", x.name, what, x.step, x.table, err)
			}
			return nil
		})
	}
	if _ = g.Wait(); t.Failed() { // the goroutines report their own errors
		t.FailNow()
	}
}

// keepWriting writes to the tables of some trials in turn, until the result is called.
func keepWriting(n *testNode, all []*trial) (stop func()) {
	ctx, cancel := context.WithCancel(n.t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		for i := 0; ctx.Err() == nil; i++ {
			_ = all[i%len(all)].write(n) // the table may not exist yet, and only acknowledged rows count
		}
	})
	return func() {
		cancel()
		wg.Wait()
	}
}

// TestInterruptEveryStep cancels each change before each of its steps, and stops the node and restores a backup there, while rows are written.
func TestInterruptEveryStep(t *testing.T) {
	testsize.Long(t)
	t.Parallel()
	dir := t.TempDir()
	n := start(t, dir, &pauses{})
	_, err := n.client().Cluster().Grow(t.Context(), 2)
	must(t, err)

	// An uninterrupted run counts the steps, and shows what the result must be.
	var plain []*trial
	for i := range changes {
		plain = append(plain, newTrial(&changes[i], -1))
	}
	stopWriting := keepWriting(n, plain)
	each(t, "no interruption", plain, func(x *trial) (err error) {
		if err := x.begin(n); err != nil {
			return err
		}
		if err := errors.Join(<-x.running.done, n.awaitJobs(x.object())); err != nil {
			return err
		}
		if x.after, err = x.describe(n); err == nil && x.after == x.before {
			return errors.New("the test cannot see the change")
		}
		return err
	})
	stopWriting()
	each(t, "no interruption", plain, func(x *trial) error {
		_, err := x.verify(n, x.acknowledged())
		return err
	})
	for number, name := range internalv1.Job_Kind_name {
		if kind := internalv1.Job_Kind(number); testedApart[kind] == "" && !slices.ContainsFunc(plain, func(x *trial) bool { return slices.Contains(x.pause.kinds, kind) }) {
			t.Errorf("no change runs a job of %s; add one", name)
		}
	}
	atEveryStep := func() (all []*trial) {
		for _, p := range plain {
			for step := range p.pause.kinds {
				x := newTrial(p.change, step)
				x.before, x.after = p.before, p.after
				all = append(all, x)
			}
		}
		return all
	}

	for round := range testsize.Pick(1, 2) {
		canceled := atEveryStep()
		each(t, "canceled", canceled, func(x *trial) error {
			if err := x.begin(n); err != nil {
				return err
			}
			return x.cancel(n, (slices.Index(canceled, x)+round)%2 == 0)
		})
	}

	stopped, backedUp := atEveryStep(), map[*trial][]string{}
	each(t, "paused", stopped, func(x *trial) error { return x.begin(n) })
	for _, x := range stopped {
		backedUp[x] = x.acknowledged()
	}
	store := n.backUp()
	n.stop()
	n = start(t, dir, &pauses{})
	stopWriting = keepWriting(n, stopped)
	each(t, "restarted", stopped, func(x *trial) error { return n.awaitJobs(x.object()) })
	stopWriting()
	each(t, "restarted", stopped, func(x *trial) error {
		_, err := x.complete(n, x.acknowledged())
		return err
	})
	n.stop()

	n = start(t, restored(t, store), &pauses{})
	each(t, "restored", stopped, func(x *trial) error {
		_, err := x.complete(n, backedUp[x])
		return err
	})
}
