package ddl

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/subscribe"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
)

// removedTimeout bounds the wait for the nodes to report which streams have lost records.
const removedTimeout = 5 * time.Second

// describeReplacement tells the client which views are rebuilt with a new view, and warns where the result may not be what the client expects.
func (ex *Executor) describeReplacement(ctx context.Context, id uint64, s *succession, out result.Output) error {
	c := ex.catalog.Snapshot()
	group := replacedWith(c, id)
	if len(group) == 0 || s == nil {
		return nil
	}
	var warnings, names []string
	for i, def := range group {
		if i > 0 {
			names = append(names, fmt.Sprintf("%q", def.Name))
		}
		if i > 0 && Backfills(def) {
			if err := ex.warnOfTemporalBackfill(ctx, def.Name, c.Objects[ids.StreamID(def.Id)].Plan, out); err != nil {
				return err
			}
		}
		lost := s.lossWarnings(c, def)
		warnings = slices.Concat(warnings, lost, PartialColumnWarnings(def), queueWarnings(c, def, len(lost) > 0), keylessWarnings(c, def), undatedWarnings(c, def))
	}
	warnings = append(warnings, s.warnings...)
	if len(names) > 0 {
		if err := out.Notice("00000", fmt.Sprintf("the replacement of %q also rebuilds %s; all switch at one tick when they have caught up",
			group[0].Name, strings.Join(names, ", "))); err != nil {
			return err
		}
	}
	if def := group[0]; def.Alert == nil && def.RevertsTo != 0 && def.RevertsTo == cmp.Or(def.Replaces, c.Predecessor(def.Id).GetId()) {
		if err := out.Notice("00000", fmt.Sprintf("the old %q keeps running for %s, during which ALTER MATERIALIZED VIEW ... REVERT brings it back",
			def.Name, syntax.DurationText(c.RevertPeriod(def).Microseconds()))); err != nil {
			return err
		}
	}
	for _, text := range warnings {
		if err := out.Notice("01000", text); err != nil {
			return err
		}
	}
	return nil
}

// replacedWith returns the replacement group of a new view, whether or not it has been swapped in yet. It returns nil if the view replaces none.
func replacedWith(c *catalogcache.Snapshot, id uint64) []*internalv1.ViewDef {
	def := c.Views[ids.StreamID(id)]
	switch {
	case def.GetReplaces() != 0:
		return catalog.Group(c.State, def)
	case def.GetSwapIndex() == 0 || def.ReplacedBy != 0:
		return nil
	}
	return slices.DeleteFunc(slices.Clone(c.State.Views), func(v *internalv1.ViewDef) bool { return v.SwapIndex != def.SwapIndex || v.ReplacedBy != 0 })
}

// Backfills reports whether a new view reads the earlier rows of some input. def may be nil.
func Backfills(def *internalv1.ViewDef) bool {
	return len(def.GetInheritance().GetSteps()) == 0 || len(def.Inheritance.Backfilled) > 0
}

// partialColumns returns the columns of a new view whose aggregates lack rows that its other columns cover.
func partialColumns(def *internalv1.ViewDef) (names []string) {
	for _, column := range def.GetColumns() {
		if v := def.Inheritance.GetValidity()[column.Name]; v.GetBackfilled() && (v.Tick == 0 || v.Tick == def.CreatedTick) {
			names = append(names, column.Name)
		}
	}
	return names
}

// PartialColumnWarnings has a warning for each of partialColumns.
func PartialColumnWarnings(def *internalv1.ViewDef) (out []string) {
	for _, name := range partialColumns(def) {
		out = append(out, fmt.Sprintf("column %q of %q is computed from the retained rows only, while its other aggregates also cover removed rows", name, def.Name))
	}
	return out
}

// lossWarnings describes the results that a new view lacks.
func (s *succession) lossWarnings(c *catalogcache.Snapshot, def *internalv1.ViewDef) (out []string) {
	if def.StartNow && def.StartTick == 0 && slices.ContainsFunc(depgraph.InputsOf(def), func(id uint64) bool { return c.Streams[ids.StreamID(id)] != nil }) {
		out = append(out, fmt.Sprintf("%q starts again from now because of start = 'now', and loses what it had computed from earlier records", def.Name))
	}
	for _, loss := range s.lossesOf(def.Name) {
		if loss.Removed == 0 {
			out = append(out, fmt.Sprintf("%q loses %s", def.Name, loss.What))
			continue
		}
		verb := "has"
		if c.Streams[ids.StreamID(loss.Removed)] != nil && s.Missing > 0 && !s.Trimmed[loss.Removed] {
			verb = "may have"
		}
		out = append(out, fmt.Sprintf("retention or TRUNCATE %s removed rows of %q; %q is rebuilt from the remaining rows, and loses what it had computed from the others",
			verb, c.NameOf(loss.Removed), def.Name))
	}
	return out
}

// queueWarnings describes what the replacement of a view means for its queues. With losesRows, the new view lacks rows that still match its query.
func queueWarnings(c *catalogcache.Snapshot, def *internalv1.ViewDef, losesRows bool) (out []string) {
	old := cmp.Or(def.Replaces, c.Predecessor(def.Id).GetId())
	for _, q := range c.QueuesOn(old) {
		if losesRows {
			out = append(out, fmt.Sprintf("queue %q loses the unfinished jobs of the rows that the new %q lacks; SHOW QUEUES counts them as discarded", q.Name, def.Name))
		}
	}
	return append(out, c.AddedColumnWarnings(c.Objects[ids.StreamID(old)], c.Objects[ids.StreamID(def.Id)])...)
}

// keylessWarnings names the readers of a view that cannot be told that the replacement removes a row.
func keylessWarnings(c *catalogcache.Snapshot, def *internalv1.ViewDef) (out []string) {
	view := c.Objects[ids.StreamID(def.Id)]
	if len(view.Key) > 0 {
		return nil
	}
	reads := func(id uint64) bool { return id != 0 && (id == def.Id || id == def.Replaces) }
	for _, s := range c.State.Sinks {
		if reads(s.Reads) && s.Connector.Options["key"] == "" {
			out = append(out, fmt.Sprintf("sink %q has no key, so its target keeps any rows that the new %q lacks", s.Name, def.Name))
		}
	}
	if view.Key == nil && slices.ContainsFunc(c.State.Streams, func(s *internalv1.StreamDef) bool { return reads(s.Stream.Topic.GetLaneOf()) }) {
		out = append(out, fmt.Sprintf("%q has no key, so its Kafka topic keeps the rows that the view no longer has", def.Name))
	}
	return out
}

// undatedWarnings reports that the readers of a view may receive an inexact difference, because it is not known which of its rows have expired.
func undatedWarnings(c *catalogcache.Snapshot, def *internalv1.ViewDef) []string {
	old := c.Objects[ids.StreamID(cmp.Or(def.Replaces, c.Predecessor(def.Id).GetId()))]
	view := c.Objects[ids.StreamID(def.Id)]
	if old == nil || subscribe.ExpiryIsKnown(old, view) || old.Plan.Retention != view.Plan.Retention && queryText(old) == queryText(view) {
		return nil
	}
	return []string{fmt.Sprintf("it is not known which rows of the new %q correspond to expired ones, so its sinks, subscribers and changelog may miss, "+
		"repeat or delete rows from before the replacement", def.Name)}
}

// queryText returns the definition of a materialized view without its name and options.
func queryText(view *sql.Object) string {
	v, err := parser.StoredView(view.Text)
	if err != nil {
		return view.Text
	}
	return view.Text[min(v.Query.At, len(view.Text)):]
}
