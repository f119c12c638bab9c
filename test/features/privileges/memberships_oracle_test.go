package privileges

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/systems"
)

// membershipFunctions read the memberships with the privileges of keeper, who owns them.
const membershipFunctions = `
	CREATE OR REPLACE FUNCTION my_teams() RETURNS SETOF BIGINT LANGUAGE sql STABLE SECURITY DEFINER SET search_path = ''
		AS 'SELECT team FROM public.members WHERE name = current_setting(''app.who'')';
	CREATE OR REPLACE FUNCTION in_team(t BIGINT, who TEXT) RETURNS BOOLEAN LANGUAGE sql SECURITY DEFINER SET search_path = public
		AS 'SELECT EXISTS (SELECT FROM members WHERE team = t AND name = who)';
	CREATE OR REPLACE FUNCTION rank_in(t BIGINT) RETURNS BIGINT LANGUAGE sql SECURITY DEFINER
		AS 'SELECT rank FROM members WHERE team = t AND name = current_setting(''app.who'')';
	CREATE OR REPLACE FUNCTION authored_teams() RETURNS SETOF BIGINT LANGUAGE sql SECURITY DEFINER
		AS 'SELECT team FROM docs WHERE author = current_setting(''app.who'') AND level = 3';
	ALTER FUNCTION my_teams OWNER TO keeper; ALTER FUNCTION in_team OWNER TO keeper; ALTER FUNCTION rank_in OWNER TO keeper; ALTER FUNCTION authored_teams OWNER TO keeper`

// membership draws a condition on the rows of a relation with the columns of docs.
func (g policyGenerator) membership(relation string, depth int) string {
	if depth > 0 && g.IntN(3) == 0 {
		return fmt.Sprintf(g.oneOf("(%s OR %s)", "(%s AND %s)", "(%s AND NOT %s)"), g.membership(relation, depth-1), g.membership(relation, depth-1))
	}
	return "(" + strings.ReplaceAll(g.expand(g.oneOf(
		"team IN (SELECT team FROM members WHERE name = current_user)",
		"team NOT IN (SELECT team FROM members WHERE name = NAME AND rank > NUMBER)",
		"EXISTS (SELECT FROM members m WHERE m.team = @.team AND m.name = current_user AND m.rank >= @.level)",
		"NOT EXISTS (SELECT FROM members m WHERE m.team = @.team AND m.name = NAME)",
		"team IN (SELECT id FROM teams WHERE org IN (SELECT org FROM teams JOIN members ON team = id WHERE name = current_user))",
		"EXISTS (SELECT FROM teams t WHERE t.id = @.team AND EXISTS (SELECT FROM members m WHERE m.team = t.org AND m.name = current_user))",
		"EXISTS (SELECT FROM members WHERE name = current_user AND rank = NUMBER)",
		"level < (SELECT count(*) FROM members m WHERE m.team = @.team)",
		"team IN (SELECT team FROM mine)",
		"team IN (SELECT my_teams())", "team = ANY (ARRAY(SELECT my_teams()))", "team IN (SELECT authored_teams())",
		"in_team(team, current_user)", "(SELECT in_team(NUMBER, current_user))", "rank_in(team) >= level",
		"author = current_user",
	)), "@", relation) + ")"
}

// membershipSetUp returns the statements of one round. PostgreSQL creates the stream events as a table.
func (g policyGenerator) membershipSetUp() []string {
	all := []string{
		"CREATE TABLE docs (id BIGINT PRIMARY KEY, author TEXT, team BIGINT, level BIGINT)", "CREATE STREAM events (id BIGINT, author TEXT, team BIGINT, level BIGINT)",
		"CREATE TABLE members (name TEXT, team BIGINT, rank BIGINT, PRIMARY KEY (name, team))", "CREATE TABLE teams (id BIGINT PRIMARY KEY, org BIGINT)",
		"INSERT INTO docs SELECT g, (ARRAY['ann', 'bob', NULL])[g % 3 + 1], nullif(g % 5, 4), g % 4 FROM generate_series(0, 15) g",
		"INSERT INTO events SELECT * FROM docs", "INSERT INTO teams SELECT g, g / 2 FROM generate_series(0, 3) g",
		"INSERT INTO members VALUES ('ann', 0, 1), ('ann', 1, 3), ('bob', 1, 0), ('bob', 2, 2)",
		"ALTER TABLE docs OWNER TO keeper; ALTER TABLE members OWNER TO keeper", membershipFunctions,
		"CREATE VIEW mine WITH (security_invoker) AS SELECT team FROM members WHERE rank > 0; CREATE VIEW seen WITH (security_invoker) AS SELECT id, team FROM docs",
		"GRANT SELECT ON docs, events, members, teams, mine, seen TO PUBLIC",
		"CREATE POLICY own ON members USING (" + g.oneOf("name = current_user", "team IN (SELECT my_teams())", "true") + ")",
	}
	for _, relation := range []string{"members", "docs", "events"} {
		all = append(all, "ALTER TABLE "+relation+" ENABLE ROW LEVEL SECURITY")
		for i := range 1 + g.IntN(2) {
			if kind := "PERMISSIVE"; relation != "members" {
				if i > 0 {
					kind = g.oneOf(kind, "RESTRICTIVE")
				}
				all = append(all, fmt.Sprintf("CREATE POLICY p%d ON %s AS %s USING %s", i, relation, kind, g.membership(relation, 1)))
			}
		}
	}
	return all
}

