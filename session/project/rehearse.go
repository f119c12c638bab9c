package project

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/resource"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/views/replay"
)

// defaultMaxRows bounds the result of a rehearsal, for each view and each version of an alert.
const defaultMaxRows = 10_000

// The versions of a view in the result of a rehearsal.
const (
	versionNew     = "new"
	versionCurrent = "current"
)

// rehearse replays the history through the views and alerts of a migration, one after another.
func (ex *Executor) rehearse(ctx context.Context, st *syntax.Project, m *migration, out result.Output) error {
	if len(m.renamed) > 0 {
		return m.renamed[0].blame(fault.SQL(fault.Unsupported, "0A000", "a project with a pending rename cannot be rehearsed; apply the rename first"))
	}
	names := st.Only
	for _, c := range m.changes {
		if len(st.Only) == 0 && c.input != nil && m.sources[c.key()] != nil {
			names = append(names, c.name)
		}
	}
	for _, name := range names {
		if !m.inventory().byKey[key{name: name}].isMaterialized() {
			return fault.SQL(fault.NotFound, "42P01", "the project has no materialized view or alert %q", name)
		}
	}
	err := cmp.Or(m.measure(ctx), out.Schema(rehearsalFields))
	for i := 0; i < len(names) && err == nil; i++ {
		r := &rehearsal{migration: m, statement: st, out: out, view: m.box.catalog().ByName[names[i]], rows: result.NewTable(rehearsalFields...), events: map[string]int{}}
		if old := m.current.ByName[names[i]]; old != nil && old.Kind == r.view.Kind {
			r.old = old
		}
		err = r.run(ctx)
	}
	return err
}

// rehearsal compares the new version of a view or alert with the current one.
type rehearsal struct {
	*migration
	statement *syntax.Project
	view, old *sql.Object // old is nil for a new view

	replay  *replay.Replay
	meter   *resource.Meter
	holding *reading.Holding
	held    int64
	diff    difference

	out    result.Output
	rows   *result.Table  // not sent yet
	events map[string]int // by version, including those beyond the limit
}

func (r *rehearsal) run(ctx context.Context) error {
	if err := cmp.Or(r.authorize(r.box.catalog(), r.view), r.authorize(r.current.Snapshot, r.old)); err != nil {
		return err
	}
	r.holding = r.Memory.Begin(ctx)
	defer r.holding.End()
	r.meter = r.holding.NewMeter(ctx)
	stored := r.comparesStoredRows()
	until, err := r.lastTick(ctx, stored)
	if err != nil {
		return err
	}
	r.meter.Begin(resource.Backfill)
	defer r.meter.End()
	r.replay = replay.New(r.replayConfig(ctx, until))
	v, err := r.follow(r.box.catalog(), r.view, versionNew)
	if err == nil && r.old != nil && !stored && (r.old.ID != r.view.ID || r.view.Alert == nil) {
		_, err = r.follow(r.current.Snapshot, r.old, versionCurrent)
	}
	if err == nil {
		err = r.replay.Run()
	}
	if fault.KindOf(err) == fault.Exhausted {
		return reworded(err, fmt.Sprintf("cannot rehearse %q: %v, or rehearse a shorter period with the option last", r.view.Name, err))
	}
	if err == nil {
		err = r.reportDifference()
	}
	if err != nil {
		return err
	}
	return cmp.Or(r.flush(), r.summarize(v, until, stored))
}

// authorize requires SELECT on everything below a view, which may be nil. The result shows past rows, which a privilege on a view does not cover.
func (r *rehearsal) authorize(c *catalogcache.Snapshot, view *sql.Object) error {
	if view == nil {
		return nil
	}
	for _, n := range c.Graph.Required(depgraph.Query, view.ID) {
		if o := r.current.ByName[n.Name]; o != nil {
			if err := r.Auth.MayRead(n.Name); err != nil {
				return err
			}
			r.Auth.NoteRead(n.Name)
		}
	}
	return nil
}

