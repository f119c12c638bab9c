package erasure

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/changelog"
	"github.com/millrace/millrace/cluster/peers"
	"github.com/millrace/millrace/cluster/stats"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/lifetime"
	"github.com/millrace/millrace/partition"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/storage"
)

// Coordinator proposes changes of the catalog.
type Coordinator interface {
	Propose(context.Context, *internalv1.Command) (*internalv1.CommandResult, error)
}

// SQL does the work that needs a session, with the privileges of the node. See session.Server.
type SQL interface {
	// SelectAsNode implements Select.
	SelectAsNode(ctx context.Context, q *syntax.Select, id uint64, emit func(*record.Delta) error) error
	// DeleteKeys deletes rows of a table at one tick, which it returns. It runs the actions of foreign keys if it can, but checks no constraints.
	DeleteKeys(ctx context.Context, log *streamv1.Stream, keys [][]record.Value) (ids.Tick, error)
	// Rebuild starts the replacement of a materialized view or alert, and of its dependents.
	Rebuild(ctx context.Context, view uint64) error
	// RecomputeErased is Rebuild for only those keys of the view that the erased records of some streams belong to. The result counts as computed
	// by a view with the ID firstClean.
	RecomputeErased(ctx context.Context, view uint64, streams []uint64, firstClean uint64) error
}

// Changelogs reports the progress of changelogs. See sources.Runner.
type Changelogs interface {
	ChangelogTick(context.Context, *internalv1.StreamDef) (ids.Tick, error)
}

// Sinks reports the progress of sinks. See sinks.Runner.
type Sinks interface {
	Taken(sink uint64) ids.Tick
}

// Archive is the cluster's archive. See archive.Service.
type Archive interface {
	RecordErasures(context.Context) error
	DeleteUnneeded(ctx context.Context, logs []uint64) (kept int, err error)
}

// Views makes the state of this node's views durable. See views.Durability.
type Views interface {
	ReleaseLogs()
}

// Deps is what a Service needs.
type Deps struct {
	Self       ids.NodeID
	Applied    *catalogcache.Applied
	Scope      *lifetime.Scope
	Coord      Coordinator
	Peers      *peers.Pool
	Stats      *stats.Collector
	SQL        SQL
	Changelogs Changelogs
	Sinks      Sinks

	// This node's data.
	Logs                 *partition.Host
	Views                Views
	DropColumnCopies     func() error
	Topics               *changelog.Writer
	Archive              Archive
	LogStore, StateStore *storage.Store

	StatementTimeout time.Duration
}

// Service runs the jobs of erasures on the leader, and does each node's share of them.
type Service struct {
	Deps
	turn   chan struct{} // holds a token while this node rewrites or purges
	purged uint64        // ClusterState.ErasedIndex when the last complete purge began; guarded by turn

	rewritten atomic.Uint64 // the value of rewrittenKey; 0 until it has been read
}

// New returns a Service.
func New(d Deps) *Service { return &Service{Deps: d, turn: make(chan struct{}, 1)} }

// job is one attempt at a step.
type job struct {
	*Service
	id uint64
	c  *catalogcache.Snapshot
	e  *internalv1.Erasure // in c
}

// Perform does the work of the current step of an erasure's job. It may be interrupted and repeated.
func (s *Service) Perform(ctx context.Context, def *internalv1.Job) error {
	j := &job{Service: s, id: def.Id}
	if err := j.refresh(); err != nil {
		return err
	}
	switch step := def.Steps[def.Step]; step {
	case catalog.StepDeleteRestored:
		return j.deleteRestored(ctx)
	case catalog.StepRebuildViews:
		return j.removeDerived(ctx)
	case catalog.StepRewriteLogs:
		return j.rewriteLogs(ctx)
	case catalog.StepPurgeFiles:
		return j.purgeFiles(ctx)
	default:
		return fault.New(fault.Internal, "an erasure has no step %q", step)
	}
}

func (j *job) refresh() error {
	j.c = j.Applied.Snapshot()
	if j.e = catalog.FindErasure(j.c.State, j.id); j.e == nil {
		return fault.New(fault.Stale, "job %d has ended", j.id)
	}
	return nil
}

// propose commits a command, and waits until this node has applied it. j.c and j.e stay as they are.
func (j *job) propose(ctx context.Context, cmd *internalv1.Command) error {
	res, err := j.Coord.Propose(ctx, cmd)
	if err != nil {
		return err
	}
	return j.Applied.Reached(ctx, res.Index)
}

func (j *job) update(ctx context.Context, u *internalv1.UpdateErasure) error {
	u.Job = j.id
	return j.propose(ctx, &internalv1.Command{Op: &internalv1.Command_UpdateErasure{UpdateErasure: u}})
}

// hide adds records of a stream to the erasure, together with lines of the report.
func (j *job) hide(ctx context.Context, stream uint64, found *positions, places ...*internalv1.ErasurePlace) error {
	records, err := found.records(j.Applied.Snapshot(), stream)
	if err != nil {
		return err
	}
	return j.update(ctx, &internalv1.UpdateErasure{Erased: records, Places: places})
}
