package privileges

import (
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/systems"
)

// definerScript has a role and a statement on each line. A statement that starts with "!" must fail.
const definerScript = `
-: CREATE ROLE ann; CREATE ROLE bob; CREATE ROLE keeper; CREATE ROLE board; GRANT board TO keeper; CREATE SCHEMA private; GRANT ALL ON SCHEMA public, private TO keeper, bob
keeper: CREATE TABLE private.members (name TEXT, team INT, code TEXT, PRIMARY KEY (name, team)); CREATE TABLE docs (id INT PRIMARY KEY, team INT)
keeper: INSERT INTO private.members VALUES ('ann', 1, '11'), ('ann', 2, '12'), ('bob', 2, 'x'), ('bob', 3, 'y'); INSERT INTO docs VALUES (1, 1), (2, 2), (3, 3), (4, NULL)
keeper: CREATE FUNCTION private.teams_of(who TEXT) RETURNS SETOF INT LANGUAGE sql STABLE SECURITY DEFINER SET search_path = '' AS 'SELECT team FROM private.members WHERE name = who'
keeper: !CREATE FUNCTION lost() RETURNS BIGINT LANGUAGE sql SET search_path = '' AS 'SELECT count(*) FROM docs'
keeper: CREATE FUNCTION size() RETURNS BIGINT SET search_path TO private, pg_temp LANGUAGE sql AS 'SELECT count(*) FROM members' SECURITY DEFINER
keeper: CREATE FUNCTION code_of(t INT) RETURNS TEXT LANGUAGE sql SECURITY DEFINER AS 'SELECT code FROM private.members m JOIN docs d USING (team) WHERE d.id = t AND name = ''ann'''
keeper: CREATE FUNCTION codes() RETURNS TABLE (code TEXT) LANGUAGE sql SECURITY DEFINER AS 'SELECT code FROM private.members m JOIN docs d USING (team) WHERE d.id + length(name) = 4'
keeper: CREATE FUNCTION whoami() RETURNS TEXT RETURN current_user; CREATE FUNCTION plain_size() RETURNS BIGINT RETURN (SELECT count(*) FROM private.members)
keeper: CREATE FUNCTION boss(r TEXT, caller TEXT DEFAULT current_user) RETURNS TEXT SECURITY DEFINER RETURN concat_ws(' ', current_user, whoami(), caller, pg_has_role(r, 'member'))
keeper: CREATE FUNCTION wrapped() RETURNS BIGINT SECURITY DEFINER RETURN plain_size()
ann: SELECT size(), wrapped(), whoami(), current_user
ann: SELECT boss(r) FROM (VALUES ('board'), ('bob')) v (r)
ann: !SELECT plain_size()
ann: SELECT t FROM generate_series(1, 3) t WHERE code_of(t)::int > 11
ann: SELECT code FROM codes() WHERE code::int > 0
ann: SELECT set_config('search_path', 'pg_temp, public', true); SELECT size()
-: SELECT proname, prosecdef, proconfig, proacl FROM pg_proc WHERE proname IN ('teams_of', 'size', 'whoami')
-: SELECT pg_get_functiondef(oid) FROM pg_proc WHERE proname IN ('teams_of', 'size')
-: SELECT security_type FROM information_schema.routines WHERE routine_name IN ('size', 'whoami')
keeper: ALTER TABLE docs ENABLE ROW LEVEL SECURITY; GRANT ALL ON docs TO ann, bob; CREATE POLICY p ON docs USING (team IN (SELECT private.teams_of(current_user)))
ann: TABLE docs
bob: TABLE docs
ann: !INSERT INTO docs VALUES (5, 3)
ann: INSERT INTO docs VALUES (5, 2) RETURNING id
bob: SELECT private.teams_of('ann')
bob: SELECT 3 NOT IN (SELECT private.teams_of('ann') AS t)
keeper: REVOKE EXECUTE ON FUNCTION private.teams_of(TEXT), size FROM PUBLIC; GRANT ALL ON FUNCTION private.teams_of TO bob WITH GRANT OPTION
ann: !TABLE docs
ann: !SELECT size()
ann: SELECT has_function_privilege('size()', 'EXECUTE'), has_function_privilege('whoami()', 'EXECUTE')
-: SELECT has_function_privilege('bob', 'private.teams_of(text)', 'EXECUTE WITH GRANT OPTION'), has_function_privilege('ann', oid, 'EXECUTE'), proacl FROM pg_proc WHERE proname = 'teams_of'
ann: !GRANT EXECUTE ON FUNCTION size() TO ann
keeper: !GRANT SELECT ON FUNCTION size() TO ann
bob: GRANT EXECUTE ON FUNCTION private.teams_of(TEXT) TO ann
ann: TABLE docs
keeper: REVOKE ALL ON ALL FUNCTIONS IN SCHEMA public FROM PUBLIC; GRANT EXECUTE ON FUNCTION wrapped() TO ann
ann: SELECT wrapped()
ann: !SELECT whoami()
keeper: DROP FUNCTION boss; CREATE OR REPLACE FUNCTION whoami() RETURNS TEXT RETURN current_user; ALTER FUNCTION whoami RENAME TO me
ann: !SELECT me()
keeper: GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA public TO PUBLIC
ann: SELECT me(), size()
ann: !ALTER FUNCTION me() SECURITY DEFINER
keeper: ALTER FUNCTION me() SECURITY DEFINER; ALTER FUNCTION size() EXTERNAL SECURITY INVOKER RESET search_path
ann: SELECT me()
-: ALTER FUNCTION me OWNER TO bob; ALTER FUNCTION wrapped OWNER TO bob
ann: SELECT me()
ann: !SELECT wrapped()
keeper: CREATE TABLE members (n INT); ALTER FUNCTION size SECURITY DEFINER SET search_path = public
ann: SELECT size()
-: SELECT proname, prosecdef, proconfig FROM pg_proc WHERE proname IN ('me', 'size')
bob: CREATE FUNCTION bobs() RETURNS SETOF INT LANGUAGE sql SECURITY DEFINER AS 'SELECT id FROM docs'; CREATE VIEW coded AS SELECT code_of(1); GRANT SELECT ON coded TO ann
ann: SELECT * FROM bobs()
ann: TABLE coded
keeper: CREATE VIEW as_owner AS TABLE docs; CREATE VIEW as_caller WITH (security_invoker = true) AS TABLE docs; CREATE VIEW above AS TABLE as_caller
keeper: CREATE VIEW secret WITH (security_invoker = on, security_barrier) AS SELECT code FROM private.members; GRANT SELECT ON as_owner, as_caller, above, secret TO PUBLIC
ann: TABLE as_owner
ann: TABLE as_caller
ann: TABLE above
ann: !TABLE secret
bob: CREATE FUNCTION through_view() RETURNS SETOF INT LANGUAGE sql SECURITY DEFINER AS 'SELECT id FROM as_caller'
ann: SELECT through_view()
ann: !ALTER VIEW secret RESET (security_invoker)
keeper: ALTER VIEW secret RESET (security_invoker); ALTER VIEW as_owner SET (security_invoker = true); ALTER VIEW as_owner SET (security_barrier = true)
ann: TABLE secret
ann: TABLE as_owner
-: SELECT relname, ARRAY(SELECT unnest(reloptions) ORDER BY 1) FROM pg_class WHERE relname IN ('as_owner', 'secret', 'above', 'as_caller')
-: ALTER VIEW as_caller OWNER TO board
bob: TABLE as_caller
keeper: ALTER TABLE private.members ENABLE ROW LEVEL SECURITY; GRANT SELECT ON private.members TO bob
keeper: CREATE POLICY p ON private.members USING (team IN (SELECT team FROM private.members WHERE name = current_user))
bob: !TABLE private.members
keeper: ALTER POLICY p ON private.members USING (team IN (SELECT private.teams_of(current_user)))
bob: TABLE private.members
`

func TestSystemDefinersMatchPostgreSQL(t *testing.T) {
	theirs, ours := connect(t, systems.Start(t, "postgresql", "SETTINGS=-c fsync=off").Get("POSTGRESQL_URL")), start(t).admin.postgres()
	for line := range strings.Lines(strings.TrimSpace(definerScript)) {
		role, sql, _ := strings.Cut(strings.TrimSpace(line), ": ")
		sql, fails := strings.CutPrefix(sql, "!")
		var results [2]string
		var errs [2]error
		for i, conn := range []*pgconn.PgConn{ours, theirs} {
			outcome(t, conn, "SET ROLE "+strings.Replace(role, "-", "NONE", 1))
			results[i], errs[i] = query(t.Context(), conn, sql)
			results[i] = strings.Join(slices.Sorted(strings.SplitSeq(results[i], "\n")), "\n") + process.SQLState(errs[i])
		}
		if results[0] != results[1] || fails != (errs[0] != nil) {
			t.Errorf("%s\n got: %s %v\nwant: %s %v", line, results[0], errs[0], results[1], errs[1])
		}
	}
}