// transaction draws changes of rows and memberships that take effect at one tick.
func (g policyGenerator) transaction() string {
	text := "BEGIN; "
	for range 1 + g.IntN(3) {
		text += g.expand(strings.ReplaceAll(g.oneOf(
			"INSERT INTO members VALUES (WHO, NUMBER, NUMBER) ON CONFLICT (name, team) DO UPDATE SET rank = excluded.rank",
			"INSERT INTO members VALUES (WHO, NUMBER, NUMBER) ON CONFLICT DO NOTHING",
			"DELETE FROM members WHERE name = WHO AND team = NUMBER", "DELETE FROM members WHERE team = NUMBER", "UPDATE teams SET org = NUMBER WHERE id = NUMBER",
			"INSERT INTO docs VALUES (ID, WHO, NUMBER, NUMBER) ON CONFLICT (id) DO UPDATE SET team = excluded.team", "UPDATE docs SET level = NUMBER WHERE team = NUMBER",
			"UPDATE docs SET author = WHO WHERE id = ID", "DELETE FROM docs WHERE id = ID", "INSERT INTO events VALUES (ID, WHO, NUMBER, NUMBER), (ID, NULL, NUMBER, 0)",
		), "WHO", g.oneOf("'ann'", "'ann'", "'bob'", "'cy'"))) + "; "
	}
	return text + "COMMIT"
}

// bag counts rows.
type bag map[string]int

func (b bag) add(row string, weight int) {
	if b[row] += weight; b[row] == 0 {
		delete(b, row)
	}
}

// tickChange is what a subscriber has received for one tick.
type tickChange struct {
	tick int64
	rows bag
}

// follower records a subscription.
type follower struct {
	mu    sync.Mutex
	ticks []tickChange
	err   error
}

// follow starts a statement with progress = true. The subscription ends with ctx.
func follow(ctx context.Context, wait *sync.WaitGroup, conn *pgconn.PgConn, sql string) *follower {
	f := &follower{}
	wait.Go(func() {
		results, pending := conn.Exec(ctx, sql), bag{}
		for results.NextResult() {
			for r := results.ResultReader(); r.NextRow(); {
				var cells []string
				for _, value := range r.Values() {
					cells = append(cells, string(value))
				}
				tick, _ := strconv.ParseInt(cells[0], 10, 64)
				weight, _ := strconv.Atoi(cells[1])
				row := strings.Join(cells[2:], "|")
				f.mu.Lock()
				if weight == 0 {
					f.ticks, pending = append(f.ticks, tickChange{tick, pending}), bag{}
				} else if pending[row]*weight < 0 {
					f.err = fmt.Errorf("tick %d both adds and removes %s", tick, row)
				} else {
					pending.add(row, weight)
				}
				f.mu.Unlock()
			}
		}
		err := results.Close()
		f.mu.Lock()
		defer f.mu.Unlock()
		f.err = err
	})
	return f
}

func (f *follower) received() ([]tickChange, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.ticks), f.err
}

// compareTicks applies changes to some rows. After the changes up to ends[i], which belong to one transaction and so to one tick, they must be want[i].
func compareTicks(rows bag, changes []tickChange, ends []int64, want []bag) error {
	rows = maps.Clone(rows)
	for i, end := range ends {
		if len(changes) > 0 && changes[0].tick <= end {
			for row, weight := range changes[0].rows {
				rows.add(row, weight)
			}
			changes = changes[1:]
		}
		if !maps.Equal(rows, want[i]) {
			return fmt.Errorf("after step %d, at tick %d:\n got: %v\nwant: %v", i, end, rows, want[i])
		}
	}
	if len(changes) > 0 {
		return fmt.Errorf("unexpected changes: %v", changes)
	}
	return nil
}

