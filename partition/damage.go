package partition

import (
	"cmp"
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

// found records damage and schedules its repair. It returns the finding that has at.From, which may be an earlier one. It does not block.
func (h *Host) found(hd *hosted, at damage.Location, cause error) *finding {
	at.Partition = hd.ID()
	l := &hd.findings
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, f := range l.open {
		switch {
		case f.Kind != at.Kind || f.Object != at.Object:
		case at.Kind != damage.Records && f.To == at.To, at.Kind == damage.Records && f.From <= at.From && at.From < f.To:
			return f
		case at.Kind == damage.Records && f.From > at.From:
			at.To = min(at.To, f.From)
		}
	}
	f := &finding{Location: at, hd: hd, cause: cause, found: h.now(), decided: make(chan struct{}), state: damage.Repairing}
	if len(l.open) >= maxFindings && at.Kind != damage.Replica {
		return f
	}
	l.open = append(l.open, f)
	h.cfg.Damage.Found(f.reported(), cause)
	if poke(l.notify); !l.running && h.begin() {
		l.running = true
		go func() {
			defer h.serving.Done()
			h.repairLoop(h.stopCtx, l)
		}()
	}
	return f
}

// reported returns the location for operators, to whom a segment log is a part of its stream.
func (f *finding) reported() damage.Location {
	at := f.Location
	at.Object = logformat.OwnerOf(at.Object)
	return at
}

// repairLoop repeats the attempts to repair a replica until it has no finding. That includes irreparable ones, because an operator may
// restore a file or remove the records.
func (h *Host) repairLoop(ctx context.Context, l *findings) {
	for ctx.Err() == nil {
		l.mu.Lock()
		if l.running = len(l.open) > 0; !l.running {
			l.mu.Unlock()
			return
		}
		f := slices.MinFunc(l.open, func(a, b *finding) int { return cmp.Compare(a.due, b.due) })
		wait := f.due - h.now()
		l.mu.Unlock()
		if wait <= 0 {
			_, _ = h.attempt(ctx, f, repairOnly) // the finding keeps the error for its readers
			continue
		}
		select {
		case <-time.After(wait):
		case <-l.notify:
		case <-ctx.Done():
		}
	}
}

// conclude records the outcome of an attempt that began at a time.
func (h *Host) conclude(f *finding, state damage.State, obstacle error, began time.Duration) {
	l := &f.hd.findings
	l.mu.Lock()
	h.cfg.Damage.Update(f.reported(), state)
	f.state, f.obstacle, f.pause = state, obstacle, min(max(2*f.pause, repairPauseMin), repairPauseMax)
	if f.due = h.now() + f.pause; state == damage.Irreparable { // such attempts take at most a tenth of the time
		f.due += 10 * time.Duration(len(l.open)) * (h.now() - began)
	}
	select {
	case <-f.decided:
	default:
		if state != damage.Repairing {
			close(f.decided)
		}
	}
	l.open = slices.DeleteFunc(l.open, func(o *finding) bool { return !o.state.Open() })
	l.mu.Unlock()
	if !state.Open() {
		f.hd.Update(func(r *replica.Replica) {
			for _, p := range r.Peers().All() {
				r.Peers().ContinueCopy(p)
			}
		})
	}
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
}

func (e *findingError) Unwrap() error { return e.error }

// Current returns the error that a read would get now, or nil if the damage is resolved.
func (e *findingError) Current() error {
	if state, _ := e.outcome(); state.Open() {
		return e.hd.host.errorOf(e.finding)
	}
	return nil
}

// describe returns a clause that names the damage.
func (h *Host) describe(f *finding) string {
	node := h.memberName(h.cfg.Node)
	if f.Kind == damage.Replica {
		return fmt.Sprintf("the log of partition %d is damaged on node %s", f.Partition, node)
	}
	l, _ := f.hd.Log(f.Object)
	name := l.Catalog.Streams[logformat.OwnerOf(f.Object)].GetStream().GetName()
	return fmt.Sprintf("%q, partition %d: offsets %d to %d are damaged on node %s", name, f.Partition, f.From, f.To-1, node)
}

func (h *Host) errorOf(f *finding) error {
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
	return &findingError{fault.New(kind, "%s (%v), and %s", h.describe(f), f.cause, advice).WithReason(ReasonDamaged), f}
}

const adviseOffline = "stop the node and run millrace cluster salvage --data DIR"

// damaged examines what a reader of a replica has reported as corrupt, and starts its repair. It returns the error for the reader: one with
// ReasonDamaged if the damage is confirmed. It returns other errors unchanged. The caller must hold no lock.
func (h *Host) damaged(hd *hosted, err error) error {
	if hd == nil || fault.KindOf(err) != fault.Corrupted || IsRangeError(err) {
		return err
	}
	var f *finding
	var failure error
	at, located := errors.AsType[*logformat.Damage](err)
	if located && at.File {
		f, _, _, failure = h.verifyFile(hd, at.Stream, at.Offset)
	} else if located {
		if f = hd.findings.covering(at.Stream, at.Offset); f == nil {
			f, _, failure = h.verifyBatches(hd, &logformat.Locator{Partition: hd.ID(), Stream: at.Stream, Next: at.Offset}, at.Offset+1, new(ids.Offset))
		}
	}
	if f == nil && (!located || failure != nil || errors.Is(err, logformat.ErrMissing)) {
		f, failure = h.verifyMetadata(h.stopCtx, hd, unpaced)
	}
	switch {
	case f != nil:
		return h.errorOf(f)
	case located && failure == nil:
		return fault.Wrap(fault.Unavailable, errResealed, "partition %d, offset %d: %v", hd.ID(), at.Offset, err)
	}
	return err
}

// awaitRepair waits briefly if err reports damage, and returns nil if the read can be repeated. It returns other errors unchanged.
func (h *Host) awaitRepair(ctx context.Context, err error) error {
	e, ok := errors.AsType[*findingError](err)
	if !ok {
		return err
	}
	select {
	case <-e.decided:
	case <-time.After(e.found + repairWait - h.now()):
	case <-ctx.Done():
	}
	return e.Current()
}
