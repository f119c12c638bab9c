package partition

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/millrace/millrace/internal/damage"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
)

// Scrub verifies the metadata, batches and column files of this node's replica of a partition, if it has one, and tries once to repair each
// finding. It reports damage to Config.Damage. Errors: those of pace, and those of the store other than damage.
func (rp *Repairer) Scrub(ctx context.Context, p ids.PartitionID, pace damage.Pace) error {
	hd := rp.replicas.slot(p)
	if hd == nil {
		return nil
	}
	return rp.scrub(ctx, hd, pace, func(f *finding) {
		_, _ = rp.attempt(ctx, f, repairOnly) // the finding stays open, and repairLoop tries again
	})
}

// scrub verifies a replica, and calls handle once for each finding, including those that were known before.
func (rp *Repairer) scrub(ctx context.Context, hd *hosted, pace damage.Pace, handle func(*finding)) error {
	handled := map[*finding]bool{} // at most about maxFindings
	step := func(f *finding, read int, err error) error {
		if f != nil && !handled[f] {
			handle(f)
			handled[f] = true
			maps.DeleteFunc(handled, func(f *finding, _ bool) bool { return hd.findings.find(func(o *finding) bool { return o == f }) == nil })
		}
		return cmp.Or(err, ctx.Err(), pace(ctx, read))
	}
	whole, err := rp.verifyMetadata(ctx, hd, pace)
	if err := step(whole, 0, err); err != nil {
		return err
	}
	var streams []ids.StreamID // a stream over another one's log has only column files
	hd.View(func(r *replica.Replica) {
		streams = slices.AppendSeq(slices.Collect(r.Streams()), maps.Keys(r.Catalog().Streams))
	})
	slices.Sort(streams)
	for _, s := range slices.Compact(streams) {
		// Damaged metadata may prevent the verification of a log, and has been reported.
		if err := rp.scrubStream(hd, s, step); err != nil && (whole == nil || fault.KindOf(err) != fault.Corrupted) {
			return err
		}
	}
	hd.findings.mu.Lock()
	known := slices.Clone(hd.findings.open)
	hd.findings.mu.Unlock()
	for _, f := range known {
		if err := step(f, 0, nil); err != nil {
			return err
		}
	}
	return nil
}

// scrubStream verifies the column files and batches that a stream has at the time of the call.
func (rp *Repairer) scrubStream(hd *hosted, s ids.StreamID, step func(f *finding, read int, err error) error) error {
	l := hd.logOf(s)
	for after := l.Local; after < l.Next; {
		f, end, read, err := rp.verifyFile(hd, s, after)
		if err := step(f, read, err); err != nil {
			return err
		}
		after = cmp.Or(end, l.Next)
	}
	var fileEnd ids.Offset
	for at := (logformat.Locator{Partition: hd.ID(), Stream: s}); s == l.Stream && at.Next < l.Next; {
		if err := step(rp.verifyBatches(hd, &at, l.Next, &fileEnd)); err != nil {
			return err
		}
	}
	return nil
}

// Salvage verifies all replicas of this node, repairs what it can, and replaces the batches without any good copy by blank ones. It returns the
// records that it has given up, or would give up in a dry run. The other replicas adopt the blank batches by themselves.
//
// It gives up nothing that an unreachable replica or archive may have. It then continues, and returns the first such error with the losses.
func (rp *Repairer) Salvage(ctx context.Context, dryRun bool) (losses []damage.Loss, first error) {
	mode := giveUp
	if dryRun {
		mode = listLosses
	}
	rp.replicas.all(func(hd *hosted) {
		err := rp.scrub(ctx, hd, unpaced, func(f *finding) {
			lost, err := rp.attempt(ctx, f, mode)
			if losses = append(losses, lost...); err != nil && first == nil {
				first = fault.Wrap(fault.Conflict, err, "%s, and cannot be salvaged now", rp.describe(f))
			}
		})
		first = cmp.Or(first, err)
	})
	return mergeLosses(losses), first
}

// mergeLosses sorts losses, and joins those that overlap or adjoin.
func mergeLosses(losses []damage.Loss) (out []damage.Loss) {
	slices.SortFunc(losses, func(a, b damage.Loss) int {
		return cmp.Or(cmp.Compare(a.Object, b.Object), cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.From, b.From))
	})
	for _, l := range losses {
		if n := len(out) - 1; n >= 0 && out[n].Object == l.Object && out[n].Partition == l.Partition && out[n].To >= l.From && out[n].Detail == l.Detail {
			out[n].To = max(out[n].To, l.To)
		} else {
			out = append(out, l)
		}
	}
	return out
}
