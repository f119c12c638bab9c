package backups

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"maps"
	"math"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/catalog/depgraph"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
)

// A continuous backup reuses the views' state of an earlier backup, and a restored cluster replays the logs from there. That is correct while the
// views are unchanged and the logs reach back to what the state has read. The cluster keeps nothing for the sake of such a backup. Instead, the
// client returns a checkpoint that describes its state, and the views for which it has become unusable are read again. See cluster/backup/DESIGN.md.

// statePlan says which state a continuous backup reads.
type statePlan struct {
	state      millracev1.BackupState
	views      []uint64                    // to read
	checkpoint *internalv1.StateCheckpoint // describes what the client has afterwards
}

// continueSeries makes the backup a continuous one, unless a node is too old to report floors.
func (b *backup) continueSeries(encoded []byte) {
	if slices.ContainsFunc(b.taken, func(t *internalv1.HoldResponse) bool { return t.NextObject == 0 }) {
		return
	}
	previous := &internalv1.StateCheckpoint{}
	if proto.Unmarshal(encoded, previous) != nil {
		previous.Reset() // the state of all views is always a correct answer
	}
	b.series = planState(b.state, b.logs, snapshotLayer(b.state, b.logs, b.taken), previous)
	b.views = b.series.views
}

// planState decides which state to read. now describes the snapshot that the nodes hold.
func planState(st *internalv1.ClusterState, logs []*internalv1.ArchivedLog, now *internalv1.StateLayer, previous *internalv1.StateCheckpoint) statePlan {
	var all []uint64
	for _, v := range st.Views {
		all = append(all, v.Id)
	}
	everything := statePlan{millracev1.BackupState_BACKUP_STATE_ALL, all, &internalv1.StateCheckpoint{Lineage: lineage(st), All: now}}
	if !bytes.Equal(previous.Lineage, everything.checkpoint.Lineage) {
		return everything
	}
	// Connected views are read from one snapshot, because a view discards the changes that its readers have consumed.
	groups := connect(st)
	stale := staleGroups(st, logs, groups, previous.All)
	for _, v := range previous.RefreshedViews {
		stale[groups.root(v)] = true
	}
	refreshed := slices.DeleteFunc(slices.Clone(all), func(v uint64) bool { return !stale[groups.root(v)] })
	next := &internalv1.StateCheckpoint{Lineage: previous.Lineage, All: previous.All, Refreshed: previous.Refreshed, RefreshedViews: refreshed}
	stillStale := staleGroups(st, logs, groups, previous.Refreshed)
	switch {
	case !slices.ContainsFunc(refreshed, func(v uint64) bool { return stillStale[groups.root(v)] }):
		return statePlan{millracev1.BackupState_BACKUP_STATE_UNCHANGED, nil, next}
	case len(refreshed) == len(all):
		return everything
	}
	next.Refreshed = &internalv1.StateLayer{Views: maps.Clone(now.Views), Floors: now.Floors}
	maps.DeleteFunc(next.Refreshed.Views, func(v, _ uint64) bool { return !stale[groups.root(v)] })
	return statePlan{millracev1.BackupState_BACKUP_STATE_REFRESHED, refreshed, next}
}

// snapshotLayer describes the state that the nodes hold. It omits the views that began or were patched during the backup, so the next backup
// reads them again.
func snapshotLayer(st *internalv1.ClusterState, logs []*internalv1.ArchivedLog, taken []*internalv1.HoldResponse) *internalv1.StateLayer {
	layer, starts := &internalv1.StateLayer{Views: map[uint64]uint64{}}, logStarts(logs)
	nextObject, oldest := uint64(math.MaxUint64), uint64(math.MaxUint64)
	for _, t := range taken {
		nextObject, oldest = min(nextObject, t.NextObject), min(oldest, t.NewestTick)
		for _, f := range t.Floors {
			// A floor is 0 until all readers have reported their positions. The log as it is now suffices in any case.
			offset := max(f.Offset, starts[logID{f.Partition, f.Stream}])
			layer.Floors = append(layer.Floors, &internalv1.LogFloor{Partition: f.Partition, Stream: f.Stream, Offset: offset})
		}
	}
	for _, v := range st.Views {
		if v.Id < nextObject && max(v.CreatedTick, v.PatchedTick) <= oldest {
			layer.Views[v.Id] = fingerprint(v)
		}
	}
	return layer
}

// staleGroups returns the roots of the groups for which a layer has no usable state.
func staleGroups(st *internalv1.ClusterState, logs []*internalv1.ArchivedLog, groups objectGroups, layer *internalv1.StateLayer) map[uint64]bool {
	stale, starts := map[uint64]bool{}, logStarts(logs)
	for _, v := range st.Views {
		if had, ok := layer.GetViews()[v.Id]; !ok || had != fingerprint(v) {
			stale[groups.root(v.Id)] = true
		}
	}
	for _, f := range layer.GetFloors() {
		if starts[logID{f.Partition, f.Stream}] > f.Offset {
			stale[groups.root(f.Stream)] = true
		}
	}
	return stale
}

type logID struct {
	partition uint32
	stream    uint64
}

func logStarts(logs []*internalv1.ArchivedLog) map[logID]uint64 {
	starts := map[logID]uint64{}
	for _, l := range logs {
		for _, s := range l.Streams {
			starts[logID{l.Partition, s.Stream}] = s.Start
		}
	}
	return starts
}

func fingerprint(v *internalv1.ViewDef) uint64 {
	raw, _ := proto.MarshalOptions{Deterministic: true}.Marshal(v) // describe reports a catalog that cannot be encoded
	sum := sha256.Sum256(raw)
	return binary.BigEndian.Uint64(sum[:])
}

// lineage identifies the history of the logs. It changes with the cluster, with the number of partitions, and with every forced recovery.
func lineage(st *internalv1.ClusterState) []byte {
	h := sha256.New()
	fmt.Fprint(h, st.ClusterId)
	for _, p := range st.Partitions {
		fmt.Fprint(h, " ", p.ForcedEpoch)
	}
	return h.Sum(nil)
}

// objectGroups is a union-find structure over object IDs. An object without an entry is the root of its group.
type objectGroups map[uint64]uint64

// connect groups the views with everything that they read, and the streams with their logs.
func connect(st *internalv1.ClusterState) objectGroups {
	groups, g := objectGroups{}, depgraph.Of(st)
	for _, n := range g.Nodes() {
		if n.Class == depgraph.ChangeStream || n.Class == depgraph.Sink || n.Class == depgraph.Queue || n.Class == depgraph.Function { // no view's state depends on their inputs
			continue
		}
		for _, e := range g.From(n.ID, depgraph.Reads|depgraph.Owns|depgraph.BoundCall) {
			groups.join(n.ID, e.Target)
		}
	}
	return groups
}

func (g objectGroups) join(id uint64, others ...uint64) {
	for _, other := range others {
		if a, b := g.root(id), g.root(other); other != 0 && a != b {
			g[max(a, b)] = min(a, b)
		}
	}
}

func (g objectGroups) root(id uint64) uint64 {
	parent, ok := g[id]
	if !ok {
		return id
	}
	g[id] = g.root(parent)
	return g[id]
}
