package postgres

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
)

// progressTable stands in the schema of the target, a row for each sink that writes there.
const progressTable = "_millrace_sinks"

type sink struct {
	spec      connect.SinkSpec
	cfg       *pgconn.Config
	table     []string // its name as it was given
	key       []string // the key's columns
	conn      *conn
	unwritten bool        // the sink has never committed to the target
	to        *statements // nil until the target was found
}

func openSink(spec connect.SinkSpec) (*sink, error) {
	cfg, err := config(spec.Options, spec.Name)
	if err != nil {
		return nil, err
	}
	s := &sink{spec: spec, cfg: cfg}
	for _, k := range spec.Key {
		s.key = append(s.key, spec.Columns[k].Name)
	}
	s.table, err = tableOf(spec.Options)
	return s, err
}

func (s *sink) Close() error { return s.conn.close() }

func (s *sink) Check(ctx context.Context) error {
	if _, err := s.find(ctx); err != nil {
		return err
	}
	return s.createClaims(ctx)
}

// createClaims runs only when the user creates or repairs a sink, or its target is created. A table that appeared unasked could stop the subscribers
// of a publication FOR ALL TABLES.
func (s *sink) createClaims(ctx context.Context) (err error) {
	if s.spec.Mirrors() && s.to.claims == nil {
		s.to.claims, err = s.findClaims(ctx, s.to, true)
	}
	return err
}

// find logs in and finds the target. created tells that it wasn't there, and is now.
func (s *sink) find(ctx context.Context) (created bool, err error) {
	if s.conn == nil {
		if s.conn, err = dial(ctx, s.cfg); err != nil {
			return false, err
		}
	}
	t, err := s.conn.findTable(ctx, s.table)
	if err != nil {
		return false, err
	}
	if t == nil {
		if !s.spec.Options.Bool("create") {
			return false, s.conn.noTable(ctx, s.table, "create it, or write create = true")
		}
		if err = s.conn.createTable(ctx, s.table, s.spec.Columns, s.key); err != nil {
			return false, err
		}
		if t, err = s.conn.findTable(ctx, s.table); err != nil || t == nil {
			return false, explain(err, "table %s was created but is not visible", s.spec.Options.Text("table"))
		}
		created = true
	}
	if err = t.fits(s.spec.Columns, s.spec.Key); err != nil {
		return false, err
	}
	if len(s.key) > 0 {
		if err = s.conn.uniqueKey(ctx, t, s.key); err != nil {
			return false, err
		}
	}
	if err = s.conn.mayWrite(ctx, t, len(s.key) > 0); err != nil {
		return false, err
	}
	s.to = newStatements(t, s.spec)
	if err = s.makeProgress(ctx); err == nil && s.spec.Mirrors() {
		s.to.claims, err = s.findClaims(ctx, s.to, created)
	}
	return created, err
}

// Notice implements connect.Noticer.
func (s *sink) Notice() string {
	var notices []string
	for _, f := range s.spec.Columns {
		c := s.to.target.column(f.Name)
		a := attribute{Type: c.typ, Array: c.category == 'A'}
		to := a.field()
		// The target rejects a string or an integer that does not fit, instead of rounding it.
		rejects := to.Type.Elem() == record.Text || to.Type.Elem() == record.BigInt || to.Type == record.Numeric && f.Type == record.BigInt
		if !rejects && to.Type != record.JSONB && f.Type != record.Text && !holds(to, f) {
			notices = append(notices, fmt.Sprintf("the target's column %s of type %s may round values of type %s", quote(f.Name), c.typ, f.TypeName()))
		}
	}
	if s.spec.Mirrors() && s.to.claims == nil {
		notices = append(notices, fmt.Sprintf("user %s cannot write to table %s, so the sink cannot tell its rows from others and needs ALTER SINK ... RESYNC after a long outage",
			quote(s.cfg.User), claimsTable))
	}
	return strings.Join(notices, "; ")
}

