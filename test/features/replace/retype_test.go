package replace

import "testing"

func TestReadersFollowWiderTypes(t *testing.T) {
	n := start(t)
	n.SQL(`CREATE TABLE t (id BIGINT PRIMARY KEY, n INTEGER, s VARCHAR(2), d NUMERIC(4, 2));
		CREATE MATERIALIZED VIEW on_old_rows AS SELECT id, n FROM t;
		ALTER TABLE t ADD COLUMN extra TEXT;
		CREATE MATERIALIZED VIEW history AS WITH c AS CHANGELOG FROM t SELECT n, s, d FROM c;
		CREATE VIEW plain AS SELECT n AS renamed, s FROM t;
		CREATE MATERIALIZED VIEW highest AS SELECT s, max(renamed) AS most, sum(renamed) AS total FROM plain GROUP BY s;
		CREATE MATERIALIZED VIEW above AS WITH c AS CHANGELOG FROM highest SELECT most, s FROM c;
		CREATE MATERIALIZED VIEW narrow AS SELECT n::integer AS n FROM t;
		CREATE STREAM events (n SMALLINT);
		CREATE MATERIALIZED VIEW copied AS SELECT n FROM events`)

	// The plans of narrow and most_narrow omit the check of the cast, which every INTEGER passes.
	n.SQL("CREATE MATERIALIZED VIEW most_narrow AS SELECT max(n::smallint) AS n FROM events; INSERT INTO events VALUES (7); SELECT * FROM most_narrow")
	n.SQL("TRUNCATE events")
	n.SQL(`ALTER TABLE t ALTER COLUMN n TYPE BIGINT, ALTER COLUMN s TYPE VARCHAR(9), ALTER COLUMN d TYPE NUMERIC(9, 2);
		ALTER STREAM events ALTER COLUMN n TYPE BIGINT;
		INSERT INTO t VALUES (1, 5000000000, 'longer', 1234567.5);
		INSERT INTO events VALUES (5000000000)`)
	check := func() {
		n.Await("SELECT * FROM on_old_rows", "[[1 5000000000]]")
		n.Await("SELECT * FROM history", "[[5000000000 longer 1234567.50]]")
		n.Await("SELECT * FROM highest", "[[longer 5000000000 5000000000]]")
		n.Await("SELECT * FROM above", "[[5000000000 longer]]")
		n.Await("SELECT * FROM copied ORDER BY 1", "[[7] [5000000000]]")
		n.Await("SELECT * FROM narrow, most_narrow", "[[<NULL> 7]]")
	}
	check()
	const types = "SELECT table_name, data_type FROM information_schema.columns WHERE column_name IN ('renamed', 'most') ORDER BY 1"
	n.Expect(types, "[[above bigint] [highest bigint] [highest_changelog bigint] [plain bigint]]")
	n.Kill()
	n.Restart()
	check()

	// The changelog still has the large value, so a narrower column must not narrow its readers.
	n.SQL("DELETE FROM t; ALTER TABLE t ALTER COLUMN n TYPE INTEGER")
	n.Await("SELECT n FROM history", "[[5000000000] [5000000000]]")
}
