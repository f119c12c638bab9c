package tiering

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/storage/objstore"
)

const (
	maxDamage     = 256 // entries of a damageList; reads fail all the same when it is full
	recheckDamage = 10 * time.Second
	wholeSegment  = -1 // as the index of a damaged block
)

// damage is a range of offsets whose copy in the archive is missing, corrupt or in cold storage.
type damage struct {
	block      blockID // without a name if no segment holds the offsets
	p          ids.PartitionID
	stream     ids.StreamID
	first, end ids.Offset
	err        error
}

// damageOf describes the damage to the i-th block of a segment, or to the wholeSegment.
func damageOf(g *logformat.Segment, i int, store SegmentStore, err error) damage {
	d := damage{blockID{segment: g.Name, index: wholeSegment}, g.Newest().Partition, g.Newest().Stream, g.Base, g.End, fault.Wrap(fault.Corrupted, err, "%s", store.URL(g.Name))}
	if isCold(err) {
		d.err = err
	} else if i != wholeSegment && !errors.Is(err, objstore.ErrMissing) {
		d.block.index, d.first, d.end = i, max(g.Base, ids.Offset(g.Blocks[i].Base)), g.Last[i].End()
	}
	return d
}

func isCold(err error) bool { return errors.Is(err, objstore.ErrCold) }

type damageKey struct {
	p      ids.PartitionID
	stream ids.StreamID
	first  ids.Offset
}

func (d *damage) key() damageKey { return damageKey{d.p, d.stream, d.first} }

// damageList is the damage that this process has found, and that has neither been repaired nor expired.
type damageList struct {
	mu      sync.Mutex
	entries map[damageKey]damage
}

// report records damage, and returns the error for readers.
func (l *damageList) report(d damage) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.entries == nil {
		l.entries = map[damageKey]damage{}
	}
	if len(l.entries) < maxDamage {
		l.entries[d.key()] = d
	}
	if isCold(d.err) {
		return archiveUnavailable(d.err)
	}
	return fault.Wrap(fault.Corrupted, d.err, "partition %d: offsets %d to %d are damaged in the archive; see SHOW PROBLEMS", d.p, d.first, d.end-1).
		WithReason(ReasonArchiveDamaged)
}

// clear forgets the damage to a block, or to all blocks of a wholeSegment.
func (l *damageList) clear(id blockID) {
	l.forget(func(d damage) bool { return d.block == id || id.index == wholeSegment && d.block.segment == id.segment })
}

func (l *damageList) forget(match func(damage) bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	maps.DeleteFunc(l.entries, func(_ damageKey, d damage) bool { return match(d) })
}

func (l *damageList) all() []damage {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.SortedFunc(maps.Values(l.entries), func(a, b damage) int {
		return cmp.Or(cmp.Compare(a.stream, b.stream), cmp.Compare(a.p, b.p), cmp.Compare(a.first, b.first))
	})
}

func (l *damageList) has(segment string) bool {
	return slices.ContainsFunc(l.all(), func(d damage) bool { return d.block.segment == segment })
}

// watchDamage notices when damaged segments have expired, or an operator has restored them.
func (t *Tier) watchDamage(ctx context.Context) {
	ticker := time.NewTicker(min(recheckDamage, 10*t.cfg.Interval))
	defer ticker.Stop()
	for turn := 0; ; turn++ {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		for i, d := range t.damage.all() {
			l, err := t.logOf(d.p, d.stream)
			switch {
			case err != nil || d.end <= l.Start || d.first >= l.Committed:
				t.damage.forget(func(o damage) bool { return o.key() == d.key() })
			case d.block.segment != "" && i%recheckShare == turn%recheckShare || i < recheckShare:
				t.recheck(ctx, d)
			}
		}
	}
}

// recheckShare limits the traffic of watchDamage: it reads this many entries each time, and one in this many of the others.
const recheckShare = 8

// recheck reads what was damaged again. fetchBlock and verifySegment record the result.
func (t *Tier) recheck(ctx context.Context, d damage) {
	g, err := t.SegmentAt(d.p, d.stream, d.end-1)
	if err != nil || g == nil || g.Name == "" {
		return
	}
	if g.Name != d.block.segment { // an erasure has replaced it
		t.damage.clear(blockID{segment: d.block.segment, index: wholeSegment})
		return
	}
	if d.block.index == wholeSegment {
		err = t.verifySegment(ctx, g)
	} else {
		_, err = t.fetchBlock(ctx, g, d.block)
	}
	if err == nil {
		t.log.Info("a damaged segment is intact again", "segment", t.cfg.Store.URL(g.Name))
	}
}

// verifySegment reads a whole segment, and records whether it is damaged. Damage is returned with ReasonArchiveDamaged.
func (t *Tier) verifySegment(ctx context.Context, g *logformat.Segment) error {
	ctx, cancel := context.WithTimeout(ctx, transferTimeout)
	defer cancel()
	err := t.copySegment(ctx, SegmentFile{g.Name, int64(g.Size), g.Sha256}, io.Discard)
	switch {
	case err == nil:
		t.damage.clear(blockID{segment: g.Name, index: wholeSegment})
	case isDamage(err), isCold(err):
		return t.damage.report(damageOf(g, wholeSegment, t.cfg.Store, err))
	}
	return err
}

// copySegment writes a segment to w, and then returns Corrupted if its size or hash was wrong.
func (t *Tier) copySegment(ctx context.Context, f SegmentFile, w io.Writer) error {
	r, err := t.cfg.Store.Open(ctx, f.Name)
	if err != nil {
		return err
	}
	defer r.Close()
	sum := sha256.New()
	n, err := io.CopyBuffer(io.MultiWriter(sum, w), io.LimitReader(r, f.Size+1), make([]byte, logformat.BlockBytes))
	if err != nil {
		return fault.Wrap(fault.Unavailable, err, "%s", t.cfg.Store.URL(f.Name))
	}
	if n != f.Size || !bytes.Equal(sum.Sum(nil), f.SHA256) {
		return fault.New(fault.Corrupted, "the file has the wrong size or checksum")
	}
	return nil
}

// repairSegment uploads a damaged segment again. Its batches must still be local.
func (t *Tier) repairSegment(ctx context.Context, l *replicaLog, g *logformat.Segment) error {
	w := logformat.NewSegmentWriter(int(g.Size) + logformat.BlockBytes)
	snapshot := t.store.Snapshot()
	defer snapshot.Close()
	err := t.storedBatches(snapshot, l, ids.Offset(g.Blocks[0].Base), g.End, func(head *logformat.Header, payload []byte) (_ bool, err error) {
		if head.Form == logformat.Sealed && g.Blocks[g.BlockOf(head.Base)].FileSize == 0 { // it was sealed after the upload
			if payload, err = t.host.Unseal(snapshot, head, payload); err != nil {
				return false, l.hd.ReportDamage(err)
			}
		}
		return true, addBatch(snapshot, l, w, head, payload)
	})
	if err != nil {
		return err
	}
	d, err := w.Finish()
	if err != nil {
		return err
	}
	// The segment log and backups name the segment with its hash, so only the same bytes can replace it.
	if !bytes.Equal(d.Sha256, g.Sha256) {
		return fault.New(fault.Corrupted, "%s is damaged and cannot be recreated exactly, so its records stay on the local disks", t.cfg.Store.URL(g.Name))
	}
	t.log.Warn("a segment is missing or corrupt in the archive; uploading it again", "segment", t.cfg.Store.URL(g.Name))
	if err := t.putSegment(ctx, g.Name, w.Object); err != nil {
		return err
	}
	return t.verifySegment(ctx, g)
}
