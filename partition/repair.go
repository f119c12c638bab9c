package partition

import (
	"cmp"
	"context"
	"errors"

	"github.com/millrace/millrace/internal/damage"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
)

// repairMode is what an attempt does with batches of which no good copy exists.
type repairMode uint8

const (
	repairOnly repairMode = iota
	listLosses
	giveUp
)

const (
	// One write of a repair, and one request to another replica, has at most repairBatches, and ends with the batch that reaches repairBytes.
	repairBatches, repairBytes = 1024, 1 << 20
	// maxRepairs bounds how many such writes a node prepares at once, and how many such requests it serves.
	maxRepairs = 4
	// repairRounds bounds how often one attempt starts over because the log has changed.
	repairRounds = 8
)

// attempt tries to repair a finding, and records the outcome. It returns an error if the outcome is inconclusive.
func (rp *Repairer) attempt(ctx context.Context, f *finding, mode repairMode) (losses []damage.Loss, err error) {
	select {
	case f.hd.findings.turn <- struct{}{}:
		defer func() { <-f.hd.findings.turn }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	began := rp.clock.uptime()
	state, _ := f.outcome()
	switch {
	case !state.Open():
		return nil, nil
	case f.Kind == damage.Replica:
		state, err = rp.repairReplica(ctx, f.hd)
	default:
		r := &repair{repairer: rp, finding: f, mode: mode}
		for range repairRounds {
			if state, err = r.run(ctx); !errors.Is(err, replica.ErrLogChanged) {
				break
			}
		}
		losses = r.losses
	}
	rp.conclude(f, state, err, began)
	return losses, err
}

// repair is one attempt to repair batches or a column file. It has no stored progress, and each of its writes leaves a valid log.
type repair struct {
	repairer *Repairer
	*finding
	mode repairMode

	losses    []damage.Loss
	blanks    bool                // some batches have become blank
	staleEnds map[ids.Offset]bool // of the column files that have the rows of those batches
	remaining int                 // batches that are still damaged
	doubt     error               // why some of those may have a good copy
}

func (r *repair) run(ctx context.Context) (_ damage.State, err error) {
	if l := r.hd.logOf(r.Object); !l.Exists || r.To <= l.Local {
		return damage.Removed, nil
	}
	if r.remaining, r.doubt = 0, nil; r.Kind != damage.ColumnFile {
		err = r.restore(ctx, r.From, r.To, false)
	} else if !r.fetchTwin(ctx) {
		err = r.dropFile(ctx, r.To)
	}
	for end := range r.staleEnds {
		err = cmp.Or(err, r.dropFile(ctx, end))
	}
	switch err = cmp.Or(err, r.doubt); {
	case err != nil:
		return damage.Repairing, err
	case r.remaining > 0 && logformat.IsSegmentLog(r.Object) && r.mode != repairOnly:
		return damage.Irreparable, fault.New(fault.Unsupported, "the description of an archived segment is lost; truncate or drop the stream, or restore a backup")
	case r.remaining > 0:
		return damage.Irreparable, nil
	case r.blanks:
		return damage.Removed, nil
	}
	return damage.Repaired, nil
}

// settledLog returns the state of the log, once the store shows its version.
func (r *repair) settledLog(ctx context.Context) (replica.LogState, error) {
	r.hd.awaitWrites(ctx)
	l, err := r.hd.logOf(r.Object), ctx.Err()
	r.hd.View(func(rep *replica.Replica) {
		switch {
		case rep.Role() == replica.RoleNone || rep.Role() == replica.RoleFailed:
			err = fault.New(fault.Unavailable, "the replica is not running; see SHOW PROBLEMS")
		case !rep.Rewriter().Shows(l.Version):
			err = replica.ErrLogChanged
		}
	})
	return l, err
}

// write submits a change to the replica, and waits until the store shows it.
func (r *repair) write(ctx context.Context, change func(*replica.Replica) bool) error {
	if err := r.repairer.writes.err(); err != nil {
		return err
	}
	accepted := false
	if r.hd.Update(func(rep *replica.Replica) { accepted = change(rep) }); !accepted {
		return replica.ErrLogChanged
	}
	_, err := r.settledLog(ctx)
	return err
}

// dropFile unseals the batches of the column file that ends at an offset, and deletes the file if none remains. The sealer builds a new one.
func (r *repair) dropFile(ctx context.Context, end ids.Offset) error {
	from, err := logformat.LastColumnFile(r.repairer.store, r.Partition, r.Object, end-1)
	if err == nil {
		err = r.restore(ctx, from, end, true)
	}
	if err != nil || r.remaining > 0 {
		return err
	}
	// The sealer may have been at work, so the check is repeated for the version that the deletion names.
	l, err := r.settledLog(ctx)
	if err != nil {
		return err
	}
	if from, err = logformat.LastColumnFile(r.repairer.store, r.Partition, r.Object, end-1); err != nil {
		return err
	}
	previous := from
	if sealed, err := r.collect(&l, &from, end, true); err != nil || len(sealed) > 0 {
		return cmp.Or[error](err, replica.ErrLogChanged)
	}
	delete(r.staleEnds, end)
	defer r.repairer.links.noteUnsealed(r.Partition, r.Object, max(previous, end-min(end, maxFileOffsets)), end)
	return r.write(ctx, func(rep *replica.Replica) bool {
		return rep.Rewriter().DeleteColumnFile(r.Object, l.Stream, l.Version, end)
	})
}

// restore replaces the damaged batches in a range, and with unseal also the sealed ones.
func (r *repair) restore(ctx context.Context, from, to ids.Offset, unseal bool) error {
	for from < to {
		l, err := r.settledLog(ctx)
		if err != nil {
			return err
		}
		heads, err := r.collect(&l, &from, to, unseal)
		if err != nil || len(heads) == 0 {
			return err
		}
		if err := r.replace(ctx, &l, heads); err != nil {
			return err
		}
	}
	return nil
}

// collect returns the next batches to be replaced, and advances from.
func (r *repair) collect(l *replica.LogState, from *ids.Offset, to ids.Offset, unseal bool) (heads []logformat.Header, err error) {
	if l.Stream != r.Object { // the files of a stream over another one's log replace no batches
		return nil, nil
	}
	snapshot := r.repairer.store.Snapshot()
	defer snapshot.Close()
	at, size := logformat.Locator{Partition: r.Partition, Stream: r.Object, Next: max(*from, l.Local)}, 0
	err = at.Inspect(snapshot, min(to, l.Next), func(head *logformat.Header, _ []byte, cause error) (bool, error) {
		if (cause != nil || unseal && head.Form == logformat.Sealed) && r.hd.stores(head) {
			heads, size = append(heads, *head), size+int(head.PayloadLen)
		}
		return len(heads) < repairBatches && size < repairBytes, nil
	})
	*from = at.Next
	return heads, err
}

// replace writes the good copies of some batches, and accounts for the others.
func (r *repair) replace(ctx context.Context, l *replica.LogState, heads []logformat.Header) (err error) {
	if err := r.repairer.repairing.Acquire(ctx, 1); err != nil {
		return err
	}
	defer r.repairer.repairing.Release(1)
	erasable := r.repairer.eraser.erasable.Load()
	copies, doubt := r.repairer.findCopies(ctx, r.hd, l, heads)
	var batches []replica.Replacement
	var losses []damage.Loss
	for i, c := range copies {
		if c.Payload == nil && doubt == nil && r.mode != repairOnly && !logformat.IsSegmentLog(l.Stream) {
			if losses = append(losses, lossOf(l, &heads[i])); r.mode == giveUp {
				c = replica.Replacement{Header: heads[i], Blank: true}
				c.Payload, err = c.Header.Blank()
			}
		}
		if c.Blank && err == nil {
			err = r.noteBlank(&c.Header)
		}
		switch {
		case err != nil:
			return err
		case c.Payload == nil:
			r.remaining, r.doubt = r.remaining+1, cmp.Or(r.doubt, doubt)
		default:
			batches = append(batches, c)
		}
	}
	if len(batches) == 0 {
		r.losses = mergeLosses(append(r.losses, losses...))
		return nil
	}
	if err := r.repairer.store.Room(); err != nil {
		return err
	}
	return r.write(ctx, func(rep *replica.Replica) bool {
		accepted := erasable == r.repairer.eraser.erasable.Load() && rep.Rewriter().Repair(l.Stream, l.Version, batches)
		if accepted {
			rep.Rewriter().ForgetErased(l.Stream, erasable)
			r.losses = mergeLosses(append(r.losses, losses...))
		}
		return accepted
	})
}

// noteBlank finds the column file that has the rows of a lost batch. Queries would otherwise return rows that other readers do not.
func (r *repair) noteBlank(head *logformat.Header) error {
	visible := head.Base
	if head.Flags.Has(logformat.FlagTransactional) {
		err := r.repairer.reader.endedFrom(r.Partition, r.Object, head.End(), func(marker ids.Offset, t *logformat.EndedTransaction) bool {
			if t.Producer == head.Producer {
				visible = marker
			}
			return t.Producer != head.Producer
		})
		if err != nil {
			return err
		}
	}
	if !r.blanks {
		r.blanks, r.staleEnds = true, map[ids.Offset]bool{}
	}
	end, err := logformat.NextColumnFile(r.repairer.store, r.Partition, r.Object, visible, nil)
	if end != 0 {
		r.staleEnds[end] = true
	}
	return err
}

func lossOf(l *replica.LogState, head *logformat.Header) damage.Loss {
	detail := "readers skip these records, but views that have already read them keep their effect"
	if len(l.Catalog.Streams[l.Stream].GetStream().GetPrimaryKey()) > 0 {
		detail = "the rows that these records wrote or deleted may return to an older version or disappear when the table is next compacted or rebuilt"
	}
	if head.Flags.Has(logformat.FlagTransactional) {
		detail += "; the rest of their transaction stays"
	}
	at := damage.Location{Kind: damage.Records, Object: l.Stream, Partition: l.Partition, From: max(head.Base, l.Start), To: head.End()}
	return damage.Loss{Location: at, Detail: detail}
}
