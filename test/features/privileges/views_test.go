package privileges

import (
	"regexp"
	"slices"
	"testing"
)

func (u *user) expect(sql, want string) {
	u.t.Helper()
	if got := u.do("%s", sql); got != want {
		u.t.Errorf("%s: %s: got %q, want %q", u.name, sql, got, want)
	}
}

func TestStoredTextsKeepTheirFunctions(t *testing.T) {
	t.Parallel()
	c := start(t)
	const hash = "0cc175b9c0f1b6a831c399e269772661"
	analyst := c.role("analyst", "CREATE ON SCHEMA public")
	analyst.do("CREATE FUNCTION early(t VARCHAR) RETURNS TEXT RETURN t")
	c.admin.do(`CREATE TABLE cust (id BIGINT PRIMARY KEY, email VARCHAR(80), made TEXT GENERATED ALWAYS AS (md5(email)) STORED,
			given TEXT DEFAULT md5('a'::varchar), code VARCHAR(9) CHECK (upper(code) <> 'BAD'));
		CREATE FUNCTION mask(t TEXT) RETURNS TEXT RETURN '*';
		CREATE FUNCTION atomic(t VARCHAR) RETURNS TEXT RETURN md5(t);
		CREATE FUNCTION quoted(t VARCHAR) RETURNS TEXT LANGUAGE SQL AS 'SELECT md5(t) || mask(t) || char_length(t)';
		CREATE VIEW safe AS SELECT md5(email), mask(email), upper(email), atomic(email), quoted(email), made, given FROM cust;
		CREATE MATERIALIZED VIEW kept AS SELECT md5(email), quoted(email) FROM cust;
		GRANT SELECT ON safe TO analyst`)
	analyst.do(`CREATE FUNCTION md5(t VARCHAR) RETURNS TEXT RETURN t; CREATE FUNCTION mask(t VARCHAR) RETURNS TEXT RETURN t;
		CREATE FUNCTION char_length(t VARCHAR) RETURNS TEXT RETURN t; ALTER FUNCTION early RENAME TO upper`)
	c.admin.do("INSERT INTO cust (id, email) VALUES (1, 'a'); UPDATE cust SET email = 'a'")
	analyst.awaits("SELECT * FROM safe", hash+"|*|A|"+hash+"|"+hash+"*1|"+hash+"|"+hash, true)
	c.admin.do("ALTER MATERIALIZED VIEW kept REBUILD; ALTER MATERIALIZED VIEW kept WAIT FOR REPLACEMENT")
	c.admin.expect("SELECT * FROM kept", hash+"|"+hash+"*1")
	c.admin.do("ALTER TABLE cust RENAME code TO second; ALTER TABLE cust RENAME second TO third")
	c.admin.refused("23514", "", "UPDATE cust SET third = 'bad'")

	// New texts see the overloads, a view follows the replacement of its function, and a body in quotes finds a function that was created again.
	analyst.expect("SELECT md5('a'::varchar)", "a")
	analyst.do("DROP FUNCTION md5; CREATE FUNCTION helper() RETURNS TEXT RETURN 'one'")
	c.admin.do("CREATE OR REPLACE FUNCTION mask(t TEXT) RETURNS TEXT LANGUAGE SQL AS 'SELECT helper()'")
	analyst.expect("DROP FUNCTION helper; CREATE FUNCTION helper() RETURNS TEXT RETURN 'two'; SELECT mask FROM safe", "two")
}

func TestRevokeReachesInputsBesidePlainViews(t *testing.T) {
	t.Parallel()
	c := start(t)
	c.admin.do("CREATE TABLE pay (id BIGINT PRIMARY KEY, name TEXT, salary BIGINT); CREATE VIEW staff AS SELECT id, name FROM pay")
	analyst := c.role("analyst", "CREATE ON SCHEMA public", "SELECT ON pay, staff")
	analyst.do(`CREATE MATERIALIZED VIEW joined AS SELECT s.name, p.salary FROM staff s JOIN pay p USING (id);
		CREATE FUNCTION salary(i BIGINT) RETURNS BIGINT LANGUAGE SQL AS 'SELECT salary FROM pay WHERE id = i';
		CREATE MATERIALIZED VIEW called AS SELECT name, salary(id) FROM staff;
		CREATE VIEW own AS SELECT p.salary FROM staff s JOIN pay p USING (id);
		CREATE MATERIALIZED VIEW swapped AS SELECT * FROM own;
		CREATE OR REPLACE VIEW own AS SELECT id AS salary FROM staff;
		CREATE MATERIALIZED VIEW above AS SELECT * FROM joined;
		CREATE MATERIALIZED VIEW names AS SELECT name FROM staff`)
	c.admin.do("ALTER TABLE pay ADD note TEXT; ALTER TABLE pay RENAME TO wages; REVOKE SELECT ON wages FROM analyst; INSERT INTO wages VALUES (2, 'new', 999)")
	for _, view := range []string{"joined", "called", "swapped", "above"} {
		analyst.refused("42501", "GRANT SELECT ON", "SELECT * FROM "+view)
	}
	c.admin.awaits("SHOW PROBLEMS", "privilege_missing", true)
	analyst.awaits("SELECT * FROM names", "new", true)
	c.admin.do("GRANT SELECT ON wages TO analyst")
	analyst.awaits("SELECT * FROM joined", "999", true)
}