func TestSystemSubscriptionsMatchPostgreSQL(t *testing.T) {
	theirs, c := connect(t, systems.Start(t, "postgresql", "SETTINGS=-c fsync=off").Get("POSTGRESQL_URL")), start(t)
	both := func(sql string) {
		_, err := query(t.Context(), theirs, strings.ReplaceAll(sql, " STREAM ", " TABLE "))
		must(t, err)
		c.admin.do("%s", sql)
	}
	both("CREATE ROLE ann; CREATE ROLE bob; CREATE ROLE keeper")
	g, changed, caught := policyGenerator{rand.New(rand.NewPCG(systems.Seed(t), 0))}, 0, false
	for range systems.Steps(t, 12) {
		setUp := g.membershipSetUp()
		for _, sql := range setUp {
			both(sql)
		}
		type reader struct {
			prefix, query string
			live          *follower
			want          []bag
		}
		var readers []*reader
		for _, q := range []string{"TABLE docs", "SELECT level, upper(author) FROM docs WHERE id % 3 > 0", "SELECT id FROM seen WHERE team = 1", "SELECT id, level FROM events", "TABLE members"} {
			readers = append(readers, &reader{prefix: fmt.Sprintf("SET app.who = '%s'; SET ROLE %[1]s; ", g.oneOf("ann", "ann", "bob")), query: q})
		}
		ctx, stop := context.WithCancel(t.Context())
		var wait sync.WaitGroup
		subscribe := func(r *reader, resume string) *follower {
			return follow(ctx, &wait, c.as("admin").postgres(), r.prefix+"SUBSCRIBE TO ("+r.query+") WITH (progress = true)"+resume)
		}
		for _, r := range readers {
			r.live = subscribe(r, "")
			process.Eventually(t, func() error {
				if ticks, err := r.live.received(); err != nil {
					t.Fatalf("%s%s: %v\nafter: %s", r.prefix, r.query, err, strings.Join(setUp[12:], ";\n"))
				} else if len(ticks) == 0 {
					return fmt.Errorf("%s has no snapshot", r.query)
				}
				return nil
			})
		}
		var ends []int64
		for step := range 25 {
			if step > 0 {
				setUp = append(setUp, g.transaction())
				both(setUp[len(setUp)-1])
			}
			tick, err := strconv.ParseInt(c.admin.do("SELECT current_tick()"), 10, 64)
			must(t, err)
			for _, r := range readers {
				if ticks, _ := r.live.received(); step == 0 {
					tick = max(tick, ticks[0].tick)
				}
				text, err := query(t.Context(), theirs, r.prefix+"SELECT 'row', * FROM ("+r.query+") q")
				must(t, err)
				rows := bag{}
				for line := range strings.Lines(text) {
					rows.add(strings.TrimPrefix(strings.TrimSuffix(line, "\n"), "row|"), 1)
				}
				r.want = append(r.want, rows)
				outcome(t, theirs, "RESET ROLE")
			}
			ends = append(ends, tick)
		}
		for _, r := range readers {
			at := g.IntN(len(ends) - 1)
			resumed := subscribe(r, fmt.Sprint(" AFTER TICK ", ends[at]))
			process.Eventually(t, func() error {
				live, failure := r.live.received()
				later, other := resumed.received()
				if failure != nil || other != nil {
					t.Fatalf("%s%s: %v; resumed: %v\nafter: %s", r.prefix, r.query, failure, other, strings.Join(setUp[12:], ";\n"))
				}
				err := compareTicks(bag{}, live, ends, r.want)
				if err == nil {
					err = compareTicks(r.want[at], later, ends[at+1:], r.want[at+1:])
				}
				if err != nil {
					return fmt.Errorf("%s%s, resumed after step %d: %w\nafter: %s", r.prefix, r.query, at, err, strings.Join(setUp[12:], ";\n"))
				}
				changed += len(live) - 1
				// The planted mistake is a subscriber that receives each change one transaction late.
				caught = caught || compareTicks(bag{}, live, ends, slices.Concat(r.want[:1], r.want)) != nil
				return nil
			})
		}
		stop()
		wait.Wait()
		both("DROP TABLE docs, members, teams CASCADE")
		both("DROP STREAM events CASCADE")
	}
	if t.Logf("compared %d ticks with changes", changed); !caught {
		t.Error("the planted mistake was not found")
	}
}
