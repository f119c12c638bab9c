package core

import (
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/millrace/millrace/test/kit/process"
)

// TestPostgresDump loads tables as pg_dump writes them, by the name that current_user tells where nobody has to log in.
func TestPostgresDump(t *testing.T) {
	t.Parallel()
	s := serve(t, "a")
	c := pgConnect(t, s, "")
	for statement := range strings.SplitSeq(`
		SET default_table_access_method = heap;
		CREATE TYPE public.state AS ENUM ('new', 'sent');
		ALTER TYPE public.state OWNER TO me;
		CREATE TABLE public.parcels (
			id integer NOT NULL, state public.state DEFAULT 'new'::public.state, name character varying(20) COLLATE pg_catalog."default", code uuid DEFAULT gen_random_uuid()
		) WITH (fillfactor='70');
		ALTER TABLE public.parcels OWNER TO me;
		ALTER TABLE ONLY public.parcels REPLICA IDENTITY FULL;
		CREATE SEQUENCE public.parcels_id_seq AS integer START WITH 1 INCREMENT BY 1 NO MINVALUE NO MAXVALUE CACHE 1;
		ALTER TABLE public.parcels_id_seq OWNER TO me;
		ALTER SEQUENCE public.parcels_id_seq OWNED BY public.parcels.id;
		ALTER TABLE ONLY public.parcels ALTER COLUMN id SET DEFAULT nextval('public.parcels_id_seq'::regclass);
		CREATE MATERIALIZED VIEW public.states AS SELECT parcels.state, count(*) AS n FROM public.parcels GROUP BY parcels.state WITH NO DATA;
		ALTER TABLE public.states OWNER TO me;
		INSERT INTO public.parcels (id, state, name) VALUES (1, 'new', 'a'), (2, 'sent', 'b');
		SELECT pg_catalog.setval('public.parcels_id_seq', 2, true);
		ALTER TABLE ONLY public.parcels ADD CONSTRAINT parcels_pkey PRIMARY KEY (id);
		ALTER TABLE public.parcels CLUSTER ON parcels_pkey;
		CREATE INDEX parcels_name ON public.parcels USING btree (lower((name)::text));
		CREATE INDEX parcels_new ON public.parcels USING btree (code) WHERE (state = 'new'::public.state);
		REVOKE ALL ON TABLE public.parcels FROM me;
		GRANT ALL ON TABLE public.parcels TO me;
		GRANT SELECT ON TABLE public.parcels TO PUBLIC;
		REFRESH MATERIALIZED VIEW public.states;
		INSERT INTO public.parcels (name) VALUES ('c');
		SET ROLE 'me';
		RESET ROLE`, ";\n") {
		if _, err := c.Exec(t.Context(), statement, pgx.QueryExecModeSimpleProtocol); err != nil {
			t.Fatalf("%s: %v", strings.TrimSpace(statement), err)
		}
	}
	var ids, codes, states int
	if err := c.QueryRow(t.Context(), "SELECT max(id), count(DISTINCT code), (SELECT sum(n)::int FROM states) FROM parcels").Scan(&ids, &codes, &states); err != nil {
		t.Fatal(err)
	}
	if ids != 3 || codes != 3 || states != 3 {
		t.Errorf("highest id %d, %d codes, %d rows in the view; want 3 of each", ids, codes, states)
	}
	if _, err := c.Exec(t.Context(), "ALTER TABLE parcels OWNER TO ann"); process.SQLState(err) != "42704" {
		t.Errorf("an owner that is no role: %v", err)
	}
	if _, err := c.Exec(t.Context(), "ALTER TABLE parcels ADD EXCLUDE (name WITH =)"); process.SQLState(err) != "0A000" {
		t.Errorf("a constraint that isn't kept: %v", err)
	}
	if _, err := c.Exec(t.Context(), "ALTER TABLE nowhere OWNER TO me"); err == nil {
		t.Error("a table that isn't there has got an owner")
	}
}

