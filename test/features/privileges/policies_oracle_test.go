package privileges

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/systems"
)

// policyGenerator draws policies, column privileges and statements over the table docs.
type policyGenerator struct{ *rand.Rand }

func (g policyGenerator) oneOf(choices ...string) string { return choices[g.IntN(len(choices))] }

// expand replaces ID, NUMBER and NAME by random values, and CONDITION by a random condition that cannot fail.
func (g policyGenerator) expand(text string) string {
	return regexp.MustCompile(`\b(ID|NUMBER|NAME|CONDITION)\b`).ReplaceAllStringFunc(text, func(word string) string {
		switch word {
		case "ID":
			return fmt.Sprint(g.IntN(24))
		case "NUMBER":
			return fmt.Sprint(g.IntN(4))
		case "NAME":
			return g.oneOf("'ann'", "'bob'", "current_user")
		}
		return g.expand(g.oneOf("author = NAME", "level <= NUMBER", "level <> NUMBER", "id > ID", "id >= 0", "team IS NULL", "upper(author) LIKE 'A%'", "(id + level) % 2 = 0",
			"team IN (SELECT team FROM members WHERE name = current_user)", "EXISTS (SELECT FROM members m WHERE m.team = docs.team AND m.name = NAME)",
			"level < (SELECT count(*) FROM members m WHERE m.team = docs.team)", "(CONDITION OR CONDITION)", "(CONDITION AND CONDITION)", "NOT (CONDITION)"))
	})
}

func (g policyGenerator) setUp() []string {
	all := []string{
		"DROP TABLE IF EXISTS docs CASCADE", "DROP TABLE IF EXISTS members",
		"CREATE TABLE docs (id BIGINT PRIMARY KEY, author TEXT, team BIGINT, level BIGINT)", "CREATE TABLE members (name TEXT, team BIGINT, PRIMARY KEY (name, team))",
		"INSERT INTO docs SELECT g, (ARRAY['ann', 'bob', NULL])[g % 3 + 1], nullif(g % 5, 4), g % 4 FROM generate_series(0, 15) g",
		"INSERT INTO members VALUES ('ann', 0), ('ann', 1), ('bob', 1), ('bob', 2), ('keeper', 3)",
		"ALTER TABLE docs OWNER TO keeper", "GRANT SELECT ON members TO PUBLIC", "GRANT ALL ON docs TO ann, bypasser",
		"CREATE VIEW shared AS SELECT id, level FROM docs", "ALTER VIEW shared OWNER TO " + g.oneOf("ann", "bob", "keeper"), "GRANT SELECT ON shared TO PUBLIC",
		"ALTER TABLE docs ENABLE ROW LEVEL SECURITY, " + g.oneOf("FORCE", "NO FORCE") + " ROW LEVEL SECURITY", "GRANT DELETE ON docs TO bob",
		"CREATE POLICY own ON members USING (name = current_user)", "ALTER TABLE members " + g.oneOf("ENABLE", "DISABLE") + " ROW LEVEL SECURITY",
	}
	for _, privilege := range []string{"SELECT", "INSERT", "UPDATE"} {
		all = append(all, "GRANT "+privilege+g.oneOf("", "(id, level)", "(id, author, team)", "(level)")+" ON docs TO "+g.oneOf("bob", "staff"))
	}
	for i := range 1 + g.IntN(6) {
		command, conditions, _ := strings.Cut(g.oneOf("ALL USING (CONDITION)", "ALL USING (CONDITION OR CONDITION)", "ALL USING (CONDITION) WITH CHECK (CONDITION)", "ALL WITH CHECK (CONDITION)",
			"SELECT USING (CONDITION)", "INSERT WITH CHECK (CONDITION)", "UPDATE USING (CONDITION)", "UPDATE USING (true) WITH CHECK (CONDITION)", "DELETE USING (CONDITION)"), " ")
		all = append(all, fmt.Sprintf("CREATE POLICY p%d ON docs AS %s FOR %s TO %s %s",
			i, g.oneOf("PERMISSIVE", "PERMISSIVE", "PERMISSIVE", "RESTRICTIVE"), command, g.oneOf("PUBLIC", "PUBLIC", "staff", "ann, keeper"), g.expand(conditions)))
	}
	return all
}

