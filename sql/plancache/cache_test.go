package plancache

import (
	"errors"
	"fmt"
	"sync"
	"testing"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/compile"
	"github.com/millrace/millrace/sql/dml"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/sqltest"
	"github.com/millrace/millrace/sql/syntax"
)

// testSession is a session of which all can change that planning asks for.
type testSession struct {
	sqltest.Catalog
	names  sqltest.Names
	denied bool
	locale *record.Locale
	types  map[string]*syntax.UserType
	user   string
}

func (s *testSession) Fold(*plan.Expr) (record.Value, error) {
	return record.Value{}, errors.New("nothing is computed")
}

func (s *testSession) MadeFunctions(string) []*syntax.Function { return nil }
func (s *testSession) NamesOf(uint64) map[string]sql.Former    { return nil }
func (s *testSession) RowsOf(uint64) int64                     { return 0 }

func (s *testSession) Locale() *record.Locale { return s.locale }

func (s *testSession) DefinerName(*sql.Object) string { return "" }

func (s *testSession) RefusedBy(string) *sql.Object { return nil }

func (s *testSession) UserType(name string) *syntax.UserType { return s.types[name] }

func (s *testSession) SystemRelation(schema, name string) *sql.Object { return nil }

func (s *testSession) Allow(*sql.Object, access.Privilege, *sql.Object) error {
	if s.denied {
		return errors.New("denied")
	}
	return nil
}

func (s *testSession) SystemFunction(name string) *sql.SystemFunction {
	if name != "current_user" {
		return nil
	}
	return &sql.SystemFunction{Name: name, Result: record.Field{Type: record.Text}, Call: func([]record.Value) (record.Value, error) {
		return record.Value{Type: record.Text, Bytes: []byte(s.user)}, nil
	}}
}

// TestCache holds that what is kept of a text is used as long as the cluster and the session say what they said, and no longer.
func TestCache(t *testing.T) {
	for _, c := range []struct {
		text, what string
		change     func(s *testSession)
	}{
		{"SELECT a FROM t", "", func(s *testSession) {}},
		{"SELECT current_user", "", func(s *testSession) { s.locale = &record.Locale{} }},
		{"SELECT a FROM t", "", func(s *testSession) { s.Create(t, "CREATE TABLE other (a BIGINT PRIMARY KEY)") }},
		{"SELECT a FROM t", "the table is another one", func(s *testSession) {
			delete(s.Catalog, "t")
			s.Create(t, "CREATE TABLE t (b BIGINT PRIMARY KEY, a BIGINT)")
		}},
		{"SELECT a FROM t", "search_path", func(s *testSession) {
			s.names.Path = []string{"app"}
			s.names.Relations = append(s.names.Relations, "app.t")
		}},
		{"SELECT a FROM t", "a temporary table", func(s *testSession) {
			s.names.TemporarySchema = "pg_temp_1"
			s.names.Relations = append(s.names.Relations, "pg_temp_1.t")
		}},
		{"SELECT a FROM t", "rights", func(s *testSession) { s.denied = true }},
		{"SELECT '01/02/2026'::date", "DateStyle", func(s *testSession) { s.locale = &record.Locale{Order: record.DayFirst} }},
		{"SELECT 'a'::mood", "a type", func(s *testSession) {
			s.types = map[string]*syntax.UserType{"mood": {Name: "mood", Base: record.Field{Type: record.Text}, NotNull: true}}
		}},
		{"SELECT current_user", "who asks", func(s *testSession) { s.user = "you" }},
	} {
		s := &testSession{Catalog: sqltest.Catalog{}, names: sqltest.Names{Path: []string{"public"}, Relations: []string{"t"}}, user: "me", locale: &record.Locale{}, types: map[string]*syntax.UserType{"mood": {Name: "mood", Base: record.Field{Type: record.Text}}}}
		s.Create(t, "CREATE TABLE t (a BIGINT PRIMARY KEY); CREATE TABLE \"app.t\" (a BIGINT PRIMARY KEY); CREATE TABLE \"pg_temp_1.t\" (a BIGINT PRIMARY KEY)")
		kept := New()
		ask := func() (*plan.Plan, *compile.Description, string) {
			list, err := kept.Parse(&parser.Parser{Names: &s.names}, c.text)
			if err != nil {
				t.Fatal(c.text, err)
			}
			p, err := kept.PlanSelect(list[0].(*syntax.Select), s)
			if err != nil {
				return nil, nil, err.Error()
			}
			d, err := kept.Prepare(list[0], nil, s)
			return p, d, fmt.Sprint(err)
		}
		p, d, failed := ask()
		if p == nil {
			t.Fatal(c.text, failed)
		}
		c.change(s)
		if again, told, _ := ask(); (again == p) != (c.what == "") || (told == d) != (c.what == "") {
			t.Errorf("%s: the plan is the same: %v; another one is expected because of %q", c.text, again == p, c.what)
		}
	}
}

