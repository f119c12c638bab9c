package mysql

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/connect/upsert"
	"github.com/millrace/millrace/internal/fault"
)

// progressTable stands in the database of the target, a row for each sink that writes there.
const progressTable = "_millrace_sinks"

// rebindInterval is the age after which a write reads the target's definition again, because it determines which values are stored exactly.
const rebindInterval = time.Second

type sink struct {
	spec         connect.SinkSpec
	schema, name string   // of the table, as they were given
	key          []string // the key's columns
	conn         *conn
	to           *table    // nil until it was found
	bindings     []binding // for spec.Columns
	boundAt      time.Time
	progress     string // empty until the sink is ready to write
}

func openSink(spec connect.SinkSpec) (*sink, error) {
	if _, err := config(spec.Options); err != nil {
		return nil, err
	}
	s := &sink{spec: spec}
	for _, k := range spec.Key {
		s.key = append(s.key, spec.Columns[k].Name)
	}
	var err error
	s.schema, s.name, err = parseTable(spec.Options.Text("table"))
	return s, err
}

func (s *sink) Close() error { return s.conn.close() }

func (s *sink) Check(ctx context.Context) error {
	_, err := s.find(ctx)
	return err
}

// login opens the session, unless there is one, and looks the table up.
func (s *sink) login(ctx context.Context) (t *table, err error) {
	if s.conn == nil {
		if s.conn, err = dial(ctx, s.spec.Options); err != nil {
			return nil, err
		}
	}
	return s.conn.findTable(ctx, s.schema, s.name)
}

// bind reads the target's definition and checks it against the sink. It reports whether the target exists.
func (s *sink) bind(ctx context.Context) (found bool, err error) {
	t, err := s.login(ctx)
	if err != nil || t == nil {
		return false, err
	}
	if err = t.fits(s.spec.Columns); err != nil {
		return false, err
	}
	if len(s.key) > 0 {
		if err = s.conn.uniqueKey(ctx, t, s.key, columnNames(s.spec.Columns)); err != nil {
			return false, err
		}
	}
	s.to, s.bindings, s.boundAt = t, nil, time.Now()
	for i, f := range s.spec.Columns {
		s.bindings = append(s.bindings, binding{t.column(f.Name), f, slices.Contains(s.spec.Key, i)})
	}
	return true, nil
}

// find binds the target, and creates it and the progress table if necessary. It reports whether it created the target.
func (s *sink) find(ctx context.Context) (created bool, err error) {
	found, err := s.bind(ctx)
	if err != nil {
		return false, err
	}
	if created = !found; created {
		if !s.spec.Options.Bool("create") {
			return false, wrong("create it, or write create = true", "table %s does not exist in the database", quote(s.name))
		}
		if err = s.conn.createTable(ctx, s.schema, s.name, s.spec.Columns, s.key); err != nil {
			return false, err
		}
		if found, err = s.bind(ctx); err != nil || !found {
			return false, cmp.Or[error](err, fault.New(fault.Invalid, "table %s was created but is not visible; the url must name a database", quote(s.name)))
		}
	}
	t := s.to
	s.progress = quote(t.schema) + "." + quote(progressTable)
	create := fmt.Sprintf("CREATE TABLE IF NOT EXISTS %s (sink VARCHAR(255) CHARACTER SET ascii COLLATE ascii_bin PRIMARY KEY, name TEXT NOT NULL, epoch BIGINT NOT NULL, tick BIGINT NOT NULL, at DATETIME(6) NOT NULL) ENGINE = InnoDB DEFAULT CHARACTER SET utf8mb4", s.progress)
	if there, err := s.conn.findTable(ctx, t.schema, progressTable); err != nil || there != nil { // the sink's user may lack the right to create it
		return created, err
	}
	_, err = s.conn.run(ctx, create)
	return created, explain(err, "the sink could not create the table that stores its progress; run %s, and grant SELECT, INSERT, UPDATE and DELETE on it", create)
}

// Position reads the tick of the last commit, and takes the sink over from writers with a lower epoch.
func (s *sink) Position(ctx context.Context) (uint64, bool, error) {
	created, err := s.find(ctx)
	if err != nil {
		return 0, true, err
	}
	if err = s.register(ctx); err != nil {
		return 0, true, explain(err, "cannot register the sink in %s", s.owners())
	}
	tick, err := s.takeOver(ctx, created)
	return tick, true, explain(err, "the sink's progress in %s cannot be read", s.progress)
}