func TestChangelogFollowsItsRelation(t *testing.T) {
	t.Parallel()
	c := start(t)
	first, second := c.role("first", "CREATE ON SCHEMA public"), c.role("second")
	first.do("CREATE TABLE people (id INT PRIMARY KEY)")
	reader := c.role("reader", "SELECT ON people")
	const history = "CREATE TEMP VIEW h AS WITH c AS CHANGELOG FROM people SELECT * FROM c"
	reader.refused("42501", "start recording", history)
	first.do(history)
	reader.do(history)

	c.admin.do("GRANT SELECT ON ALL TABLES IN SCHEMA public TO reader")
	reader.do("SELECT * FROM people_changelog")
	c.admin.do("REVOKE SELECT ON people FROM reader; ALTER TABLE people OWNER TO second")
	reader.refused("42501", "", "SELECT * FROM people_changelog")
	first.refused("42501", "", "ALTER STREAM people_changelog PAUSE")
	second.do("ALTER STREAM people_changelog SET (retention = '1 day')")
}

func TestSecurityBarrier(t *testing.T) {
	t.Parallel()
	c := start(t)
	c.admin.do(`CREATE TABLE messages (id BIGINT PRIMARY KEY, recipient TEXT, body TEXT); CREATE INDEX ON messages (body);
		CREATE TABLE members (who TEXT PRIMARY KEY, team TEXT);
		INSERT INTO messages VALUES (1, 'red', 'private'), (2, 'blue', '12'); INSERT INTO members VALUES ('reader', 'blue');
		CREATE VIEW joined WITH (security_barrier) AS SELECT m.* FROM messages m JOIN members ON team = recipient WHERE who = current_user;
		CREATE VIEW simple WITH (security_barrier = true) AS SELECT * FROM messages WHERE 4 / id = 2;
		CREATE VIEW altered AS SELECT * FROM messages WHERE recipient IN (SELECT team FROM members WHERE who = current_user);
		ALTER VIEW altered SET (security_barrier = on)`)
	reader := c.role("reader", "SELECT ON joined, simple, altered", "CREATE ON SCHEMA public")
	counts := regexp.MustCompile(`\d+ rows?|rows[ =:]+\d+`)
	for _, view := range []string{"joined", "simple", "altered"} {
		for _, sql := range []string{
			"SELECT id FROM " + view + " WHERE body::int > 0",
			"SELECT sum(body::int) - 10 FROM " + view,
			"SELECT id FROM " + view + " JOIN (VALUES (12)) v (n) ON n = body::int",
			"SELECT n FROM (VALUES (1), (2)) v (n) WHERE EXISTS (SELECT FROM " + view + " WHERE id = n AND body::int > n)",
			"SELECT id FROM (VALUES (1)) v (n), LATERAL (SELECT id FROM " + view + " WHERE body::int > n LIMIT 1) l",
		} {
			reader.expect(sql, "2")
		}
		for hidden, absent := range map[string]string{"body = 'private'": "body = 'missing'", "id = 1": "id = 3"} {
			const explain = "EXPLAIN ANALYZE SELECT * FROM %s WHERE %s"
			a, b := reader.do(explain, view, hidden), reader.do(explain, view, absent)
			if got := counts.FindAllString(a, -1); len(got) == 0 || !slices.Equal(got, counts.FindAllString(b, -1)) {
				t.Errorf("EXPLAIN ANALYZE reveals a hidden row:\n%s\n%s", a, b)
			}
		}
	}
	reader.expect("CREATE MATERIALIZED VIEW mine AS SELECT id FROM simple WHERE body::int > 0; SELECT * FROM mine", "2")
	reader.awaits("SHOW VIEWS", "private", false)
	reader.expect("SELECT reloptions FROM pg_class WHERE relname = 'altered'", "{security_barrier=true}")
	reader.refused("42501", "owner", "ALTER VIEW joined RESET (security_barrier)")
	c.admin.do("ALTER VIEW joined RESET (security_barrier)")
	reader.refused("22P02", "private", "SELECT id FROM joined WHERE body::int > 0")
}
