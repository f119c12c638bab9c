// Package influxdb writes views, tables and streams as points into InfluxDB, by the API of version 1 (a database) or 2 and 3 (a bucket).
//
// A point is identified by its measurement, tags and time, so one that is written twice is one. Points aren't deleted: a row that has gone stays as what it was
// at its time.
package influxdb

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/connect/web"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
)

// Connector returns the connector.
func Connector() *connect.Connector {
	return &connect.Connector{
		Type:    "influxdb",
		Aliases: []string{"influx"},
		Example: "url = 'http://influx:8086', bucket = 'metrics', org = 'shop', token = SECRET name",
		Connection: append(web.Options("http://host:8086", "gzip"),
			connect.Option{Name: "database", Aliases: []string{"db"}, Help: "the database, for InfluxDB 1"},
			connect.Option{Name: "retention_policy", Aliases: []string{"rp"}, Unused: connect.UnusedWith("bucket"), Help: "the retention policy, for InfluxDB 1; by default, the database's default policy"},
			connect.Option{Name: "bucket", Help: "the bucket, for InfluxDB 2 and 3, instead of database"},
			connect.Option{Name: "org", Aliases: []string{"organization"}, Unused: connect.UnusedWith("database"), Help: "the organization that owns the bucket"},
		),
		Sink: []connect.Option{
			{Name: "measurement", Aliases: []string{"table"}, Help: "the measurement; by default, the sink's name"},
			{Name: "tags", Kind: connect.List, Help: "the columns that become tags; by default, the key columns"},
			{Name: "time", Aliases: []string{"time_column"}, Help: "the column that contains a point's time; by default, the time when the row changed"},
		},
		Check: func(ctx context.Context, o connect.Options) error {
			client, err := newClient(o)
			if err != nil {
				return err
			}
			defer client.Close()
			_, err = client.Send(ctx, "GET", "/ping", nil, nil)
			return err
		},
		OpenSink: func(_ context.Context, spec connect.SinkSpec) (connect.Sink, error) { return newSink(spec) },
	}
}

func newClient(o connect.Options) (*web.Client, error) {
	client, err := web.New(o)
	if err == nil && o.Has("token") {
		client.Header.Set("Authorization", "Token "+strings.TrimSpace(o.Text("token")))
	}
	return client, err
}

// requestBytes is how much is sent at once, about.
const requestBytes = 1 << 20

type sink struct {
	client *web.Client
	path   string // that is written to
	lines  lines
	keyed  bool // rows may go
	pace   connect.Pace
}

func newSink(spec connect.SinkSpec) (*sink, error) {
	o := spec.Options
	s := &sink{keyed: len(spec.Key) > 0}
	query := url.Values{"precision": {"ns"}}
	switch {
	case o.Has("bucket") && !o.Has("database"):
		query.Set("bucket", o.Text("bucket"))
		if o.Has("org") {
			query.Set("org", o.Text("org"))
		}
		s.path = "/api/v2/write?" + query.Encode()
	case o.Has("database") && !o.Has("bucket"):
		query.Set("db", o.Text("database"))
		if o.Has("retention_policy") {
			query.Set("rp", o.Text("retention_policy"))
		}
		s.path = "/write?" + query.Encode()
	default:
		return nil, &connect.OptionError{Option: "database", Message: "either option database or option bucket is required", Hint: "write database = '...' for InfluxDB 1, or bucket = '...' for 2 and 3"}
	}
	var err error
	if s.lines, err = newLines(spec); err == nil {
		s.client, err = newClient(o)
	}
	return s, err
}

func (s *sink) Close() error {
	s.client.Close()
	return nil
}

// namesOption matches an answer that concerns the parameters of a request.
var namesOption = regexp.MustCompile(`(?i)\b(org|orgID|organization|bucket|database|retention policy|precision)\b`)

// Check writes no points: the server looks for the database or bucket first.
func (s *sink) Check(ctx context.Context) error {
	if err := s.lines.checkNames(); err != nil {
		return err
	}
	_, err := s.client.Send(ctx, "POST", s.path, nil, nil)
	var refusal *web.Refusal
	if errors.As(err, &refusal) && refusal.Status == http.StatusBadRequest {
		if namesOption.Match(refusal.Body) {
			return fault.Wrap(fault.Invalid, err, "InfluxDB rejects the connection's options; version 2 requires org and bucket, and version 1 requires database")
		}
		return nil // version 2 rejects a request without points
	}
	return explain(err)
}

