package monitor

import (
	"cmp"
	"context"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/service/health"
	"github.com/millrace/millrace/storage"
)

// Membership reports whether this node is a working member of its cluster.
type Membership interface {
	Ready() (ready bool, reason string)
	CompleteStart() bool
	HasPeers() bool
	Name() string
	SecondCluster() (other string, mistaken bool)
}

// Startup reports whether the node has caught up with the cluster state. Before that, it replays states that may be long outdated.
type Startup interface {
	CaughtUp() bool
}

// Readiness decides whether a node can serve clients. All protocols ask Admit, through access.Logins, and all health checks ask Ready.
type Readiness struct {
	Applied  *catalogcache.Applied
	Coord    Membership
	Startup  Startup
	LogStore *storage.Store

	draining atomic.Bool
	served   atomic.Bool // the node has been ready
}

// Ready reports whether the node can serve, and otherwise why not.
func (r *Readiness) Ready() (bool, string) {
	if r.draining.Load() {
		return false, "stopping"
	}
	if err := r.LogStore.Healthy(); err != nil {
		return false, err.Error()
	}
	if r.Applied.Snapshot() == nil {
		return false, "waiting for the cluster's state"
	}
	// The node must have started, or its operator could not connect to export the data.
	if other, mistaken := r.Coord.SecondCluster(); mistaken && r.served.Load() {
		p := health.IsSecondCluster(r.Coord.Name(), other)
		return false, p.Text + "; " + p.Advice
	}
	ok, why := r.Coord.Ready()
	if ok && (!r.served.Load() || r.Applied.Lagging()) {
		return false, "waiting for the cluster's newest state"
	}
	return ok, why
}

// CompleteStart reports whether the node can begin to serve. One that restarts during its drain does so without becoming ready.
func (r *Readiness) CompleteStart() bool {
	return !r.draining.Load() && r.LogStore.Healthy() == nil && r.Applied.Snapshot() != nil && r.Startup.CaughtUp() && r.Coord.CompleteStart()
}

// Healthy returns an error if the node cannot write its logs.
func (r *Readiness) Healthy() error { return r.LogStore.Healthy() }

// MarkServing records that the node has become ready.
func (r *Readiness) MarkServing() { r.served.Store(true) }

// MarkDraining records that the node is stopping.
func (r *Readiness) MarkDraining() { r.draining.Store(true) }

// Started reports whether the node has been ready once. Before that, its catalog is empty or comes from its last Raft snapshot.
func (r *Readiness) Started() bool { return r.served.Load() }

// startWait is how long a client waits for a starting node. It hides an ordinary restart from a client that has only one address.
const startWait = time.Second

// Admit returns an error while the node's catalog may have roles, privileges or objects that the cluster has dropped. It waits for a few seconds
// at most.
func (r *Readiness) Admit() error {
	for waited := time.Duration(0); !r.Started(); waited += retry.Soon {
		if waited >= startWait {
			_, why := r.Ready()
			return fault.SQL(fault.Unavailable, "57P03", "this node is not ready (%s); retry, or connect to another node", cmp.Or(why, "starting")).
				WithReason(catalogcache.ReasonNotReady).WithRetryAfter(retry.Soon)
		}
		time.Sleep(retry.Soon)
	}
	return r.Applied.AwaitCurrent(context.Background())
}

// noCluster explains why this node knows no cluster.
func (r *Readiness) noCluster() string {
	_, why := r.Ready()
	if r.Coord.HasPeers() {
		return "this node has not found its cluster: " + why
	}
	return "this node does not belong to a cluster yet: " + why
}
