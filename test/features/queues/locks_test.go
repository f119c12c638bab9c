package queues

import (
	"fmt"
	"strconv"
	"sync"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/systems"
)

var lockScenarios = map[string]func(a, b *session){"skipping": skipping, "subqueries": subqueries, "workers": concurrentWorkers}

func TestSkipLocked(t *testing.T) { onClusters(t, lockScenarios) }

// PostgreSQL is the oracle for the scenarios.
func TestSystemSkipLockedInPostgreSQL(t *testing.T) {
	url := systems.Start(t, "postgresql").Get("POSTGRESQL_URL")
	for name, run := range lockScenarios {
		connect(t, url).do("CREATE SCHEMA %s", name)
		run(inSchema(t, url, name), inSchema(t, url, name))
	}
}

const createJobs = "CREATE TABLE jobs (id INT PRIMARY KEY, runs INT); INSERT INTO jobs SELECT generate_series(1, 200), 0"

func skipping(a, b *session) {
	a.do(createJobs)
	const next = "SELECT id FROM jobs ORDER BY id LIMIT %s SKIP LOCKED"
	a.expect("1 2", "BEGIN; "+next, "2 FOR UPDATE")
	a.expect("1 2 3", next, "1 + 2 FOR UPDATE")
	a.do("SELECT FROM jobs WHERE id = 4 FOR UPDATE; UPDATE jobs SET runs = 1 WHERE id = 5; SELECT FROM jobs WHERE id = 6 FOR SHARE")
	b.expect("6", next, "1 FOR SHARE")
	b.expect("8", next, "1 OFFSET 1 FOR UPDATE")
	b.expect("", next, "0 FOR UPDATE")
	b.fails("55P03", "SELECT * FROM jobs WHERE id = 5 FOR UPDATE NOWAIT")
	b.expect("7|0", "SELECT * FROM jobs WHERE id = 7 FOR UPDATE NOWAIT")

	a.do("SAVEPOINT p; DELETE FROM jobs WHERE id < 190")
	b.expect("190", next, "1 FOR UPDATE")
	a.do("ROLLBACK TO p")
	b.expect("7", "BEGIN; "+next, "1 FOR UPDATE")
	a.do("COMMIT")
	a.expect("6 8", "SELECT j.id FROM jobs j JOIN jobs k USING (id) WHERE id BETWEEN 6 AND 8 ORDER BY 1 FOR UPDATE OF k SKIP LOCKED")
	check(b, b.conn.Close(b.Context()))
	a.await("7", "SELECT id FROM jobs WHERE id = 7 FOR UPDATE NOWAIT")
}

const nextJob = "SELECT id FROM jobs WHERE runs = 0 ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED"

var claims = []string{
	"UPDATE jobs SET runs = runs + 1 WHERE id = (" + nextJob + ") RETURNING id",
	"WITH next AS (" + nextJob + ") UPDATE jobs SET runs = runs + 1 FROM next WHERE jobs.id = next.id RETURNING jobs.id",
	"UPDATE jobs SET runs = runs + 1 FROM (" + nextJob + ") n WHERE jobs.id = n.id RETURNING n.id",
	"WITH taken AS (UPDATE jobs SET runs = runs + 1 WHERE id IN (" + nextJob + ") RETURNING id) SELECT id FROM taken",
	"DELETE FROM jobs WHERE id = ANY (ARRAY(" + nextJob + ")) RETURNING id",
}

func subqueries(a, b *session) {
	a.do(createJobs)
	a.do("BEGIN")
	for i, claim := range claims {
		a.expect(strconv.Itoa(2*i+1), "%s", claim)
		b.expect(strconv.Itoa(2*i+2), "%s", claim)
	}
	const prepared = "DELETE FROM jobs WHERE id IN (SELECT id FROM jobs WHERE runs = $1 ORDER BY id LIMIT $2 FOR UPDATE SKIP LOCKED) RETURNING id"
	if r := b.conn.ExecParams(b.Context(), prepared, [][]byte{[]byte("0"), []byte("1")}, nil, nil, nil).Read(); r.Err != nil || fmt.Sprintf("%s", r.Rows) != "[[11]]" {
		b.Errorf("the prepared statement returned %s, %v", r.Rows, r.Err)
	}
	a.do("COMMIT")
	for _, dependent := range []string{
		"SELECT (SELECT id FROM jobs WHERE id = o.id FOR UPDATE SKIP LOCKED) FROM jobs o WHERE id = 20",
		"SELECT * FROM (WITH jobs AS (SELECT 0 AS id) SELECT (SELECT id FROM jobs LIMIT 1 FOR UPDATE SKIP LOCKED)) shadowed",
	} {
		if _, err := a.try("%s", dependent); process.SQLState(err) != "0A000" {
			a.Errorf("%s: %v", dependent, err)
		}
	}
}

// concurrentWorkers fails if two workers get the same row, even if only one of them commits.
func concurrentWorkers(a, b *session) {
	a.do(createJobs)
	var workers sync.WaitGroup
	var taken sync.Map
	for i := range 8 {
		s := inSchema(a.T, []string{a.url, b.url}[i%2], a.schema)
		workers.Go(func() {
			for {
				job, err := s.try("BEGIN; " + nextJob)
				if err == nil && len(job) == 0 {
					return
				}
				if _, twice := taken.LoadOrStore(job.String(), true); twice || err != nil {
					s.Errorf("job %v was taken twice, or: %v", job, err)
					return
				}
				if _, err = s.try("UPDATE jobs SET runs = runs + 1 WHERE id = %v; COMMIT", job); err != nil {
					s.Error(err)
					return
				}
			}
		})
	}
	workers.Wait()
	a.await("200", "SELECT count(*) FROM jobs WHERE runs = 1")
}