// comparesStoredRows reports whether the current rows are read from the view, because a replay could not reproduce them.
func (r *rehearsal) comparesStoredRows() bool {
	return r.old != nil && r.old.Alert == nil && r.statement.Last == 0 && r.old.Plan.Retention+r.view.Plan.Retention == 0 && len(r.trimmedBelow(r.current.Snapshot, r.old)) > 0 &&
		!r.keepsHistory(r.view.ID) && !slices.ContainsFunc(r.box.catalog().Graph.Required(depgraph.Query, r.view.ID), func(n depgraph.Node) bool {
		// An unchanged view keeps what it has computed from removed records, which the replay would lack.
		return r.keepsHistory(n.ID) || n.IsMaterialized() && n.ID < r.current.State.NextObjectId && len(r.trimmedBelow(r.current.Snapshot, r.current.Objects[ids.StreamID(n.ID)])) > 0
	})
}

// keepsHistory reports whether an object is a planned replacement that keeps what the old view has computed from removed records.
func (r *rehearsal) keepsHistory(id uint64) bool {
	h := r.box.catalog().Views[ids.StreamID(id)].GetInheritance()
	return id >= r.current.State.NextObjectId && h.GetIrreproducible() && len(h.Lost) == 0
}

// trimmedBelow returns the streams below a view that have lost records.
func (r *rehearsal) trimmedBelow(c *catalogcache.Snapshot, view *sql.Object) (names []string) {
	for _, n := range c.Graph.Required(depgraph.Query|depgraph.Topic, view.ID) {
		if r.sizes.Trimmed[n.ID] {
			names = append(names, n.Name)
		}
	}
	return names
}

// lastTick returns the tick at which the rehearsal ends. With stored, it reads the current rows at that tick.
func (r *rehearsal) lastTick(ctx context.Context, stored bool) (ids.Tick, error) {
	wait, cancel := retry.WithinDeadline(ctx, r.Tx.Timeout())
	defer cancel()
	tick, err := r.Reader.ClosedTick(wait)
	if err != nil || !stored {
		return tick, err
	}
	scan := reading.ScanAll(r.old)
	layout, err := r.Gateway.Readable(wait, reading.InputsOf(scan), tick, 0, r.Reader.MaxStaleness)
	if err != nil {
		return 0, err
	}
	return layout.Tick, r.Gateway.Query(ctx, scan, layout, func(d *record.Delta) error {
		r.diff.add(r.old, reading.Scaled(r.old.Columns, d), 0, -1)
		return r.hold(0)
	})
}

func (r *rehearsal) replayConfig(ctx context.Context, until ids.Tick) replay.Config {
	cfg := replay.Config{
		Until: until, FirstNewID: r.current.State.NextObjectId, Avro: r.Records.Avro.Source(ctx), Meter: r.meter,
		Hold: func(bytes int64) error { return cmp.Or(r.hold(bytes), r.meter.Step(), ctx.Err()) },
		Read: func(req *internalv1.RecordsRequest) ([]*internalv1.RecordsResponse, uint64, error) {
			wait, cancel := retry.WithinDeadline(ctx, r.Tx.Timeout())
			defer cancel()
			r.meter.End()
			defer r.meter.Resume()
			return r.Records.Piece(wait, req)
		},
	}
	if last := ids.Tick(r.statement.Last); last != 0 {
		cfg.Since = until - min(last, until)
	}
	return cfg
}

// hold accounts for the peak of the replay's memory and of the difference.
func (r *rehearsal) hold(bytes int64) error {
	const step = 64 << 10
	more := bytes + r.diff.bytes - r.held
	if more <= 0 {
		return nil
	}
	r.held += more + step
	return r.holding.Add(more + step)
}

