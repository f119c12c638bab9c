package deparse_test

import (
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/define"
	"github.com/millrace/millrace/sql/deparse"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
)

// TestDefinition reads what SHOW CREATE writes: it makes the same again.
func TestDefinition(t *testing.T) {
	for _, text := range []string{
		`CREATE STREAM clicks (page TEXT, ms NUMERIC(10,2) DEFAULT 1.5, at TIMESTAMP(3), tags TEXT[], WATERMARK FOR at AS at - INTERVAL '90 seconds')
		   WITH (key = 'page', retention = '7 days', retention_bytes = '1 GB', idle = '3 seconds')`,
		`CREATE STREAM forecasts (at TIMESTAMPTZ, WATERMARK FOR at AS at) WITH (max_ahead = '14 days')`,
		`CREATE STREAM anywhen (at TIMESTAMPTZ, WATERMARK FOR at AS at) WITH (max_ahead = 'none')`,
		`CREATE STREAM lines ("order" VARCHAR(20), "two words" INTEGER) WITH (format = 'csv')`,
		`CREATE STREAM old (id BIGINT) WITH (reading = 1)`,
		`CREATE STREAM stamped (at TIMESTAMP, day DATE) WITH (time_unit = 'milliseconds', date_order = 'DMY')`,
		`CREATE TABLE stamps (at TIMESTAMP PRIMARY KEY) WITH (reading = 2, time_unit = 's')`,
		`CREATE STREAM bids WITH (source = 'nexmark', kind = 'bid', events = 1000, rate = 0)`,
		`CREATE STREAM m (id BIGINT) WITH (format = 'protobuf', message = 'p.M', descriptor = 'CiUKB2EucHJvdG8SAXAiDwoBTRIKCgJpZBgBIAEoA2IGcHJvdG8z')`,
		`CREATE TABLE seats (flight TEXT, row BIGINT, who TEXT NOT NULL DEFAULT 'it''s free', CHECK (row > 0 AND who <> ''), PRIMARY KEY (flight, row))`,
		`CREATE TABLE people (id SERIAL PRIMARY KEY, name TEXT, age SMALLINT CONSTRAINT grown CHECK (age >= 18))`,
		`CREATE TABLE numbered (n BIGINT GENERATED ALWAYS AS IDENTITY PRIMARY KEY, m INTEGER)`,
		`CREATE TABLE keyless (a INTEGER, b JSONB)`,
		`CREATE TABLE nested (a STRUCT<"x > y" NUMERIC(5,2), "Order" ROW(select ARRAY<STRUCT<v VARCHAR(3)>>), t TIMESTAMP(3) WITH TIME ZONE>[] DEFAULT NULL, b ROW<a ROW<b ROW<c INT>>>)`,
	} {
		first := definedBy(t, text)
		again, err := deparse.Definition(first)
		if err != nil {
			t.Fatalf("%s: %v", text, err)
		}
		if second := definedBy(t, again); !proto.Equal(first.Stream, second.Stream) {
			t.Errorf("%s\nbecomes\n%s\nwhich makes %v\nnot %v", text, again, second.Stream, first.Stream)
		}
	}
}

// definedBy is the stream or table that a statement makes.
func definedBy(t *testing.T, text string) *sql.Object {
	t.Helper()
	all, err := parser.Parse(text)
	if err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	var def *streamv1.Stream
	o := &sql.Object{Kind: syntax.ObjectStream}
	switch s := all[0].(type) {
	case *syntax.CreateStream:
		def, err = define.StreamOf(s)
	case *syntax.CreateTable:
		o.Kind = syntax.ObjectTable
		def, err = define.TableOf(s)
	}
	if err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	o.Name, o.Stream = def.Name, def
	for _, c := range def.Columns {
		typ, _ := record.ParseType(c.Type)
		declared, _ := record.ParseDeclared(c.Declared)
		o.Columns = append(o.Columns, record.Field{Name: c.Name, Type: typ, Declared: declared})
	}
	return o
}

func TestViewDefinition(t *testing.T) {
	for _, c := range []struct{ made, want string }{
		{"CREATE OR REPLACE MATERIALIZED VIEW IF_x (a, b) WITH (emit = 'final') AS\n  SELECT 'a  b' AS x,  1", "CREATE MATERIALIZED VIEW now_so (a, b) WITH (emit = 'final') AS\n  SELECT 'a  b' AS x,  1"},
		{"create view public.v as select 1", "CREATE VIEW now_so as select 1"},
	} {
		o := &sql.Object{Kind: syntax.ObjectView, Name: "now_so", Text: c.made}
		if c.made[0] == 'c' {
			o.Kind = syntax.ObjectPlainView
		}
		if got, err := deparse.Definition(o); err != nil || got != c.want {
			t.Errorf("%s\ngives %s, %v\nnot   %s", c.made, got, err, c.want)
		}
	}
	if got, err := deparse.QueryOf("CREATE MATERIALIZED VIEW v EMIT ON WINDOW CLOSE AS SELECT 'a  b'\n  AS x FROM s"); err != nil || got != "SELECT 'a  b'\n  AS x FROM s" {
		t.Errorf("the query is %q, %v", got, err)
	}
}