// TestRandomDefault holds that gen_random_uuid() gives each row a value of its own, however the row comes and whether or not the column may be NULL.
func TestRandomDefault(t *testing.T) {
	t.Parallel()
	s := serve(t, "a")
	c := pgConnect(t, s, "")
	pgExec(t, c, "CREATE TABLE tokens (id INT PRIMARY KEY, token UUID DEFAULT gen_random_uuid())")
	pgExec(t, c, "INSERT INTO tokens (id) VALUES (1), (2)")
	pgExec(t, c, "INSERT INTO tokens VALUES (3), (4)")
	pgExec(t, c, "INSERT INTO tokens VALUES (5, DEFAULT), (6, $1), (7, NULL)", nil)
	pgExec(t, c, "INSERT INTO tokens (id) SELECT generate_series(8, 9)")
	pgExec(t, c, "INSERT INTO tokens SELECT 10")
	if _, err := c.CopyFrom(t.Context(), pgx.Identifier{"tokens"}, []string{"id"}, pgx.CopyFromRows([][]any{{11}, {12}})); err != nil {
		t.Fatal(err)
	}
	if _, err := c.CopyFrom(t.Context(), pgx.Identifier{"tokens"}, []string{"id", "token"}, pgx.CopyFromRows([][]any{{13, nil}})); err != nil {
		t.Fatal(err)
	}
	check := func(what string, rows, values int) {
		t.Helper()
		var n, different int
		if err := c.QueryRow(t.Context(), "SELECT count(*), count(DISTINCT token) FROM tokens").Scan(&n, &different); err != nil {
			t.Fatal(err)
		}
		if n != rows || different != values {
			t.Errorf("%s: %d rows with %d tokens, want %d with %d", what, n, different, rows, values)
		}
	}
	check("three rows are NULL by their own word", 13, 10)
	pgExec(t, c, "UPDATE tokens SET token = DEFAULT WHERE token IS NULL")
	check("set to DEFAULT", 13, 13)
	pgExec(t, c, "ALTER TABLE tokens DROP COLUMN token")
	pgExec(t, c, "ALTER TABLE tokens ADD COLUMN token UUID NOT NULL DEFAULT gen_random_uuid()")
	check("a new column", 13, 13)
	pgExec(t, c, "ALTER TABLE tokens ALTER token DROP NOT NULL")
	pgExec(t, c, "INSERT INTO tokens (id) VALUES (14)")
	check("without NOT NULL", 14, 14)
	pgExec(t, c, "ALTER TABLE tokens ALTER token DROP DEFAULT")
	pgExec(t, c, "INSERT INTO tokens (id) VALUES (15)")
	check("without DEFAULT", 15, 14)
	pgExec(t, c, "ALTER TABLE tokens ALTER token SET DEFAULT gen_random_uuid()")
	pgExec(t, c, "INSERT INTO tokens (id) VALUES (16)")
	check("DEFAULT again", 16, 15)
	pgExec(t, c, "CREATE TABLE others (id TEXT PRIMARY KEY DEFAULT gen_random_uuid()::text, by TEXT DEFAULT CURRENT_USER, at TIMESTAMPTZ DEFAULT clock_timestamp(), n INT)")
	pgExec(t, c, "INSERT INTO others (n) VALUES (1), (2)")
	pgExec(t, c, "INSERT INTO others (n) SELECT generate_series(3, 4)")
	pgExec(t, c, "INSERT INTO others (n, by) VALUES (5, CURRENT_USER)")
	if _, err := c.CopyFrom(t.Context(), pgx.Identifier{"others"}, []string{"n"}, pgx.CopyFromRows([][]any{{6}, {7}})); err != nil {
		t.Fatal(err)
	}
	var ids, mine int
	if err := c.QueryRow(t.Context(), "SELECT count(DISTINCT id), count(*) FILTER (WHERE by = 'me' AND at <= clock_timestamp()) FROM others").Scan(&ids, &mine); err != nil || ids != 7 || mine != 7 {
		t.Errorf("%d ids and %d rows of mine, want 7 of each (%v)", ids, mine, err)
	}
	pgExec(t, c, "CREATE TABLE numbered (id SERIAL PRIMARY KEY, n INT)")
	pgExec(t, c, "ALTER SEQUENCE numbered_id_seq RESTART WITH 100")
	var id int
	if err := c.QueryRow(t.Context(), "INSERT INTO numbered (n) VALUES (1) RETURNING id").Scan(&id); err != nil || id != 100 {
		t.Errorf("the sequence goes on with %d, %v", id, err)
	}
	if _, err := c.Exec(t.Context(), "ALTER SEQUENCE numbered_id_seq INCREMENT BY 2"); process.SQLState(err) != "0A000" {
		t.Errorf("another increment: %v", err)
	}
	var shown string
	if err := c.QueryRow(t.Context(), "SELECT column_default FROM information_schema.columns WHERE table_name = 'tokens' AND column_name = 'token'").Scan(&shown); err != nil || shown != "gen_random_uuid()" {
		t.Errorf("tools read DEFAULT %q, %v", shown, err)
	}
}
