package mysql

import (
	"context"
	"crypto/tls"
	"fmt"
	"hash/fnv"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-sql-driver/mysql"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
)

// split is the source's only one: a server's log has one order.
const split = "changes"

// source captures a table's changes from the server's log, as a replica does. At first it reads the table's rows beside that, some at a time: see readRows.
// Each of the server's transactions ends with a position, so it is in the stream whole or not at all.
type source struct {
	spec         connect.SourceSpec
	cfg          *mysql.Config
	schema, name string // of the table, as they were given
	id           uint32 // as which the source reads the log
	conn         *conn
	server       *settings
	encryption   *tls.Config // of the session that reads the log
	table        *captured
	known        spot // the table's columns were looked up before this
	charsetOf    map[uint64]string
	decoders     map[string]decoder
	opened       time.Time
	waits        atomic.Int64 // since when for the server's next word, in nanoseconds after opened; 0: not at all

	// Close may be called while Read runs, which it ends.
	reading sync.Mutex
	closing context.Context
	end     context.CancelFunc

	columns record.Schema // of the stream
	names   [][]byte      // as JSON has them
	key     []int
}

var sourceOptions = []connect.Option{
	tableOption,
	{Name: "server_id", Aliases: []string{"server-id", "server.id", "database.server.id"}, Kind: connect.Number, Help: "as which the table reads the log: a number that no replica has, nor another reader; one of its own"},
	{Name: "start", Aliases: []string{"snapshot.mode", "scan.startup.mode"}, Choices: []string{"earliest", "latest", "initial", "never"}, Default: "earliest",
		Help: "earliest: the rows that are there come first; latest: only changes"},
}

func openSource(spec connect.SourceSpec) (*source, error) {
	cfg, err := config(spec.Options)
	if err != nil {
		return nil, err
	}
	s := &source{spec: spec, cfg: cfg, opened: time.Now(), decoders: map[string]decoder{}}
	if s.schema, s.name, err = parseTable(spec.Options.Text("table")); err != nil {
		return nil, err
	}
	if !spec.Table {
		return nil, &connect.OptionError{Option: "connector", Message: "the changes of a table of MySQL are captured into a table", Hint: "write CREATE TABLE, and leave its columns out to have the same"}
	}
	id := spec.Options.Int("server_id")
	if id >= 1<<32 {
		return nil, &connect.OptionError{Option: "server_id", Message: "option server_id: MySQL takes numbers up to 4294967295"}
	}
	if s.id = uint32(id); id == 0 { // far from those that people give
		hash := fnv.New32a()
		_, _ = hash.Write([]byte(spec.ID))
		s.id = 1<<31 | hash.Sum32()>>1
	}
	s.closing, s.end = context.WithCancel(context.Background())
	return s, nil
}

func (s *source) Close() error {
	s.end()
	s.reading.Lock()
	defer s.reading.Unlock()
	return s.conn.close()
}

// connect logs in, and finds the server's settings and the table.
func (s *source) connect(ctx context.Context) (err error) {
	if s.conn == nil {
		if s.conn, err = dial(ctx, s.spec.Options); err != nil {
			return err
		}
	}
	if s.server, err = s.conn.settings(ctx); err != nil {
		return err
	}
	if err = s.findTable(ctx); err != nil {
		return err
	}
	if s.encryption, err = s.conn.encryption(ctx, s.cfg); err != nil {
		return err
	}
	if _, err = s.conn.run(ctx, "SELECT 1 FROM "+s.table.sql()+" LIMIT 0"); codeOf(err) == 1142 {
		return fault.New(fault.Invalid, "the user may not read table %s; run GRANT SELECT ON %s TO %s", s.table.sql(), s.table.sql(), s.conn.user(ctx))
	}
	return explain(err, "table %s can't be read", s.table.sql())
}

func (s *source) findTable(ctx context.Context) (err error) {
	if s.table, err = s.conn.capture(ctx, s.schema, s.name, s.server.mariadb); err != nil {
		return err
	}
	if s.table == nil {
		name := quote(s.name)
		if s.schema != "" {
			name = quote(s.schema) + "." + name
		}
		hint := "create it there, or run GRANT SELECT ON " + name + " TO " + s.conn.user(ctx)
		alike, err := s.conn.query(ctx, "SELECT TABLE_NAME FROM information_schema.TABLES WHERE TABLE_SCHEMA = COALESCE(NULLIF(?, ''), DATABASE()) AND LOWER(TABLE_NAME) = LOWER(?)", s.schema, s.name)
		if err == nil && len(alike) > 0 {
			hint = "did you mean " + quote(alike[0][0]) + "? The server tells upper from lower case"
		}
		return wrong(hint, "there is no table %s that the user may read", name)
	}
	s.known, err = s.logEnd(ctx)
	return err
}

// encryption returns how the session that reads the log is encrypted: as this one.
func (c *conn) encryption(ctx context.Context, cfg *mysql.Config) (*tls.Config, error) {
	if cfg.TLS != nil {
		return cfg.TLS, nil
	}
	rows, err := c.query(ctx, "SHOW SESSION STATUS LIKE 'Ssl_cipher'")
	if err != nil || len(rows) == 0 || rows[0][1] == "" {
		return nil, explain(err, "the session's state can't be looked up")
	}
	return &tls.Config{InsecureSkipVerify: true}, nil // nobody has asked for a check
}