// follow adds a version of the view to the replay.
func (r *rehearsal) follow(c *catalogcache.Snapshot, view *sql.Object, version string) (*replay.View, error) {
	v, err := r.replay.Add(c.State, ids.StreamID(view.ID))
	if err != nil {
		return nil, err
	}
	v.OnChange = func(tick ids.Tick, d *record.Delta) (err error) {
		switch d = reading.Scaled(view.Columns, d); {
		case view.Alert != nil:
			for _, e := range transitions(view, d, tick) {
				err = cmp.Or(err, r.report(version, e))
			}
		case r.old == nil && view.Plan.IsAppendOnly(): // no row can cancel another, so none is kept
			for i := 0; i < d.N && err == nil; i++ {
				err = r.report(version, event{time: int64(tick), name: eventAdded, count: d.Weight(i), key: jsonRow(view, d, i, view.Key), row: jsonRow(view, d, i, ownColumns(view))})
			}
		case version == versionNew:
			r.diff.add(view, d, tick, 1)
		case view.ID != r.view.ID:
			r.diff.add(view, d, tick, -1)
		}
		return err
	}
	return v, nil
}

func (r *rehearsal) reportDifference() error {
	for _, e := range r.diff.events() {
		version := versionNew
		if e.name == eventRemoved {
			version = versionCurrent
		}
		if err := r.report(version, e); err != nil {
			return err
		}
	}
	return nil
}

func (r *rehearsal) maxRows() int { return cmp.Or(r.statement.MaxRows, defaultMaxRows) }

func (r *rehearsal) report(version string, e event) error {
	if r.events[version]++; r.events[version] > r.maxRows() {
		return nil
	}
	var at any
	if e.time != 0 {
		at = e.time
	}
	const sendBytes = 256 << 10
	if r.rows.Add(r.view.Name, version, at, e.name, e.count, e.key, e.row); r.rows.Rows.Bytes() < sendBytes {
		return nil
	}
	return r.flush()
}

func (r *rehearsal) flush() error {
	r.meter.End() // the client may be slow
	defer r.meter.Resume()
	defer r.rows.Rows.Reset()
	return r.out.Rows(r.rows.Rows)
}

// summarize reports what was replayed, and why the result may differ from that of a view which has run all along.
func (r *rehearsal) summarize(v *replay.View, until ids.Tick, stored bool) (err error) {
	notice := func(applies bool, format string, args ...any) {
		if applies {
			err = cmp.Or(err, r.out.Notice("01000", fmt.Sprintf("%q: ", r.view.Name)+fmt.Sprintf(format, args...)))
		}
	}
	at := func(tick ids.Tick) string { return time.UnixMicro(int64(tick)).UTC().Format(time.DateTime) }
	notice(true, "replayed %d records from %s to %s UTC", r.replay.Records, at(r.replay.Start), at(until))
	for _, name := range r.trimmedBelow(r.box.catalog(), r.view) {
		notice(r.statement.Last == 0, "retention or TRUNCATE has removed the earlier records of %q", name)
	}
	notice(r.keepsHistory(r.view.ID), "the new version keeps the earlier results, but only those of the replayed records are compared")
	notice(stored, "the new rows are compared with the stored ones, so the difference includes what a rebuild loses")
	for _, name := range slices.Sorted(maps.Keys(r.replay.Compacted)) {
		notice(true, "compaction has removed earlier versions of rows of table %q", name)
	}
	for _, name := range slices.Sorted(maps.Keys(r.replay.Forgotten)) {
		notice(true, "the definition that %q had until %s UTC is no longer available, so a later one was applied instead", name, at(r.replay.Forgotten[name]))
	}
	notice(v.Counts.Late > 0, "%d rows were late", v.Counts.Late)
	notice(v.Counts.Errors > 0, "%d rows failed; the last error is: %s", v.Counts.Errors, v.Counts.LastError)
	for _, version := range []string{versionNew, versionCurrent} {
		notice(r.events[version] > r.maxRows(), "only the first %d of %d rows of the %s version are returned; raise max_rows", r.maxRows(), r.events[version], version)
	}
	return err
}
