package replace

import (
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/millrace/millrace/test/kit/process"
)

func TestResumeAfterNameChanges(t *testing.T) {
	t.Parallel()
	n := process.Start(t, "--partitions", "2")
	n.SQL(`CREATE TABLE i (id INT PRIMARY KEY, v INT); INSERT INTO i VALUES (1, 1); CREATE VIEW plain AS SELECT * FROM i; CREATE VIEW same AS SELECT * FROM i;
		CREATE MATERIALIZED VIEW i_new AS SELECT id, v * 100 AS v FROM i; CREATE MATERIALIZED VIEW i_v AS SELECT id, v FROM i`)
	const progress = " WITH (progress = true)"
	after := " AFTER TICK " + subscribe(t, n, "SUBSCRIBE TO i_v"+progress).expect(t, "[1 1 1]")
	var running []*pgconn.ResultReader
	for _, target := range []string{"i_v", "(SELECT v FROM i_v)"} {
		conn, err := pgconn.Connect(t.Context(), n.URL())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close(t.Context())
		rows := conn.ExecParams(bounded(t), "SUBSCRIBE TO "+target, nil, nil, nil, nil)
		rows.NextRow()
		running = append(running, rows)
	}
	n.SQL(`ALTER MATERIALIZED VIEW i_v RENAME TO i_old; ALTER MATERIALIZED VIEW i_new RENAME TO i_v;
		CREATE OR REPLACE VIEW plain AS SELECT * FROM i WHERE v > 1; CREATE OR REPLACE VIEW same AS SELECT * FROM i`)
	renamed := subscribe(t, n, "SUBSCRIBE TO i_v"+progress).expect(t, "[1 1 100]")
	n.SQL("UPDATE i SET v = 2")
	for _, rows := range running {
		if _, err := rows.Close(); !strings.Contains(fmt.Sprint(err), "another relation now has its name") {
			t.Errorf("a subscription to the old view ended with %v", err)
		}
	}
	for _, target := range []string{"i_v", "(SELECT v FROM i_v)", "plain"} {
		process.At(t, n.URL()).Fails("SUBSCRIBE TO "+target+after, "72000", "subscribe again")
	}
	for _, target := range []string{"i_old", "same"} {
		subscribe(t, n, "SUBSCRIBE TO "+target+progress+after).expect(t, "[-1 1 1] [1 1 2]")
	}
	subscribe(t, n, "SUBSCRIBE TO i_v"+progress+" AFTER TICK "+renamed).expect(t, "[-1 1 100] [1 1 200]")
}

func TestChangelogIgnoresOtherColumns(t *testing.T) {
	t.Parallel()
	n := process.Start(t, "--partitions", "2")
	n.SQL("CREATE TABLE p (id INT PRIMARY KEY); INSERT INTO p VALUES (0); CREATE VIEW history AS WITH c AS CHANGELOG FROM p SELECT * FROM c")
	n.Await("SELECT id FROM p_changelog", "[[0]]")
	n.SQL("TRUNCATE p_changelog")
	for i, change := range []string{"ADD COLUMN a INT DEFAULT 1", "RENAME COLUMN a TO b", "ALTER COLUMN b TYPE TEXT", "DROP COLUMN b"} {
		n.SQL("ALTER TABLE p %s; INSERT INTO p (id) VALUES (%d)", change, i+1)
		n.Await("SELECT max(id), count(*) FROM p_changelog", fmt.Sprintf("[[%d %[1]d]]", i+1))
	}
}
