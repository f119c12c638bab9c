package tiering

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"math"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/offsets"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/sealing"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage/objstore"
)

// Erase returns the entry of a copy of a segment that lacks the records of some masks. It drops the column files that overlap touched, and stores
// their batches unsealed. last is the latest mask that affects the segment.
//
// The copy's name depends only on the segment and on last, and the first replica to create it wins. The replicas thus agree without messages.
func (t *Tier) Erase(ctx context.Context, cluster string, g *logformat.Segment, masks logformat.Masks, last logformat.Mask, touched offsets.Set) (*internalv1.Segment, error) {
	parsed, ok := logformat.ParseSegmentName(g.Name)
	if !ok || t.cfg.Store == nil {
		return nil, archiveUnavailable(errNoArchive)
	}
	parsed.Cluster, parsed.Nonce = cluster, logformat.ErasedNonce(last)
	name := parsed.String()
	object, err := t.download(ctx, name)
	if errors.Is(err, objstore.ErrMissing) {
		if err = t.createErased(ctx, name, g, masks, touched); err == nil || errors.Is(err, objstore.ErrExists) {
			object, err = t.download(ctx, name)
		}
	}
	if err != nil {
		return nil, err
	}
	d, err := checkCopy(g, object)
	if err != nil {
		return nil, fault.Wrap(fault.Corrupted, err, "%s is damaged; delete it", t.cfg.Store.URL(name)).WithReason(ReasonArchiveDamaged)
	}
	d.Name, d.ErasedIndex, d.Transactions, d.Stable, d.Summaries = name, last.Index, g.Transactions, g.Stable, g.Summaries
	from, to := g.Reach()
	d.ReachFrom, d.ReachTo = uint64(from), uint64(to)
	return d, nil
}

func (t *Tier) download(ctx context.Context, name string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, transferTimeout)
	defer cancel()
	r, err := t.cfg.Store.Open(ctx, name)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	return io.ReadAll(r)
}

// checkCopy verifies that an object has all batches of a segment, because the original is about to be deleted.
func checkCopy(g *logformat.Segment, object []byte) (*internalv1.Segment, error) {
	d, err := logformat.DescribeObject(object)
	if err != nil {
		return nil, err
	}
	next, incomplete := ids.Offset(g.Blocks[0].Base), errors.New("it lacks batches")
	for _, b := range d.Blocks {
		stored := object[min(b.Position, d.Size):]
		if ids.Offset(b.Base) != next || int(b.Size)+int(b.FileSize) > len(stored) {
			return nil, incomplete
		}
		block, err := logformat.DecodeBlock(b, stored[:b.Size])
		if err == nil && b.FileSize > 0 {
			_, err = sealing.Check(stored[b.Size:][:b.FileSize])
		}
		if err != nil {
			return nil, err
		}
		head, _ := block.Batch(block.Len() - 1)
		next = head.End()
	}
	if next != g.End {
		return nil, incomplete
	}
	return d, nil
}

func (t *Tier) createErased(ctx context.Context, name string, g *logformat.Segment, masks logformat.Masks, touched offsets.Set) error {
	object, err := t.download(ctx, g.Name)
	if sum := sha256.Sum256(object); err == nil && !bytes.Equal(sum[:], g.Sha256) {
		err = fault.New(fault.Corrupted, "the file has the wrong size or checksum")
	}
	w := logformat.NewSegmentWriter(len(object))
	for i := 0; i < len(g.Blocks) && err == nil; i++ {
		err = cmp.Or(ctx.Err(), copyBlock(w, g.Blocks[i], object[g.Blocks[i].Position:], masks, touched))
	}
	if err == nil {
		_, err = w.Finish()
	}
	if isDamage(err) || isCold(err) {
		return t.damage.report(damageOf(g, wholeSegment, t.cfg.Store, err))
	} else if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, transferTimeout)
	defer cancel()
	return t.cfg.Store.Create(ctx, name, w.Object)
}

// copyBlock adds the batches of a block to w, without the erased records. stored begins with the block.
func copyBlock(w *logformat.SegmentWriter, d *internalv1.SegmentBlock, stored []byte, masks logformat.Masks, touched offsets.Set) error {
	block, err := logformat.DecodeBlock(d, stored[:d.Size])
	if err != nil {
		return err
	}
	file := stored[d.Size:][:d.FileSize]
	kept := logformat.SegmentFile{Content: file, From: ids.Offset(d.FileFrom), End: ids.Offset(d.FileEnd), RebuiltBytes: int(d.RebuiltSize)}
	if touched.Intersects(kept.From, kept.End) {
		kept = logformat.SegmentFile{}
	}
	if err := w.BeginFile(kept); err != nil {
		return err
	}
	var rebuilt *sealing.Rebuilt
	for i := range block.Len() {
		head, payload := block.Batch(i)
		if head.Form == logformat.Sealed && kept.End == 0 {
			if payload, rebuilt, err = unseal(&head, payload, file, rebuilt); err != nil {
				return err
			}
		}
		if payload, err = masks.Erase(&head, payload); err == nil {
			err = w.Add(&head, payload)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// unseal is Header.Unseal for a batch of a file. It reuses and returns the batches that were last rebuilt.
func unseal(head *logformat.Header, stub, file []byte, rebuilt *sealing.Rebuilt) (payload []byte, _ *sealing.Rebuilt, err error) {
	checksum := logformat.StubChecksum(stub)
	if rebuilt.Payload(head.Base, checksum) == nil {
		rebuilt, err = sealing.Rebuild(bytes.NewReader(file), int64(len(file)), head.Base, math.MaxInt64, logformat.BlockBytes)
	}
	raw := rebuilt.Payload(head.Base, checksum)
	if raw == nil {
		return nil, nil, cmp.Or(err, logformat.MissingColumnFile(head))
	}
	payload, err = head.Unseal(stub, raw)
	return payload, rebuilt, err
}