// Notice tells what people may not expect.
func (s *sink) Notice() string {
	var notices []string
	if s.keyed {
		notices = append(notices, "the sink never deletes points, so InfluxDB keeps the points of deleted rows")
	}
	if s.keyed && s.lines.time >= 0 {
		notices = append(notices, "if a row changes but keeps its time, a field that has become NULL keeps its old value")
	}
	if s.lines.merges {
		notices = append(notices, "InfluxDB keeps only the last of the rows that have the same time and tags; use the option tags to list columns that distinguish them")
	}
	return strings.Join(notices, "; ")
}

// Position: nothing in the target tells.
func (s *sink) Position(context.Context) (uint64, bool, error) { return 0, false, nil }

func (s *sink) Write(ctx context.Context, c *connect.Commit) error {
	if c.Whole && c.Previous != 0 && !s.keyed && s.lines.time < 0 {
		return connect.ErrCantReplace // the same rows would be points at another time
	}
	later, err := s.spread(c)
	if err != nil {
		return err
	}
	var items []web.Item
	size, expired := 0, 0
	d := &web.Delivery{Confirm: c.Confirm, Pace: &s.pace, Probes: true, Post: func(items []web.Item) error {
		_, err := s.client.Send(ctx, "POST", s.path, http.Header{"Content-Type": {"text/plain; charset=utf-8"}}, web.Join(items))
		expired += readPartialWrite(err, items)
		return err
	}}
	flush := func() error {
		err := explain(d.Send(items))
		if items, size = items[:0], 0; err == nil && expired >= connect.ReportEvery {
			expired, err = 0, d.Report(c)
		}
		return err
	}
	n, points := -1, pointSet{}
	for change, err := range c.Marked() {
		if err != nil {
			return err
		}
		if n++; change.Delete {
			c.Confirm(change.ID())
			continue
		}
		line, err := s.lines.append(nil, change, later(n))
		if err != nil && !change.Confirmed {
			d.Add(change.ID(), err)
		}
		if len(line) == 0 {
			continue
		}
		if earlier, same := points.add(s.lines.identity(change, later(n)), change.ID()); same {
			d.Add(earlier, errOverwritten)
		}
		if change.Confirmed {
			continue
		}
		items = append(items, web.Item{ID: change.ID(), Body: line})
		if size += len(line); size >= requestBytes {
			if err := flush(); err != nil {
				return err
			}
		}
	}
	if err := flush(); err != nil {
		return err
	}
	return d.Report(c)
}

var errOverwritten = errors.New("a later row has the same tags and time, so it overwrites this point; add a column that distinguishes the rows to the option tags")

// maxPoints bounds a pointSet. It exceeds the rows of any commit except a large snapshot.
const maxPoints = 1 << 20

// pointSet finds the rows of a commit that become the same point.
type pointSet map[uint64]connect.ChangeID

// add records the hash of a point, and returns the change that had it before.
func (p pointSet) add(point uint64, id connect.ChangeID) (earlier connect.ChangeID, same bool) {
	if len(p) == maxPoints {
		clear(p)
	}
	earlier, same = p[point]
	p[point] = id
	return earlier, same
}

func explain(err error) error {
	var refusal *web.Refusal
	if errors.As(err, &refusal) && refusal.Status == http.StatusNotFound {
		return fault.Wrap(fault.Invalid, err, "the InfluxDB database or bucket does not exist")
	}
	return err
}

// column returns the number of a column that an option names.
func column(spec connect.SinkSpec, option, name string) (int, error) {
	i := spec.Columns.Index(name)
	if i < 0 {
		all := make([]string, len(spec.Columns))
		for i, f := range spec.Columns {
			all[i] = f.Name
		}
		return 0, &connect.OptionError{Option: option, Message: "option " + option + ": column " + name + " does not exist", Hint: "the columns are " + strings.Join(all, ", ")}
	}
	return i, nil
}

// timeColumn returns the column of the option time; -1: there is none.
func timeColumn(spec connect.SinkSpec) (int, error) {
	if !spec.Options.Has("time") {
		return -1, nil
	}
	i, err := column(spec, "time", spec.Options.Text("time"))
	if err == nil && !slices.Contains([]record.Type{record.TimestampTZ, record.Timestamp, record.Date}, spec.Columns[i].Type) {
		err = &connect.OptionError{Option: "time", Message: "option time: the column " + spec.Columns[i].Name + " is " + spec.Columns[i].TypeName() + ", not a time"}
	}
	return i, err
}