func (g policyGenerator) statement() string {
	const merge = "MERGE INTO docs USING (VALUES (ID)) s (n) ON id = n WHEN "
	return g.expand(g.oneOf(
		"SELECT * FROM docs WHERE CONDITION", "SELECT level FROM docs WHERE id = ID", "SELECT count(*) FROM docs", "SELECT * FROM shared", "SELECT to_jsonb(d) FROM docs d",
		"SELECT id FROM docs WHERE 1 / (id - ID) < 9", "SELECT id FROM docs WHERE (CASE WHEN id = ID THEN 'x' ELSE '1' END)::int = 1",
		"SELECT name, id FROM members LEFT JOIN docs USING (team)", "SELECT a.id, b.id FROM docs a FULL JOIN docs b ON a.level = b.id",
		"SELECT level, count(*) FROM docs GROUP BY ROLLUP (level)", "SELECT id, rank() OVER (ORDER BY level) FROM docs", "SELECT id FROM docs ORDER BY id DESC LIMIT 3",
		"SELECT name, (SELECT max(id) FROM docs WHERE docs.team = members.team) FROM members", "SELECT team FROM members WHERE team NOT IN (SELECT level FROM docs)",
		"WITH members AS (SELECT 'ann' AS name, 3 AS team) SELECT id FROM docs", "SELECT id FROM docs WHERE CONDITION FOR UPDATE",
		"SELECT row_security_active('docs'), has_column_privilege('docs', 'team', 'SELECT'), has_any_column_privilege('docs', 'UPDATE')",
		"INSERT INTO docs VALUES (ID, NAME, NUMBER, NUMBER)", "INSERT INTO docs (id, level) VALUES (ID, NUMBER) RETURNING id", "INSERT INTO docs SELECT id + 100, NAME FROM docs WHERE CONDITION",
		"INSERT INTO docs VALUES (ID, NAME, NUMBER) ON CONFLICT DO NOTHING", "INSERT INTO docs VALUES (ID, NAME, NUMBER, NUMBER) ON CONFLICT (id) DO UPDATE SET level = excluded.level + docs.team",
		"UPDATE docs SET level = NUMBER", "UPDATE docs SET team = level WHERE CONDITION", "UPDATE docs SET author = NAME WHERE id = ID RETURNING *",
		"UPDATE docs SET level = 1 FROM members m WHERE m.team = docs.id AND m.name = NAME", "DELETE FROM docs", "DELETE FROM docs WHERE CONDITION RETURNING id",
		"DELETE FROM docs WHERE 1 = 1 RETURNING 1", "UPDATE docs SET level = 1 + NUMBER WHERE EXISTS (SELECT FROM members)", "INSERT INTO docs (id, level) VALUES (ID, NUMBER) RETURNING 1",
		"WITH gone AS (DELETE FROM docs WHERE id = ID RETURNING level) SELECT * FROM gone",
		merge+"MATCHED THEN UPDATE SET level = NUMBER", merge+"MATCHED THEN DELETE", merge+"NOT MATCHED THEN INSERT VALUES (n, NAME)",
	))
}

// effect returns the sorted result of a statement of a role, with the table's rows after it, or its SQLSTATE.
func effect(t *testing.T, conn *pgconn.PgConn, role, sql string) (result string, err error) {
	outcome(t, conn, "SET ROLE "+role)
	outcome(t, conn, "BEGIN")
	defer outcome(t, conn, "RESET ROLE")
	defer outcome(t, conn, "ROLLBACK")
	rows, err := query(t.Context(), conn, sql)
	if err != nil {
		return "error " + process.SQLState(err), err
	}
	after, err := query(t.Context(), conn, "RESET ROLE; SELECT md5(string_agg(to_jsonb(d)::text, '' ORDER BY id)) FROM docs d")
	must(t, err)
	return fmt.Sprint(slices.Sorted(strings.SplitSeq(rows, "\n")), " ", after), nil
}

func TestSystemPoliciesMatchPostgreSQL(t *testing.T) {
	theirs, ours := connect(t, systems.Start(t, "postgresql", "SETTINGS=-c fsync=off").Get("POSTGRESQL_URL")), start(t).admin
	both := func(statements ...string) {
		for _, sql := range statements {
			_, err := query(t.Context(), theirs, sql)
			must(t, err)
			ours.do("%s", sql)
		}
	}
	differs := func(role, sql string) string {
		got, ourError := effect(t, ours.postgres(), role, sql)
		if want, theirError := effect(t, theirs, role, sql); got != want {
			return fmt.Sprintf("%s: %s\n got: %s %v\nwant: %s %v", role, sql, got, ourError, want, theirError)
		}
		return ""
	}
	both("CREATE ROLE staff; CREATE ROLE ann IN ROLE staff; CREATE ROLE bob IN ROLE staff; CREATE ROLE keeper; CREATE ROLE bypasser BYPASSRLS")
	g := policyGenerator{rand.New(rand.NewPCG(systems.Seed(t), 0))}
	for range systems.Steps(t, 30) {
		setUp := g.setUp()
		both(setUp...)
		for range 60 {
			if difference := differs(g.oneOf("ann", "ann", "ann", "bob", "bob", "keeper", "bypasser"), g.statement()); difference != "" {
				t.Errorf("%s\nafter: %s", difference, strings.Join(setUp[10:], "; "))
			}
		}
	}
	both("CREATE POLICY everything ON docs USING (true)", "CREATE POLICY nothing ON docs AS RESTRICTIVE USING (false)")
	if ours.do("ALTER TABLE docs DISABLE ROW LEVEL SECURITY"); differs("ann", "TABLE docs") == "" {
		t.Error("the planted mistake was not found")
	}
}