func (s *sink) takeOver(ctx context.Context, created bool) (tick uint64, err error) {
	if _, err = s.conn.run(ctx, "INSERT IGNORE INTO "+s.progress+" VALUES (?, ?, 0, 0, UTC_TIMESTAMP(6))", s.spec.ID, s.spec.Name); err != nil {
		return 0, err
	}
	reset := ""
	if created { // what was written before went with the table
		reset = ", tick = 0"
	}
	n, err := s.conn.run(ctx, "UPDATE "+s.progress+" SET epoch = ?, name = ?"+reset+" WHERE sink = ? AND epoch <= ?", s.spec.Epoch, s.spec.Name, s.spec.ID, s.spec.Epoch)
	if err != nil {
		return 0, err
	}
	if n == 0 {
		return 0, s.fenced()
	}
	return tick, s.conn.QueryRowContext(ctx, "SELECT tick FROM "+s.progress+" WHERE sink = ?", s.spec.ID).Scan(&tick)
}

// Identity implements connect.Identified: of a table it is known when it was created, or made anew by an ALTER TABLE.
func (s *sink) Identity(ctx context.Context) (string, error) {
	rows, err := s.conn.query(ctx, "SELECT COALESCE(CREATE_TIME, '') FROM information_schema.TABLES WHERE TABLE_SCHEMA = ? AND TABLE_NAME = ?", s.to.schema, s.to.name)
	if err != nil || len(rows) == 0 {
		return "", explain(err, "the table %s cannot be looked up", s.to.sql())
	}
	return rows[0][0], nil
}

// Filled implements connect.Identified.
func (s *sink) Filled(ctx context.Context) (bool, error) {
	rows, err := s.conn.query(ctx, "SELECT 1 FROM "+s.to.sql()+" LIMIT 1")
	return len(rows) > 0, explain(err, "the table %s cannot be read", s.to.sql())
}

func (s *sink) fenced() error {
	return fault.New(fault.Stale, "another node has taken over sink %s", s.spec.Name)
}

// Write puts a commit and its tick into the target in one transaction.
func (s *sink) Write(ctx context.Context, c *connect.Commit) error {
	if s.progress == "" {
		if _, _, err := s.Position(ctx); err != nil {
			return err
		}
	} else if time.Since(s.boundAt) > rebindInterval || c.HasAllRows() {
		if _, err := s.bind(ctx); err != nil { // a missing table fails the write
			return err
		}
	}
	replace := c.Whole && c.Previous != 0
	if replace && len(s.key) == 0 {
		return connect.ErrCantReplace // rows without a key may be anybody's
	}
	err := s.write(ctx, c, replace)
	if err != nil {
		rollback, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*time.Second)
		defer cancel()
		_, _ = s.conn.run(rollback, "ROLLBACK") // closing the session does it too
	}
	return explain(err, "table %s cannot be written", s.to.sql())
}

func (s *sink) write(ctx context.Context, c *connect.Commit, replace bool) error {
	if replace {
		if err := s.prepareReplacement(ctx); err != nil {
			return err
		}
	}
	if _, err := s.conn.run(ctx, "START TRANSACTION"); err != nil {
		return err
	}
	n, err := s.conn.run(ctx, "UPDATE "+s.progress+" SET tick = ?, at = UTC_TIMESTAMP(6) WHERE sink = ? AND epoch = ?", c.Tick, s.spec.ID, s.spec.Epoch)
	if err != nil {
		return err
	}
	if n == 0 {
		return s.fenced()
	}
	if replace { // first, because an obsolete row may hold a unique value that a current row needs
		if err = s.removeOthers(ctx, c); err != nil {
			return err
		}
	}
	if err = upsert.Write(ctx, newWriter(s), c); err != nil {
		return err
	}
	_, err = s.conn.run(ctx, "COMMIT")
	return err
}

// Drop deletes the sink's bookkeeping. The rows of the target stay.
func (s *sink) Drop(ctx context.Context) (err error) {
	if s.conn == nil {
		if s.conn, err = dial(ctx, s.spec.Options); err != nil {
			return err
		}
	}
	for _, name := range []string{progressTable, ownersTable} {
		t, err := s.conn.findTable(ctx, s.schema, name)
		if err == nil && t != nil {
			_, err = s.conn.run(ctx, "DELETE FROM "+t.sql()+" WHERE sink = ?", s.spec.ID)
		}
		if err != nil {
			return explain(err, "cannot delete the sink's row in %s", name)
		}
	}
	return nil
}
