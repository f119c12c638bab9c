package cassandra

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	gocql "github.com/apache/cassandra-gocql-driver/v2"

	"github.com/millrace/millrace/connect"
)

type sink struct {
	spec    connect.SinkSpec
	session *gocql.Session
	table   *table       // nil until it was looked at
	pace    connect.Pace // of concurrent requests
	notices []string     // set by Check
}

func openSink(ctx context.Context, spec connect.SinkSpec) (connect.Sink, error) {
	session, err := dial(ctx, spec.Options, spec.Options.Text("consistency"))
	if err != nil {
		return nil, err
	}
	return &sink{spec: spec, session: session}, nil
}

func (s *sink) Close() error {
	s.session.Close()
	return nil
}

func (s *sink) Check(ctx context.Context) error {
	if err := checkDatacenter(s.session, s.spec.Options); err != nil {
		return err
	}
	if s.spec.Options.Bool("create") {
		if err := create(ctx, s.session, s.spec); err != nil {
			return err
		}
	}
	if err := s.describe(ctx); err != nil {
		return err
	}
	for i, c := range s.table.columns {
		if c.rounds != nil && !slices.Contains(s.table.key, i) {
			s.notices = append(s.notices, fmt.Sprintf("the table stores column %s with less precision, so its values may be rounded", c.Name))
		}
	}
	if err := s.checkExpiry(ctx); err != nil || s.spec.Options.Bool("replace") {
		return err
	}
	first := s.query(fmt.Sprintf("SELECT %s FROM %s LIMIT 1", s.table.names(s.table.partition, "", ", "), s.table.name)).IterContext(ctx)
	rows := first.NumRows()
	if err := first.Close(); err != nil {
		return explain(err, "cannot read %s", s.table.name)
	}
	if rows > 0 {
		return &connect.OptionError{Option: "table", Message: fmt.Sprintf("table %s is not empty", s.table.name),
			Hint: "set replace = true to delete the rows that are not in the view, or empty the table"}
	}
	return nil
}

// checkExpiry sets the notice if the table's rows expire. The sink does not override that, because it may be intended.
func (s *sink) checkExpiry(ctx context.Context) error {
	keyspace, name, err := names(s.spec.Options)
	if err != nil {
		return err
	}
	var seconds int
	err = s.query("SELECT default_time_to_live FROM system_schema.tables WHERE keyspace_name = ? AND table_name = ?", keyspace, name).Consistency(gocql.One).ScanContext(ctx, &seconds)
	if seconds > 0 {
		s.notices = append(s.notices, fmt.Sprintf("table %[1]s has a default time to live, so each row expires %[2]d seconds after its last change; to keep all rows, "+
			"run ALTER TABLE %[1]s WITH default_time_to_live = 0 in Cassandra", s.table.name, seconds))
	}
	return explain(err, "cannot look up the table %s", s.table.name)
}

// Notice implements connect.Noticer.
func (s *sink) Notice() string { return strings.Join(s.notices, "; ") }

func (s *sink) describe(ctx context.Context) (err error) {
	s.table, err = describe(ctx, s.session, s.spec)
	return err
}

// Position: nothing in the target tells.
func (s *sink) Position(ctx context.Context) (uint64, bool, error) {
	if err := checkDatacenter(s.session, s.spec.Options); err != nil { // an earlier release accepted any name, or the data center was removed
		s.spec.Warn("%v; the sink writes through another data center, to which local_quorum then refers", err)
	}
	if !s.spec.Options.Bool("create") {
		return 0, false, nil
	}
	return 0, false, create(ctx, s.session, s.spec) // it may have been dropped since
}

// Identity implements connect.Identified.
func (s *sink) Identity(ctx context.Context) (string, error) {
	keyspace, name, err := names(s.spec.Options)
	if err != nil {
		return "", err
	}
	var id gocql.UUID
	err = s.query("SELECT id FROM system_schema.tables WHERE keyspace_name = ? AND table_name = ?", keyspace, name).ScanContext(ctx, &id)
	if errors.Is(err, gocql.ErrNotFound) {
		return "", nil
	}
	return id.String(), explain(err, "cannot look up the table %s.%s", keyspace, name)
}

// Filled implements connect.Identified: what is written again changes nothing.
func (s *sink) Filled(context.Context) (bool, error) { return false, nil }

// NewDefaults implements connect.Defaulter.
func (s *sink) NewDefaults() map[string]string {
	if slices.ContainsFunc(s.table.key, func(c int) bool { return s.table.columns[c].rounds != nil }) {
		return map[string]string{"exact_keys": "true"}
	}
	return nil
}

// Write implements connect.Sink.
func (s *sink) Write(ctx context.Context, c *connect.Commit) error {
	if s.table == nil {
		if err := s.describe(ctx); err != nil {
			return err
		}
	}
	// A deletion wins against a row with the same timestamp. It must not, because two spellings of a key, such as 1.0 and 1.00, can be the same row.
	if !c.HasAllRows() {
		if _, err := s.write(ctx, c, true, int64(c.Tick)-1); err != nil {
			return err
		}
	}
	rows, err := s.write(ctx, c, false, s.timestamp(c))
	// The first writer finds the table empty, unless replace is set.
	if err == nil && c.Whole && (c.Previous != 0 || s.spec.Epoch > 1 || s.spec.Options.Bool("replace")) {
		err = s.deleteOthers(ctx, c, rows)
	}
	return err
}

// listEpochs bounds what timestamp adds to a tick, in microseconds. Ticks are at least 100 microseconds apart.
const listEpochs = 97

// timestamp returns the timestamp of a commit's rows. Writing a list that is not frozen twice with the same timestamp duplicates its elements, so for such
// tables, each writer adds a different offset.
func (s *sink) timestamp(c *connect.Commit) int64 {
	if s.table.hasLists {
		return int64(c.Tick) + s.spec.Epoch%listEpochs
	}
	return int64(c.Tick)
}

// write writes either the deletions or the other changes of a commit, and returns their number.
func (s *sink) write(ctx context.Context, c *connect.Commit, deletions bool, timestamp int64) (int, error) {
	w := newWriter(ctx, s, c, timestamp)
	n, err := w.writeAll(deletions)
	if w.refusals.Any() && err == nil {
		// If the table has changed, the rows are not the cause.
		err = s.describe(ctx)
	}
	if err == nil {
		err = w.refusals.Report(c)
	}
	return n, err
}