// makeProgress creates the table of progress, unless somebody has: the sink's user may lack the right.
func (s *sink) makeProgress(ctx context.Context) error {
	found, err := s.conn.query(ctx, `SELECT to_regclass($1)`, s.to.progress)
	if err != nil || found[0][0] != nil {
		return explain(err, "the table %s cannot be looked up", s.to.progress)
	}
	create := fmt.Sprintf("CREATE TABLE IF NOT EXISTS %s (sink text PRIMARY KEY, name text NOT NULL, epoch bigint NOT NULL, tick bigint NOT NULL, at timestamptz NOT NULL)", s.to.progress)
	if err = s.conn.run(ctx, create); err != nil {
		if found, again := s.conn.query(ctx, `SELECT to_regclass($1)`, s.to.progress); again == nil && found[0][0] != nil {
			return nil // another sink was faster
		}
		return explain(err, "the sink could not create the table that stores its progress; as the database owner, run %s; GRANT SELECT, INSERT, UPDATE ON %s TO %s",
			create, s.to.progress, quote(s.cfg.User))
	}
	return nil
}

// Position reads the tick of the last commit, and takes the sink over from writers with a lower epoch.
func (s *sink) Position(ctx context.Context) (uint64, bool, error) {
	created, err := s.find(ctx)
	if err != nil {
		return 0, true, err
	}
	tick := "p.tick"
	if created { // what was written before went with the table
		tick = "0"
	}
	// A writer that died in the middle holds the row until the server notices: see begin.
	if err = s.conn.run(ctx, begin); err != nil {
		return 0, true, explain(err, "could not begin a transaction")
	}
	rows, err := s.conn.query(ctx, fmt.Sprintf(`INSERT INTO %s AS p VALUES ($1, $2, $3::bigint, 0, now())
ON CONFLICT (sink) DO UPDATE SET epoch = excluded.epoch, name = excluded.name, tick = %s WHERE p.epoch <= excluded.epoch RETURNING tick`, s.to.progress, tick),
		s.spec.ID, s.spec.Name, strconv.FormatInt(s.spec.Epoch, 10))
	if err == nil {
		err = s.conn.run(ctx, "COMMIT")
	}
	switch {
	case err != nil:
		return 0, true, explain(err, "the sink's progress in %s cannot be read", s.to.progress)
	case len(rows) == 0:
		return 0, true, s.fenced()
	}
	at, err := strconv.ParseUint(string(rows[0][0]), 10, 64)
	s.unwritten = at == 0
	return at, true, err
}

// Identity implements connect.Identified. It also changes when TRUNCATE, or a crash of the server in the case of an unlogged table, has removed the rows.
func (s *sink) Identity(ctx context.Context) (string, error) {
	row, err := s.conn.row(ctx, `SELECT concat(oid, '/' || nullif(relfilenode, oid), CASE relpersistence WHEN 'u' THEN '/' || extract(epoch FROM pg_stat_get_bgwriter_stat_reset_time()) END)
FROM pg_class WHERE oid = to_regclass($1)`, s.to.table)
	if err != nil || row == nil {
		return "", explain(err, "cannot look up table %s", s.to.table)
	}
	return row[0], nil
}

// Filled implements connect.Identified.
func (s *sink) Filled(ctx context.Context) (bool, error) {
	rows, err := s.conn.query(ctx, "SELECT FROM "+s.to.table+" LIMIT 1")
	return len(rows) > 0, explain(err, "the table %s cannot be read", s.to.table)
}

func (s *sink) fenced() error {
	return fault.New(fault.Stale, "another node has taken over sink %s", s.spec.Name)
}

// begin opens a transaction in which texts mean what they mean here, whatever the role, the database or a pool between have set. What it holds is free soon
// after its writer has gone without a word.
var begin = strings.Join([]string{"BEGIN", "SET LOCAL standard_conforming_strings = on", "SET LOCAL client_encoding = 'UTF8'", "SET LOCAL TimeZone = 'UTC'",
	"SET LOCAL DateStyle = 'ISO, YMD'", "SET LOCAL IntervalStyle = 'postgres'", "SET LOCAL statement_timeout = 0", "SET LOCAL bytea_output = 'hex'",
	"SET LOCAL extra_float_digits = 1", "SET LOCAL array_nulls = on", "SET LOCAL xmloption = content", "SET LOCAL transform_null_equals = off", "SET LOCAL lock_timeout = '30s'",
	"SET LOCAL idle_in_transaction_session_timeout = '5min'", "SET LOCAL tcp_keepalives_idle = 10", "SET LOCAL tcp_keepalives_interval = 10", "SET LOCAL tcp_keepalives_count = 3",
	"SELECT set_config('synchronous_commit', 'on', true) WHERE current_setting('synchronous_commit') = 'off'", // what Write returned for must stay
	"SET CONSTRAINTS ALL DEFERRED"}, "; ")

