package sources

import (
	"context"
	"crypto/sha256"
	"log/slog"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
)

// Job is one reader of another system, with the streams or tables that it writes. Only a capture has more than one target.
type Job struct {
	Key     string // decides which node runs the job, and identifies its positions
	Targets []*internalv1.StreamDef
	Catalog *catalogcache.Snapshot // that has the targets
	Builtin connect.Source         // set for a source of the cluster's own, whose target has no connector
}

// KeyOf returns the key of the job that writes a stream or table.
func KeyOf(def *internalv1.StreamDef) string {
	if capture := def.Connector.GetCapture(); capture != "" {
		return "capture/" + capture
	}
	return "source/" + strconv.FormatUint(def.Stream.Id, 10)
}

// Jobs returns the jobs of all streams and tables that have a connector, including those that are paused.
func Jobs(c *catalogcache.Snapshot) map[string]*Job {
	jobs := map[string]*Job{}
	for _, def := range c.Connected() {
		key := KeyOf(def)
		if jobs[key] == nil {
			jobs[key] = &Job{Key: key, Catalog: c}
		}
		jobs[key].Targets = append(jobs[key].Targets, def)
	}
	return jobs
}

func (j *Job) paused() bool {
	return !slices.ContainsFunc(j.Targets, func(def *internalv1.StreamDef) bool { return !def.Connector.GetPaused() })
}

// version changes whenever the job has to be opened again: with its targets, their columns and options, its connection, or the location of its secrets.
func (j *Job) version() [sha256.Size]byte {
	var all []byte
	add := func(m proto.Message) {
		encoded, _ := proto.MarshalOptions{Deterministic: true}.Marshal(m) // the message was decoded from the cluster's state
		all = appendField(all, encoded)
	}
	for _, def := range j.Targets {
		add(def.Stream)
		all = strconv.AppendBool(all, compacted(def))
		if def.Connector != nil {
			add(def.Connector)
			for _, m := range j.Catalog.Connects(def.Connector) {
				add(m)
			}
		}
	}
	return sha256.Sum256(all)
}

func compacted(def *internalv1.StreamDef) bool {
	return strings.Contains(def.Configs["cleanup.policy"], "compact")
}

// bind returns the connector of a target and its options. A start that is not empty replaces that option.
func (r *Runner) bind(c *catalogcache.Snapshot, def *internalv1.StreamDef, start string) (*connect.Connector, connect.Options, error) {
	by := def.Connector
	if start != "" {
		by = proto.CloneOf(by)
		if by.Options == nil {
			by.Options = map[string]string{}
		}
		by.Options["start"] = start
	}
	return r.Binder.Bind(c, by, func(x *connect.Connector) []connect.Option { return x.Source })
}

// reader is an opened job. Either source or capture is set.
type reader struct {
	source  connect.Source
	capture connect.Capture
}

func (r reader) close() error {
	if r.capture != nil {
		return r.capture.Close()
	}
	return r.source.Close()
}

// open opens a job at a checkpoint. The secrets must not appear in any message, and are returned with an error too.
func (r *Runner) open(ctx context.Context, j *Job, at *checkpoint, log *slog.Logger) (opened reader, secrets []string, err error) {
	if j.Builtin != nil {
		return reader{source: j.Builtin}, nil, nil
	}
	first := j.Targets[0]
	if first.ChangelogOf != 0 {
		return reader{source: changelogSource{r, ids.StreamID(first.Stream.Id), at.tick}}, nil, nil
	}
	connector, options, err := r.bind(j.Catalog, first, first.Connector.Start)
	if secrets = options.Secrets(); err != nil {
		return opened, secrets, err
	}
	id := catalog.ConnectorID(j.Catalog.State, first.Connector, first.Stream.Id)
	switch {
	case connector.OpenCapture != nil:
		spec := connect.CaptureSpec{ID: id, Options: options, Log: log}
		if first.Connector.Capture != "" {
			spec.ID = first.Connector.Capture
		}
		if spec.Tables, err = r.capturedTables(j, at); err == nil {
			opened.capture, err = connector.OpenCapture(ctx, spec)
		}
	case connector.OpenSource != nil:
		s := first.Stream
		order, _ := record.ParseDateOrder(s.Reading.GetDateOrder()) // CREATE has checked both
		unit, _ := record.ParseTimeUnit(s.Reading.GetTimeUnit())
		opened.source, err = connector.OpenSource(ctx, connect.SourceSpec{
			ID: id, Name: s.Name, Options: options, Columns: catalogcache.SchemaOf(s.Columns), Key: s.PrimaryKey, Table: len(s.PrimaryKey) > 0,
			Format: s.Format, Dates: order, Unit: unit, Log: log,
		})
	default:
		err = fault.New(fault.Invalid, "connector %s supports only sinks", connector.Type)
	}
	return opened, secrets, err
}

func (r *Runner) capturedTables(j *Job, at *checkpoint) ([]connect.CapturedTable, error) {
	var tables []connect.CapturedTable
	for _, def := range j.Targets {
		stored, start := at.targets[def.Stream.Id], def.Connector.Start
		if stored.Snapshot { // an interrupted snapshot has to be finished, even if the table was created without one
			start = StartEarliest
		}
		_, options, err := r.bind(j.Catalog, def, start)
		if err != nil {
			return nil, err
		}
		tables = append(tables, connect.CapturedTable{
			Name: def.Stream.Name, Options: options, Columns: catalogcache.SchemaOf(def.Stream.Columns), Key: def.Stream.PrimaryKey,
			Position: at.positions[def.Stream.Id], State: string(stored.State), Inactive: def.Connector.Paused || stored.Stopped != "",
		})
	}
	return tables, nil
}

// StartEarliest is the start of a captured table that takes a snapshot.
const StartEarliest = "earliest"
