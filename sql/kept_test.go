package sql

import (
	"errors"
	"fmt"
	"sync"
	"testing"

	"github.com/millrace/millrace/access"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
)

// keptSession is a session of which all can change that planning asks for.
type keptSession struct {
	memory
	names  testNames
	denied bool
	locale *record.Locale
	types  map[string]*syntax.UserType
	user   string
}

func (s *keptSession) Fold(*plan.Expr) (record.Value, error) {
	return record.Value{}, errors.New("nothing is computed")
}
func (s *keptSession) Upgrading() bool                            { return false }
func (s *keptSession) Locale() *record.Locale                     { return s.locale }
func (s *keptSession) RefusedBy(string) *Object                   { return nil }
func (s *keptSession) UserType(name string) *syntax.UserType      { return s.types[name] }
func (s *keptSession) SystemRelation(schema, name string) *Object { return nil }
func (s *keptSession) Allow(*Object, access.Privilege, *Object) error {
	if s.denied {
		return errors.New("denied")
	}
	return nil
}

func (s *keptSession) SystemFunction(name string) *SystemFunction {
	if name != "current_user" {
		return nil
	}
	return &SystemFunction{Name: name, Result: record.Field{Type: record.Text}, Call: func([]record.Value) (record.Value, error) {
		return record.Value{Type: record.Text, Bytes: []byte(s.user)}, nil
	}}
}

// TestKept holds that what is kept of a text is used as long as the cluster and the session say what they said, and no longer.
func TestKept(t *testing.T) {
	made := func(s *keptSession, text string) {
		if out, err := s.run(text); err != nil {
			t.Fatal(out, err)
		}
	}
	for _, c := range []struct {
		text, what string
		change     func(s *keptSession)
	}{
		{"SELECT a FROM t", "", func(s *keptSession) {}},
		{"SELECT current_user", "", func(s *keptSession) { s.locale = &record.Locale{} }},
		{"SELECT a FROM t", "", func(s *keptSession) { made(s, "CREATE TABLE other (a BIGINT PRIMARY KEY)") }},
		{"SELECT a FROM t", "the table is another one", func(s *keptSession) {
			delete(s.memory, "t")
			made(s, "CREATE TABLE t (b BIGINT PRIMARY KEY, a BIGINT)")
		}},
		{"SELECT a FROM t", "search_path", func(s *keptSession) {
			s.names.path = []string{"app"}
			s.names.relations = append(s.names.relations, "app.t")
		}},
		{"SELECT a FROM t", "a temporary table", func(s *keptSession) {
			s.names.temporary = "pg_temp_1"
			s.names.relations = append(s.names.relations, "pg_temp_1.t")
		}},
		{"SELECT a FROM t", "rights", func(s *keptSession) { s.denied = true }},
		{"SELECT '01/02/2026'::date", "DateStyle", func(s *keptSession) { s.locale = &record.Locale{Order: record.DayFirst} }},
		{"SELECT 'a'::mood", "a type", func(s *keptSession) {
			s.types = map[string]*syntax.UserType{"mood": {Name: "mood", Base: record.Field{Type: record.Text}, NotNull: true}}
		}},
		{"SELECT current_user", "who asks", func(s *keptSession) { s.user = "you" }},
	} {
		s := &keptSession{memory: memory{}, names: testNames{path: []string{"public"}, relations: []string{"t"}}, user: "me", locale: &record.Locale{}, types: map[string]*syntax.UserType{"mood": {Name: "mood", Base: record.Field{Type: record.Text}}}}
		made(s, "CREATE TABLE t (a BIGINT PRIMARY KEY); CREATE TABLE \"app.t\" (a BIGINT PRIMARY KEY); CREATE TABLE \"pg_temp_1.t\" (a BIGINT PRIMARY KEY)")
		kept := NewKept()
		ask := func() (*plan.Plan, *Description, string) {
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

// TestKeptBounds holds that little is kept, that of the latest texts.
func TestKeptBounds(t *testing.T) {
	kept := NewKept()
	s := &keptSession{memory: memory{}}
	const texts = 2 * maxKeptBytes / keptOverhead
	for i := range texts {
		list, err := kept.Parse(&parser.Parser{}, fmt.Sprintf("SELECT %d", i))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := kept.PlanSelect(list[0].(*syntax.Select), s); err != nil {
			t.Fatal(err)
		}
	}
	if kept.bytes > maxKeptBytes || len(kept.texts) != kept.latest.Len() || len(kept.trees) != len(kept.texts) || len(kept.texts) < maxKeptBytes/keptOverhead/2 {
		t.Errorf("%d bytes, %d texts, %d in order, %d trees", kept.bytes, len(kept.texts), kept.latest.Len(), len(kept.trees))
	}
	if kept.parsed(textKey{text: fmt.Sprintf("SELECT %d", texts-1)}) == nil || kept.parsed(textKey{text: "SELECT 0"}) != nil {
		t.Error("the oldest text is kept, or the newest isn't")
	}
}

// TestKeptTogether: sessions plan the same trees at once, which the race detector watches.
func TestKeptTogether(t *testing.T) {
	s := &keptSession{memory: memory{}, names: testNames{path: []string{"public"}, relations: []string{"t", "u"}}}
	if out, err := s.run("CREATE TABLE t (id BIGINT PRIMARY KEY, v TEXT DEFAULT 'x', n INT CHECK (n > 0)); CREATE TABLE u (id BIGINT PRIMARY KEY, v TEXT); CREATE VIEW p AS SELECT * FROM t"); err != nil {
		t.Fatal(out, err)
	}
	kept := NewKept()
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
					st := Bind(list[0], []record.Value{{Type: record.BigInt, Int: 5}})
					if q, ok := st.(*syntax.Select); ok {
						_, err = kept.PlanSelect(q, s)
					} else {
						_, err = PlanChange(st, s)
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