// Write puts a commit and its tick into the target in one transaction.
func (s *sink) Write(ctx context.Context, c *connect.Commit) error {
	if s.to == nil {
		if _, _, err := s.Position(ctx); err != nil {
			return err
		}
	} else if err := s.followTypes(ctx); err != nil {
		return err
	}
	if c.Whole && c.Previous != 0 && len(s.key) == 0 {
		return connect.ErrCantReplace // rows without a key may be anybody's
	}
	if c.Resync {
		if err := s.createClaims(ctx); err != nil {
			return err
		}
	}
	createdKey := s.to.target.createdKey
	err := s.write(ctx, c)
	if err != nil {
		s.rollback(ctx)
		s.to.target.createdKey = createdKey // the rollback has undone allowNullKeys
	}
	return explain(err, "cannot write to table %s", s.to.table)
}

// followTypes prepares the statements again if the target's columns have changed. Rows pass through a temporary table with the target's types, which
// would otherwise refuse or round values that the target can store now.
func (s *sink) followTypes(ctx context.Context) error {
	t, err := s.conn.findTable(ctx, s.table)
	if err != nil || t == nil || t.typesText() == s.to.target.typesText() { // a missing table fails the write
		return err
	}
	_, err = s.find(ctx)
	return err
}

func (s *sink) rollback(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeTimeout)
	defer cancel()
	_ = s.conn.run(ctx, "ROLLBACK") // a failure closes the session, which rolls back too
}

func (s *sink) write(ctx context.Context, c *connect.Commit) error {
	if err := s.conn.run(ctx, begin+"; "+s.to.prepare); err != nil {
		return err
	}
	r := s.conn.ExecParams(ctx, s.to.advance, [][]byte{[]byte(s.spec.ID), strconv.AppendInt(nil, s.spec.Epoch, 10), strconv.AppendUint(nil, c.Tick, 10)}, nil, nil, nil).Read()
	if r.Err != nil {
		return r.Err
	}
	if r.CommandTag.RowsAffected() == 0 {
		return s.fenced()
	}
	w := &writer{conn: s.conn, to: s.to, replace: c.Whole && c.Previous != 0}
	if claims := s.to.claims; claims != nil && (s.unwritten || c.Previous == 0) {
		if err := s.conn.run(ctx, claims.reset(c.Previous == 0)); err != nil {
			return err
		}
	}
	if err := w.write(ctx, c); err != nil {
		return err
	}
	s.unwritten = false
	return s.conn.run(ctx, "COMMIT")
}

// Drop forgets how far the sink was. The rows are the user's.
func (s *sink) Drop(ctx context.Context) (err error) {
	if s.conn == nil {
		if s.conn, err = dial(ctx, s.cfg); err != nil {
			return err
		}
	}
	t, err := s.conn.findTable(ctx, s.table)
	if err != nil || t == nil {
		return err
	}
	progress := quote(t.schema) + "." + quote(progressTable)
	rows, err := s.conn.query(ctx, "SELECT to_regclass($1)", progress)
	if err == nil && rows[0][0] != nil {
		_, err = s.conn.query(ctx, "DELETE FROM "+progress+" WHERE sink = $1", s.spec.ID)
	}
	if err != nil {
		return explain(err, "cannot delete the sink's row in %s", progress)
	}
	claims, err := s.findClaims(ctx, &statements{target: t}, false)
	if claims == nil {
		return err
	}
	return explain(s.conn.run(ctx, claims.clear()), "cannot delete the sink's rows in %s", claims.name)
}
