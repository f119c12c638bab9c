package partition

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/damage"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
	"github.com/millrace/millrace/partition/tiering"
)

// ReasonDamaged is the reason of the error for records that are damaged on this node. The error's kind is Unavailable while a good copy may
// exist, and Corrupted when none does.
const ReasonDamaged = replica.ReasonDamaged

// IsRangeError reports whether an error concerns only some offsets of a log, which are damaged or in the archive. No other node can do better.
func IsRangeError(err error) bool {
	return fault.HasReason(err, ReasonDamaged) || tiering.IsArchiveError(err)
}

const (
	// maxFindings bounds the findings of one replica. Further damage fails its readers too, but only a scrub repairs it.
	maxFindings = 256
	// repairWait is how long after its discovery readers wait for the repair of damage.
	repairWait = 5 * time.Second
	// The pause between attempts to repair a finding doubles within these bounds.
	repairPauseMin, repairPauseMax = 100 * time.Millisecond, 4 * time.Second
)

// finding is damage that verification has confirmed: consecutive batches, a column file, or the replica's metadata. Findings are not stored,
// because any reader and the next scrub find the damage again.
type finding struct {
	damage.Location
	hd      *hosted
	cause   error
	found   time.Duration
	decided chan struct{} // closed when the state first changes

	// findings.mu guards the rest.
	state      damage.State
	obstacle   error // why the last attempt was inconclusive
	due, pause time.Duration
}

// findings is the unrepaired damage of one replica.
type findings struct {
	turn   chan struct{} // held during an attempt to repair
	notify chan struct{}

	mu      sync.Mutex
	open    []*finding
	running bool // repairLoop
}

func (l *findings) init() { l.turn, l.notify = make(chan struct{}, 1), make(chan struct{}, 1) }

// covering returns the finding that has an offset, or nil.
func (l *findings) covering(stream ids.StreamID, o ids.Offset) *finding {
	return l.find(func(f *finding) bool { return f.Object == stream && f.From <= o && o < f.To })
}

func (l *findings) find(match func(*finding) bool) *finding {
	l.mu.Lock()
	defer l.mu.Unlock()
	if i := slices.IndexFunc(l.open, match); i >= 0 {
		return l.open[i]
	}
	return nil
}

// reported returns the location for operators, to whom a segment log is a part of its stream.
func (f *finding) reported() damage.Location {
	at := f.Location
	at.Object = logformat.OwnerOf(at.Object)
	return at
}

func (f *finding) outcome() (damage.State, error) {
	f.hd.findings.mu.Lock()
	defer f.hd.findings.mu.Unlock()
	return f.state, f.obstacle
}

// findingError is the error of a read that has reached a finding.
type findingError struct {
	error
	*finding
	repairer *Repairer
}

func (e *findingError) Unwrap() error { return e.error }

// Current returns the error that a read would get now, or nil if the damage is resolved.
func (e *findingError) Current() error {
	if state, _ := e.outcome(); state.Open() {
		return e.repairer.errorOf(e.finding)
	}
	return nil
}

// describe returns a clause that names the damage.
func (rp *Repairer) describe(f *finding) string {
	node := rp.cluster.memberName(rp.node)
	if f.Kind == damage.Replica {
		return fmt.Sprintf("the log of partition %d is damaged on node %s", f.Partition, node)
	}
	l, _ := f.hd.Log(f.Object)
	name := l.Catalog.Streams[logformat.OwnerOf(f.Object)].GetStream().GetName()
	return fmt.Sprintf("%q, partition %d: offsets %d to %d are damaged on node %s", name, f.Partition, f.From, f.To-1, node)
}

func (rp *Repairer) errorOf(f *finding) error {
	state, obstacle := f.outcome()
	kind, advice := fault.Unavailable, "a repair is in progress; retry"
	switch {
	case state == damage.Irreparable && f.Kind == damage.Replica:
		kind, advice = fault.Corrupted, "no other replica exists; "+adviseOffline
	case state == damage.Irreparable:
		kind, advice = fault.Corrupted, "no good copy exists; restore a backup, or give up the damaged records with millrace cluster salvage"
	case obstacle != nil:
		advice = "the repair is waiting: " + obstacle.Error()
	}
	return &findingError{fault.New(kind, "%s (%v), and %s", rp.describe(f), f.cause, advice).WithReason(ReasonDamaged), f, rp}
}

const adviseOffline = "stop the node and run millrace cluster salvage --data DIR"

// awaitRepair waits briefly if err reports damage, and returns nil if the read can be repeated. It returns other errors unchanged.
func awaitRepair(ctx context.Context, err error) error {
	e, ok := errors.AsType[*findingError](err)
	if !ok {
		return err
	}
	select {
	case <-e.decided:
	case <-time.After(e.found + repairWait - e.repairer.clock.uptime()):
	case <-ctx.Done():
	}
	return e.Current()
}
