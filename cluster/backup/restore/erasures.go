package restore

import (
	"context"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/cluster/backup"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
)

// The values of Plan.Erasures.
const (
	OwnErasures      = "own"      // see catalog.InHistory
	OriginalErasures = "original" // only those of the backup's cluster itself
	AllErasures      = "all"      // also those of copies, and of the cluster from which this one was restored
	NoErasures       = "none"
)

// LaterErasure is an erasure that concerns a backup's records.
type LaterErasure struct {
	Relation string    `json:"relation"`
	At       time.Time `json:"at"`
	Cluster  string    `json:"cluster,omitempty"`
}

// selectErasures sorts out the recorded erasures that a backup lacks. A comparison with the backup's digests needs the rows as they were.
func (p *Plan) selectErasures(ctx context.Context, from backup.Store, m *internalv1.BackupManifest) error {
	known, err := backup.ReadErasures(ctx, from)
	if err != nil || len(known) == 0 || p.Compare {
		return err
	}
	for _, e := range known {
		p.known = append(p.known, e.TimeUs)
	}
	st, err := catalog.DecodeState(m.Catalog)
	if err != nil {
		return err
	}
	later := catalog.ErasuresAfter(st, ids.Tick(m.Tick), known)
	var seen []catalog.Sighting
	if slices.ContainsFunc(later, func(e *internalv1.Erasure) bool { return len(e.LostTicks) > len(st.LostTicks) }) {
		if seen, err = sightings(ctx, from); err != nil {
			return err
		}
	}
	only := catalog.StreamByID(st, logNamed(st, p.Only)).GetStream()
	for _, e := range later {
		bySuccessor, listed := len(e.LostTicks) > len(st.LostTicks), LaterErasure{e.Name, time.UnixMicro(e.TimeUs).UTC(), e.Cluster}
		repeated := p.Erasures == AllErasures || p.Erasures != NoErasures && catalog.InHistory(st, e, seen) && (p.Erasures != OriginalErasures || !bySuccessor)
		switch {
		case p.Only != "" && e.Log != only.GetId() && e.Log != only.GetLog():
			if repeated && !slices.Contains(p.erasedParents, e.Name) &&
				slices.ContainsFunc(depgraph.Of(st).Required(depgraph.ForeignKey, only.GetId()), func(n depgraph.Node) bool { return n.ID == e.Log }) {
				p.erasedParents = append(p.erasedParents, e.Name)
			}
		case repeated:
			// The archive cannot tell a failover from a drill with --live, unless the original cluster has taken another backup.
			if p.erasures = append(p.erasures, e); bySuccessor && p.Erasures != AllErasures {
				p.inherited = append(p.inherited, listed)
			}
		default:
			p.skipped = append(p.skipped, listed)
		}
	}
	return nil
}

// sightings describes the newest readable backup of each cluster in an archive.
func sightings(ctx context.Context, from backup.Store) (out []catalog.Sighting, _ error) {
	all, err := backup.IDs(ctx, from)
	done := map[string]bool{}
	for _, id := range slices.Backward(all) {
		if done[backup.ClusterOf(id)] {
			continue
		}
		m, err := backup.ReadManifest(ctx, from, id)
		if err != nil && !slices.Contains([]fault.Kind{fault.NotFound, fault.Corrupted, fault.Unsupported}, fault.KindOf(err)) {
			return nil, err
		}
		if st := (&internalv1.ClusterState{}); err == nil && proto.Unmarshal(m.Catalog, st) == nil {
			out, done[backup.ClusterOf(id)] = append(out, catalog.Sighting{LostTicks: st.LostTicks, Tick: m.Tick}), true
		}
	}
	return out, err
}

// logNamed returns the ID of a stream or of a table's log, or 0.
func logNamed(st *internalv1.ClusterState, name string) uint64 {
	for _, s := range st.Streams {
		if s.Stream.Name == name && s.Stream.Topic.GetLaneOf() == 0 {
			return s.Stream.Id
		}
	}
	return 0
}