// TestCacheBounds holds that little is kept, that of the latest texts.
func TestCacheBounds(t *testing.T) {
	kept := New()
	s := &testSession{Catalog: sqltest.Catalog{}}
	const texts = 2 * maxBytes / textOverhead
	for i := range texts {
		list, err := kept.Parse(&parser.Parser{}, fmt.Sprintf("SELECT %d", i))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := kept.PlanSelect(list[0].(*syntax.Select), s); err != nil {
			t.Fatal(err)
		}
	}
	if kept.texts.Bytes() > maxBytes || len(kept.trees) != kept.texts.Len() || kept.texts.Len() < maxBytes/textOverhead/2 {
		t.Errorf("%d bytes, %d texts, %d trees", kept.texts.Bytes(), kept.texts.Len(), len(kept.trees))
	}
	if kept.parsed(textKey{text: fmt.Sprintf("SELECT %d", texts-1)}) == nil || kept.parsed(textKey{text: "SELECT 0"}) != nil {
		t.Error("the oldest text is kept, or the newest isn't")
	}
}

// TestCacheConcurrently: sessions plan the same trees at once, which the race detector watches.
func TestCacheConcurrently(t *testing.T) {
	s := &testSession{Catalog: sqltest.Catalog{}, names: sqltest.Names{Path: []string{"public"}, Relations: []string{"t", "u"}}}
	s.Create(t, "CREATE TABLE t (id BIGINT PRIMARY KEY, v TEXT DEFAULT 'x', n INT CHECK (n > 0)); CREATE TABLE u (id BIGINT PRIMARY KEY, v TEXT); CREATE VIEW p AS SELECT * FROM t")
	kept := New()
	var all sync.WaitGroup
	for range 4 {
		all.Go(func() {
			for _, text := range []string{
				"SELECT v, (SELECT max(id) FROM u WHERE u.v = p.v) FROM p WHERE id = $1 AND v IN ('a', 'b') GROUP BY 1, id ORDER BY 1 LIMIT 3",
				"WITH x AS (SELECT * FROM u) SELECT * FROM x JOIN t USING (id) WHERE t.n BETWEEN 1 AND $1",
				"INSERT INTO t (id, v, n) VALUES ($1, DEFAULT, 3) ON CONFLICT (id) DO UPDATE SET v = excluded.v || 'y' RETURNING id, v",
				"INSERT INTO t SELECT id, v, $1 FROM u",
				"UPDATE t SET v = u.v, n = $1 FROM u WHERE u.id = t.id RETURNING *",
				"DELETE FROM t WHERE id IN (SELECT id FROM u WHERE id > $1)",
			} {
				list, err := kept.Parse(&parser.Parser{Names: &s.names}, text)
				if err == nil {
					_, err = kept.Prepare(list[0], nil, s)
				}
				if err == nil {
					st := compile.WithValues(list[0], []record.Value{{Type: record.BigInt, Int: 5}})
					if q, ok := st.(*syntax.Select); ok {
						_, err = kept.PlanSelect(q, s)
					} else {
						_, err = dml.PlanChange(st, s)
					}
				}
				if err != nil {
					t.Error(text, err)
				}
			}
		})
	}
	all.Wait()
}
