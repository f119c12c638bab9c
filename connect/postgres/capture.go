package postgres

import (
	"cmp"
	"context"
	"fmt"
	"hash/fnv"
	"maps"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
)

// oldestVersion is the first version with publish_via_partition_root.
const oldestVersion = 13

var sourceOptions = []connect.Option{
	tableOption, schemaOption,
	{Name: "slot", Aliases: []string{"slot.name"}, Help: "the replication slot, which is created if it does not exist; by default, the tables of a connection share one"},
	{Name: "publication", Aliases: []string{"publication.name"}, Help: "a publication that contains the table; by default, Millrace maintains one"},
	{Name: "start", Aliases: []string{"snapshot.mode", "scan.startup.mode"}, Choices: []string{"earliest", "latest", "initial", "never"}, Default: "earliest",
		Help: "earliest: begin with a snapshot of the existing rows; latest: capture only changes"},
	{Name: "only", Kind: connect.Bool, Default: "false", Help: "capture a table that has inheritance children, without their rows"},
}

// changesOnly reports whether a table was created without an initial snapshot.
func changesOnly(t connect.CapturedTable) bool {
	start := strings.ToLower(t.Options.Text("start"))
	return start == "latest" || start == "never"
}

// capture implements connect.Capture with one replication slot and one publication. DESIGN.md explains why it is exact.
type capture struct {
	spec            connect.CaptureSpec
	cfg             *pgconn.Config
	names           [][]string // of the upstream tables, as the options give them
	ownName         string     // the default name of the slot and the publication
	slot            string
	publication     string
	ownsPublication bool

	conn    *conn                    // opened by connect
	durable atomic.Pointer[[]string] // the positions of the last Confirm
}

func openCapture(spec connect.CaptureSpec) (*capture, error) {
	hash := fnv.New64a()
	_, _ = hash.Write([]byte(spec.ID))
	c := &capture{spec: spec, ownName: fmt.Sprintf("millrace_%016x", hash.Sum64()), ownsPublication: spec.Options.Text("publication") == ""}
	c.slot, c.publication = cmp.Or(spec.Options.Text("slot"), c.ownName), cmp.Or(spec.Options.Text("publication"), c.ownName)
	if strings.Trim(c.slot, "abcdefghijklmnopqrstuvwxyz0123456789_") != "" || len(c.slot) > 63 {
		return nil, &connect.OptionError{Option: "slot", Message: "option slot: a name consists of up to 63 lower case letters, digits and underscores"}
	}
	var err error
	if c.cfg, err = config(spec.Options, strings.TrimPrefix(c.ownName, "millrace_")); err != nil {
		return nil, err
	}
	// Snapshots and the log must print values identically, whatever the role or the database sets.
	maps.Copy(c.cfg.RuntimeParams, map[string]string{
		"client_encoding": "UTF8", "TimeZone": "GMT", "DateStyle": "ISO, YMD", "IntervalStyle": "postgres", "bytea_output": "hex", "extra_float_digits": "1",
		"standard_conforming_strings": "on", "quote_all_identifiers": "off", "row_security": "off", "jit": "off", "array_nulls": "on",
		"statement_timeout": "0", "lock_timeout": "0", "idle_in_transaction_session_timeout": "0",
		"tcp_keepalives_idle": "10", "tcp_keepalives_interval": "10", "tcp_keepalives_count": "3"})
	var positions []string
	for _, t := range spec.Tables {
		name, err := tableOf(t.Options)
		if err != nil {
			return nil, err
		}
		c.names, positions = append(c.names, name), append(positions, t.Position)
	}
	c.Confirm(positions)
	return c, nil
}

// Confirm implements connect.Capture.
func (c *capture) Confirm(positions []string) {
	positions = slices.Clone(positions)
	c.durable.Store(&positions)
}

// Close implements connect.Capture.
func (c *capture) Close() error { return c.disconnect() }

func (c *capture) connect(ctx context.Context) (err error) {
	if c.conn == nil {
		c.conn, err = c.dial(ctx, false)
	}
	return err
}

func (c *capture) disconnect() error {
	session := c.conn
	c.conn = nil
	return session.close()
}

// dial opens a session, for SQL or for the replication protocol.
func (c *capture) dial(ctx context.Context, replication bool) (*conn, error) {
	cfg := c.cfg.Copy()
	if replication {
		cfg.RuntimeParams["replication"] = "database"
	}
	session, err := dial(ctx, cfg)
	if err != nil {
		return nil, err
	}
	var settings []string
	if session.version() >= 14 {
		settings = append(settings, "SET idle_session_timeout = 0")
	}
	if session.version() >= 17 {
		settings = append(settings, "SET transaction_timeout = 0")
	}
	// Such a database may hold invalid UTF-8. The server would fail on it forever, whereas the encoder makes the row a dead letter.
	if session.ParameterStatus("server_encoding") == "SQL_ASCII" {
		settings = append(settings, "SET client_encoding = 'SQL_ASCII'")
	}
	if session.version() < oldestVersion {
		err = fault.New(fault.Unsupported, "the server runs PostgreSQL %s, but capturing changes requires version %d or later", session.ParameterStatus("server_version"), oldestVersion)
	} else if len(settings) > 0 {
		err = explain(session.run(ctx, strings.Join(settings, "; ")), "cannot configure the session")
	}
	if err != nil {
		_ = session.close()
		return nil, err
	}
	return session, nil
}

// Drop implements connect.Capture. An abandoned slot would retain WAL until the server's disk is full.
func (c *capture) Drop(ctx context.Context, table int) error {
	if err := c.connect(ctx); err != nil {
		return err
	}
	if len(c.spec.Tables) > 1 {
		found, err := c.conn.inspect(ctx, c.publication, c.names...)
		if err != nil {
			return err
		}
		// Only this table's are removed, because the list of tables may already lack one that is being created.
		dropped, needed := c.publishedFor(found, -1), c.publishedFor(found, table)
		return c.unpublish(ctx, c.conn, func(oid uint32) bool { return dropped[oid] && !needed[oid] })
	}
	_, s, _ := restore(c.spec.Tables[table]) // with an invalid state, a slot that the user named is kept
	if c.slot == c.ownName || s.OwnsSlot {
		if err := c.dropSlot(ctx); err != nil {
			return err
		}
	}
	if !c.ownsPublication {
		return nil
	}
	return explain(c.conn.alterPublication(ctx, "DROP PUBLICATION IF EXISTS "+quote(c.publication)), "cannot drop publication %s", quote(c.publication))
}
