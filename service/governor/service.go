// Package governor pauses and resumes views as their use of resources requires, and reports that use.
//
// It runs on every node. A node acts on what it sees itself: the views that have failed there, and its own disk. The leader enforces the disk quotas
// and the bound on holding input. Every decision is a catalog command that names the state it was based on, so repeated and concurrent decisions are
// harmless, and a command that fails is simply derived again in the next round. See ../../internal/resource/DESIGN.md.
package governor

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/peers"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/chores"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/resource"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage"
	"github.com/millrace/millrace/views"
)

const (
	// roundInterval is the time between two rounds of decisions.
	roundInterval = time.Second
	// failureDelay lets the other tasks of a failed view stop and record their tick before the failure is examined.
	failureDelay = 20 * time.Millisecond
	// proposeTimeout bounds the wait for one command.
	proposeTimeout = 5 * time.Second
)

// Coordinator commits catalog commands.
type Coordinator interface {
	IsLeader() bool
	Propose(context.Context, *internalv1.Command) (*internalv1.CommandResult, error)
}

// Views is the node's view runtime.
type Views interface {
	Failures() []views.Failure
	Usages() []views.Usage
	ActiveUsages() []views.Usage
	MemoryLimit(ids.StreamID) int64
	MayBeCorrected(view ids.StreamID, tick ids.Tick) bool
	MayRecompute(view ids.StreamID) bool
}

// Deps lists the components that a Service uses.
type Deps struct {
	Self      ids.NodeID
	Applied   *catalogcache.Applied
	Coord     Coordinator
	Peers     *peers.Pool
	Views     Views
	Resources *resource.Governor
	// ProcessCPU returns the CPU time of the node's processes, or 0 if it is unknown.
	ProcessCPU func() time.Duration
	Failed     <-chan struct{} // receives when a view has failed on this node

	LogStore, StateStore *storage.Store

	Chores *chores.Clock
	Log    *slog.Logger
}

// Service is the governor of one node.
type Service struct {
	Deps
	largest atomic.Pointer[internalv1.Usage] // see LargestView

	mu           sync.Mutex
	older, newer sample
	cpu          cpuHistory

	configured *internalv1.ClusterState // of the last call of Configure
}

// New returns a service that does nothing before Run.
func New(d Deps) *Service {
	return &Service{Deps: d, cpu: cpuHistory{dormant: map[ids.StreamID]viewCounters{}}}
}

// Configure passes the groups and roles of a new catalog to the node's resource.Governor.
func (s *Service) Configure(st *internalv1.ClusterState) {
	if was := s.configured; was != nil && was.Access == st.Access && slices.Equal(was.ResourceGroups, st.ResourceGroups) {
		return
	}
	s.configured = st
	groups, roles := map[string]resource.Limits{}, map[uint64]resource.Role{}
	for _, g := range st.ResourceGroups {
		groups[g.Name] = resource.LimitsOf(g.Limits)
	}
	for _, r := range st.Access.GetRoles() {
		roles[r.Id] = resource.Role{Name: r.Name, Group: r.ResourceGroup}
	}
	s.Resources.Configure(groups, roles)
}

// NoteAppend reports a batch as work of its stream's owner, unless the cluster writes that stream, in which case no client waits for it.
func (s *Service) NoteAppend(stream ids.StreamID, bytes int64) {
	c := s.Applied.Snapshot()
	if c == nil {
		return
	}
	if def := c.Streams[stream]; def != nil && !def.Internal && def.Connector == nil && def.ChangelogOf == 0 {
		s.Resources.NoteAppend(c.Policy.Owner(access.Object{Class: access.Relation, Name: def.Stream.Name}), bytes)
	}
}

// Run makes decisions until ctx ends.
func (s *Service) Run(ctx context.Context) error {
	rounds := s.Chores.Every(roundInterval)
	defer rounds.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-s.Failed:
			if c := s.Applied.Snapshot(); retry.Pause(ctx, failureDelay) == nil && c != nil {
				s.apply(ctx, s.forFailures(c, s.Views.Failures()))
			}
		case <-rounds.C:
			if c := s.Applied.Snapshot(); c != nil {
				s.round(ctx, c)
			}
		}
	}
}

func (s *Service) round(ctx context.Context, c *catalogcache.Snapshot) {
	s.Resources.MeasureIdle()
	s.cpuTimes()
	s.cpu.forgetDropped(c)
	s.LogStore.Short() // measures the free space again
	logs := s.LogStore.Metrics()
	d := disk{free: int64(logs.DiskFreeBytes), reserve: int64(logs.DiskReserveBytes)}
	if d.watched() || hasQuotas(c.State) {
		s.takeSample(d, 0)
	} else {
		s.takeSample(d, idleSampleInterval)
	}
	var local []*internalv1.Usage
	if d.watched() {
		local, d.falling = s.LocalUsage().Views, s.diskFall()
	}
	s.nameLargest(c, local, logs.DiskBytes)
	now := c.Time()
	s.apply(ctx, s.forFailures(c, s.Views.Failures()))
	s.apply(ctx, s.forDisk(c, d, local))
	s.apply(ctx, s.forPauses(c, d, now))
	if s.Coord.IsLeader() && hasQuotas(c.State) {
		answers := s.Usage(ctx)
		total, _, _ := Sum(answers.ByNode)
		s.apply(ctx, s.forQuotas(c, total, len(answers.Missing) == 0, now))
	}
}

// control returns a command without an action that applies only to this state of a view.
func control(def *internalv1.ViewDef) *internalv1.ControlView {
	return &internalv1.ControlView{Id: def.Id, Name: def.Name, Run: &def.Run, CreatedTick: def.CreatedTick}
}

func (s *Service) apply(ctx context.Context, commands []*internalv1.ControlView) {
	for _, cmd := range commands {
		attempt, cancel := context.WithTimeout(ctx, proposeTimeout)
		_, err := s.Coord.Propose(attempt, &internalv1.Command{Op: &internalv1.Command_ControlView{ControlView: cmd}})
		if cancel(); err != nil {
			if ctx.Err() == nil {
				s.Log.Info("could not pause or resume a view; retrying", "view", cmd.Name, "error", err)
			}
			return
		}
		switch action := cmd.Action.(type) {
		case *internalv1.ControlView_Pause:
			s.Log.Warn("paused a view", "view", cmd.Name, "reason", action.Pause.Reason)
		case *internalv1.ControlView_SetAside:
			s.Log.Warn("a view continues without a key", "view", cmd.Name, "reason", action.SetAside)
		case *internalv1.ControlView_Release:
			s.Log.Warn("a paused view no longer holds its input", "view", cmd.Name)
		default:
			s.Log.Info("resumed a view", "view", cmd.Name)
		}
	}
}
