package erasure

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/internaltable"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/sql/syntax"
)

// The kinds of places in a report whose lines also record the job's progress.
const (
	placeView      = "view"
	placeHistory   = "table history"
	placeChangelog = "changelog"
	placeTopic     = "topic"
	placeQueue     = "queue"
)

// Further kinds of places.
const (
	placeAlertHistory = "alert history"
	placeSink         = "sink"
)

// maxDetail bounds the text of a line in bytes.
const maxDetail = 512

func erased(kind, name, detail string) *internalv1.ErasurePlace {
	return &internalv1.ErasurePlace{Kind: kind, Name: name, Detail: detail}
}

func remains(kind, name, detail string) *internalv1.ErasurePlace {
	return &internalv1.ErasurePlace{Kind: kind, Name: name, Remains: true, Detail: strings.ToValidUTF8(detail[:min(len(detail), maxDetail)], "")}
}

func (j *job) report(ctx context.Context, places ...*internalv1.ErasurePlace) error {
	return j.update(ctx, &internalv1.UpdateErasure{Places: places})
}

// place returns a line of the report so far, or nil.
func (j *job) place(kind, name string) *internalv1.ErasurePlace {
	for _, p := range j.e.Places {
		if p.Kind == kind && p.Name == name {
			return p
		}
	}
	return nil
}

// derivedPlaces describes the views and sinks, once nothing more is rebuilt.
func (d *derivation) derivedPlaces() (out []*internalv1.ErasurePlace) {
	for _, v := range d.views {
		switch {
		case v.Table != 0 && d.dirty[v.Id]:
			out = append(out, remains(placeHistory, v.Name, "a view that was not rebuilt reads the table's earlier copy, whose recent changes may stay in the files"))
		case v.Table == 0 && isCurrent(v) && !d.dirty[v.Id]:
			out = append(out, erased(placeView, v.Name, "rebuilt"))
		}
		if v.Alert != nil && isCurrent(v) {
			out = append(out, remains(placeAlertHistory, v.Name, "its receivers, "+internaltable.AlertHistory+" and "+internaltable.Notified+" have the labels and summaries of instances that fired"))
		}
	}
	for _, s := range d.c.State.Sinks {
		if slices.ContainsFunc(d.c.Graph.Inputs(s.Id), func(id uint64) bool { return d.firstClean[id] != 0 }) {
			out = append(out, remains(placeSink, s.Name, d.describeSink(s)))
		}
	}
	return out
}

func (d *derivation) describeSink(s *internalv1.SinkDef) string {
	id := ids.StreamID(d.c.Newest(s.Reads))
	switch v := d.c.Views[id]; {
	case v == nil || len(d.c.Objects[id].Key) == 0 && s.Connector.Options["key"] == "":
		return "it only appends, so its target keeps the data"
	case d.dirty[v.Id]:
		return "its target has the rows of a view that was not rebuilt"
	case uint64(d.Sinks.Taken(s.Id)) < v.FirstTick && s.CreatedTick < v.FirstTick:
		return detailUnsent + "; once it runs again, check it with VERIFY SINK"
	}
	return "the deletions were sent; the target's own history and the sink's dead letters may have the data"
}

// storagePlaces describes the nodes' files and the archive, of which some old segments have to stay.
func (j *job) storagePlaces(keptSegments int) (out []*internalv1.ErasurePlace) {
	out = append(out, erased("data directories", "", fmt.Sprintf("logs and column files were rewritten, and deleted data was purged, on %d node(s)", len(j.members()))))
	if removed := len(j.c.State.Members) - len(j.members()); removed > 0 {
		out = append(out, remains("removed nodes", "", fmt.Sprintf("the data directories of %d removed node(s) are out of reach; delete them", removed)))
	}
	switch {
	case keptSegments > 0:
		out = append(out, remains("archive", "", fmt.Sprintf("%d old segment(s) stay while backups or other clusters need them", keptSegments)))
	case j.c.State.Archive != nil:
		out = append(out, erased("archive", "", "the segments were rewritten; a bucket with versioning keeps the old objects"))
	}
	return out
}

// relationPlaces describes what the statement's condition could not reach.
func (j *job) relationPlaces(trimmed bool) (out []*internalv1.ErasurePlace) {
	def := j.c.Streams[ids.StreamID(j.e.Log)]
	if def == nil {
		return nil
	}
	name := def.Stream.Name
	out = append(out, remains("dead letters", name, "a condition on columns does not match invalid records; erase them from dead_letters("+syntax.Literal(name)+")"))
	if trimmed {
		out = append(out, remains("expired records", name, "records that had already left the log were not searched; views, restored backups and each partition's oldest file may have them"))
	}
	if slices.ContainsFunc(j.c.State.Partitions, func(p *internalv1.PartitionConfig) bool { return p.ForcedEpoch != 0 }) || len(j.c.State.ForcedTicks) > 0 {
		out = append(out, remains("lost records", name, "records that a forced recovery has lost were not searched; after restoring a backup from before it, run the statement again"))
	}
	if def.Connector != nil && def.ChangelogOf == 0 {
		out = append(out, remains("source", name, "the upstream system may have the data, and reading it again brings the data back"))
	}
	// A row that was deleted before the statement has cascaded at that time, to any depth.
	for _, by := range j.c.Graph.Affected(depgraph.ForeignKey, j.e.Log) {
		if by.ID != j.e.Log || refersToItself(j.c, by.ID) {
			out = append(out, remains("referencing table", j.c.NameOf(by.ID),
				"the rows that this statement has deleted are erased, but its history may have other versions that referred to erased rows; erase from it too"))
		}
	}
	return out
}

// outsidePlaces describes what the cluster does not control.
func outsidePlaces() []*internalv1.ErasurePlace {
	return []*internalv1.ErasurePlace{
		remains("backups", "", "earlier backups and standbys have the data; take a new backup to each location, so that restores from there repeat the erasure, and prune the old ones"),
		remains("copies", "", "clients keep what they have read, and so do relations that statements or recording rules have filled"),
		remains("messages", "", "error messages may quote values, in node logs, problems and the catalog"),
	}
}