func (s *source) Describe(ctx context.Context) (*connect.Description, error) {
	if err := s.connect(ctx); err != nil {
		return nil, err
	}
	if err := s.server.logsRows(); err != nil {
		return nil, err
	}
	if err := s.tryLog(ctx); err != nil {
		return nil, err
	}
	d := &connect.Description{Format: "json", Splits: 1}
	if len(s.table.keys) > 0 {
		d.Key = lower(s.table.keys[0])
	}
	var left []string
	for _, c := range s.table.columns {
		if f := c.field(); c.virtual || c.hidden && !slices.Contains(d.Key, f.Name) {
			left = append(left, quote(c.name))
		} else {
			d.Columns = append(d.Columns, f)
		}
	}
	var notices []string
	if len(left) > 0 {
		notices = append(notices, "columns that are invisible there, or computed whenever they are read, are left out: "+strings.Join(left, ", "))
	}
	cascades, err := s.conn.cascades(ctx, s.table)
	if err != nil {
		return nil, err
	}
	if cascades {
		notices = append(notices, "MySQL's log doesn't tell which rows a foreign key deletes or changes (ON DELETE, ON UPDATE), so they stay here as they were")
	}
	d.Notice = strings.Join(notices, "; ")
	if err := s.declared(); err != nil {
		return nil, err
	}
	switch {
	case len(s.spec.Key) == 0 && len(d.Key) == 0:
		return nil, wrong("run ALTER TABLE "+s.table.sql()+" ADD PRIMARY KEY (...), or ADD id BIGINT AUTO_INCREMENT PRIMARY KEY", "table %s has no primary key, so it isn't known which row was changed", s.table.sql())
	case len(s.spec.Key) > 0:
		if _, err := s.order(s.spec.Key); err != nil {
			return nil, err
		}
	}
	return d, nil
}

func lower(names []string) []string {
	out := make([]string, len(names))
	for i, n := range names {
		out[i] = strings.ToLower(n)
	}
	return out
}

// order returns the columns of the key, as the table's index has them.
func (s *source) order(key []string) ([]string, error) {
	if order := s.table.keyOf(key); order != nil {
		return order, nil
	}
	return nil, wrong(fmt.Sprintf("run ALTER TABLE %s ADD UNIQUE (%s), with columns that are NOT NULL, or declare the primary key that the table has there", s.table.sql(), quoteAll(key)),
		"table %s has no primary key or unique index over exactly the key here, (%s)", s.table.sql(), quoteAll(key))
}

// declared refuses columns of the stream that the table doesn't have, or not so.
func (s *source) declared() error {
	for _, f := range s.spec.Columns {
		switch c := s.table.column(f.Name); {
		case c == nil:
			return wrong("leave the columns out to have the same as there", "table %s has no column %s", s.table.sql(), quote(f.Name))
		case c.virtual:
			return wrong("leave it out, or make it STORED there", "column %s of table %s is computed whenever it is read, so the log doesn't tell its changes", quote(f.Name), s.table.sql())
		case !c.read(f):
			return wrong("declare it so, or as TEXT", "column %s of table %s holds %s, and not %s", quote(f.Name), s.table.sql(), c.field().TypeName(), f.TypeName())
		}
	}
	return nil
}

// tryLog reads the first word of the log, which needs rights of its own.
func (s *source) tryLog(ctx context.Context) error {
	b, err := s.openLog(s.known.on(s.server.name()))
	if err != nil {
		return s.denied(ctx, err)
	}
	defer b.close()
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	if _, _, err = b.next(ctx); err != nil {
		return s.denied(ctx, err)
	}
	return nil
}

// Confirm has nothing to do: the server keeps its log for as long as its settings say, whoever reads it.
func (s *source) Confirm(context.Context, connect.Positions) error { return nil }

// Waits implements connect.Waiter: the server says something at each heartbeat.
func (s *source) Waits() time.Duration {
	if since := s.waits.Load(); since != 0 {
		return time.Since(s.opened) - time.Duration(since)
	}
	return 0
}

func (s *source) Read(ctx context.Context, from connect.Positions, to connect.Intake) error {
	s.reading.Lock()
	defer s.reading.Unlock()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.closing, cancel)()
	if err := s.connect(ctx); err != nil {
		return err
	}
	if err := s.server.logsRows(); err != nil {
		return err
	}
	s.columns, s.names = s.spec.Columns, jsonNames(s.spec.Columns)
	if s.key = s.columns.Positions(s.spec.Key); len(s.key) == 0 || slices.Contains(s.key, -1) {
		return fault.New(fault.Internal, "table %q has no primary key", s.spec.Name)
	}
	f, err := s.follow(ctx, from[split], to)
	if err != nil {
		return err
	}
	defer f.log.close()
	if err = f.readRows(ctx); err != nil {
		return f.explain(err, "the rows of %s can't be read", s.table.sql())
	}
	for {
		if err = f.step(ctx); err != nil {
			return f.explain(err, "the changes of %s can't be read", s.table.sql())
		}
	}
}
