package views

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/views/graph"
	"github.com/millrace/millrace/views/source"
)

// registry holds the views, sources, targets and groups that run on this node, and the cluster state from which they were created. Only
// Runtime adds and removes them. Its methods require mu, except for nameOf. unsettled has its own lock.
type registry struct {
	// immutable
	self   ids.NodeID
	inputs *source.Host // knows which logs may be truncated

	mu      sync.Mutex // held by Configure, the first of all locks; guards what follows
	state   *internalv1.ClusterState
	streams map[ids.StreamID]*internalv1.StreamDef // of state
	views   map[ids.StreamID]*view
	readers map[ids.StreamID][]*view // the views that read a view directly, in the order of their IDs
	sources map[sourceKey]*source.Source
	targets map[targetKey]*target // each is in one of groups, unless its view has failed
	groups  []*group
	stopped bool

	irreplaceable map[ids.StreamID]bool // see classify; immutable

	unsettled viewSet // the views that connect must visit: those that are new, lack targets, have failed or are to restart
}

// add adds a compiled view.
func (r *registry) add(v *view) {
	r.views[v.ID] = v
	for _, id := range v.Uses {
		if at, listed := slices.BinarySearchFunc(r.readers[id], v, compareIDs); !listed {
			r.readers[id] = slices.Insert(r.readers[id], at, v)
		}
	}
	r.unsettled.add(v)
}

// remove removes a view that has been taken down.
func (r *registry) remove(v *view) {
	delete(r.views, v.ID)
	for _, id := range v.Uses {
		if r.readers[id] = slices.DeleteFunc(r.readers[id], func(reader *view) bool { return reader == v }); len(r.readers[id]) == 0 {
			delete(r.readers, id)
		}
	}
}

// withReaders returns some views and all views above them, each once and after those that it reads.
func (r *registry) withReaders(views []*view) (all []*view) {
	seen := make(map[*view]bool, len(views))
	add := func(views []*view) {
		for _, v := range views {
			if !seen[v] {
				seen[v], all = true, append(all, v)
			}
		}
	}
	add(views)
	for i := 0; i < len(all); i++ {
		add(r.readers[all[i].ID])
	}
	slices.SortFunc(all, compareViews)
	return all
}

// published is what Configure publishes for the goroutines that do not hold registry.mu.
type published struct {
	all       atomic.Pointer[inventory]
	active    viewSet     // the views that are not dormant
	switching atomic.Bool // some view reads one that is being widened
	latest    atomic.Pointer[internalv1.ClusterState]
	announced atomic.Pointer[internalv1.ClusterState] // by Announce; latest may be older
}

// primaryEpochs returns the partitions whose primary is here, with their epochs.
func (r *registry) primaryEpochs(st *internalv1.ClusterState) map[ids.PartitionID]ids.Epoch {
	here := map[ids.PartitionID]ids.Epoch{}
	for _, p := range st.Partitions {
		if ids.NodeID(p.Primary) == r.self {
			here[ids.PartitionID(p.Id)] = ids.Epoch(p.Epoch)
		}
	}
	return here
}

// replicaHere reports whether this node is a replica of the partition.
func (r *registry) replicaHere(p ids.PartitionID) bool {
	if int(p) >= len(r.state.Partitions) {
		return false
	}
	c := r.state.Partitions[p]
	return slices.Contains(c.Replicas, string(r.self)) || c.Primary == string(r.self)
}

// followed reports whether a partition has replicas on other nodes.
func (r *registry) followed(p ids.PartitionID) bool { return len(r.state.Partitions[p].Replicas) > 1 }

// nameOf returns a node's name, or its ID if it has none. It locks mu.
func (r *registry) nameOf(node ids.NodeID) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, m := range r.state.Members {
		if m.Id == string(node) && m.Name != "" {
			return m.Name
		}
	}
	return string(node)
}

// upstream returns the target whose output a source reads in a partition. It returns nil if the source reads a log, or if the target does not
// run here.
func (r *registry) upstream(plan *graph.Source, p ids.PartitionID) source.Upstream {
	if plan.Log != nil {
		return nil
	}
	k := targetKey{plan.View.ID, plan.InputStage, p}
	if plan.InputView != 0 {
		up := r.views[plan.InputView]
		if up == nil || up.failed.Load() != nil {
			return nil
		}
		k = targetKey{up.ID, up.Last().Index, p}
	}
	if t := r.targets[k]; t != nil {
		return t
	}
	return nil
}

// dropSources stops the sources whose epoch has ended. Each source belongs to one epoch of its partition.
func (r *registry) dropSources(here map[ids.PartitionID]ids.Epoch) {
	for k, s := range r.sources {
		if epoch, ok := here[k.p]; !ok || epoch != s.Epoch() {
			s.Stop("the partition's primary or epoch has changed")
			delete(r.sources, k)
		}
	}
}

// tablesBelow returns the logs of the tables that a view reads, also through other views. The caller holds mu.
func (r *registry) tablesBelow(v *view) (out []*graph.Log) {
	seen, todo := map[ids.StreamID]bool{}, []*view{v}
	for i := 0; i < len(todo); i++ {
		for _, s := range todo[i].Sources {
			if s.Log != nil && s.Log.Table {
				out = append(out, s.Log)
			}
		}
		for _, id := range todo[i].Uses {
			if up := r.views[id]; up != nil && !seen[id] {
				seen[id], todo = true, append(todo, up)
			}
		}
	}
	return out
}
