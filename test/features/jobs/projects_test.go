package jobs

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

const (
	firstProject = `APPLY PROJECT (FILE 'a.sql' AS 'CREATE STREAM s (v BIGINT); INSERT INTO s VALUES (1), (2); CREATE TABLE old (k INT);
		CREATE MATERIALIZED VIEW total AS SELECT sum(v) AS v FROM s') WITH (allow_data_loss = '*')`
	secondProject = `APPLY PROJECT (FILE 'a.sql' AS 'CREATE STREAM s (v BIGINT, w BIGINT DEFAULT 10); CREATE VIEW plain AS SELECT v * w AS v FROM s;
		CREATE MATERIALIZED VIEW middle AS SELECT v FROM plain; CREATE MATERIALIZED VIEW total AS SELECT sum(v) AS v FROM middle') WITH (allow_data_loss = 'old')`
	relations = "SELECT relname FROM pg_class WHERE relname IN ('old', 'plain', 'middle', 'other') ORDER BY 1"
)

// The job of a project is paused before each step. It is then canceled, or continued after a restart and after a restore.
func TestInterruptProject(t *testing.T) {
	t.Parallel()
	for step := range 3 {
		t.Run(fmt.Sprint(step), func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			n := start(t, dir, &pauses{})
			n.sql(firstProject)
			running, _ := n.pausedAt("", step, secondProject)
			n.refuses(secondProject, "55006")
			jobs, err := n.jobsOf("")
			must(t, err)
			if step == 2 {
				n.refuses("CANCEL JOB "+jobs[0].id, "55000")
			} else {
				n.expect(relations, "old")
				n.sql("CANCEL JOB " + jobs[0].id)
				if err := <-running.done; process.SQLState(err) != "57014" || len(n.sql("SHOW VIEWS")) != 1 {
					t.Errorf("got %v, and the views %v", err, n.sql("SHOW VIEWS"))
				}
				n.expect("SELECT * FROM total", "3")
				n.pausedAt("", step, secondProject)
			}
			n.sql("CREATE VIEW other AS SELECT 1; INSERT INTO s VALUES (3)") // the job must not drop it
			store := n.backUp()
			n.stop()
			for _, dir := range []string{dir, restored(t, store)} {
				n = start(t, dir, &pauses{})
				must(t, n.awaitJobs(""))
				n.expect(relations, "middle other plain")
				n.expect("SELECT * FROM total", "60")
			}
		})
	}
}

// A statement that invalidates the views which are being built fails the job, and leaves none of them behind.
func TestInterfereWithProject(t *testing.T) {
	t.Parallel()
	n := start(t, t.TempDir(), &pauses{})
	for _, other := range []string{"ALTER STREAM s RENAME TO r", "DROP MATERIALIZED VIEW total", "DROP STREAM s CASCADE", "CREATE TABLE middle (k INT)", "CREATE VIEW plain AS SELECT 1"} {
		n.sql(firstProject)
		running, pause := n.pausedAt("", 1, secondProject)
		n.refuses("ALTER MATERIALIZED VIEW total CANCEL REPLACEMENT", "55006")
		n.sql(other)
		pause.resume()
		if err, views := <-running.done, strings.Join(n.sql("SHOW VIEWS"), " "); err == nil || strings.Contains(views, "middle") || strings.Contains(views, "replacing") {
			t.Errorf("%s: got %v, and the views %s", other, err, views)
		}
	}
}

// An erasure reaches the views that were being built when it began.
func TestEraseDuringProject(t *testing.T) {
	t.Parallel()
	n := start(t, t.TempDir(), &pauses{})
	n.sql(firstProject)
	running, pause := n.pausedAt("", 1, secondProject)
	n.sql("ERASE FROM s WHERE v = 2")
	pause.resume()
	must(t, errors.Join(<-running.done, n.awaitJobs("s")))
	n.expect("SELECT * FROM total, middle", "10|10")
}
