package partition

import (
	"cmp"
	"context"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage"
)

// rewriteSegments points this replica's segment log at copies without the erased records, and removes the stale summaries from its entries.
func (p *erasePass) rewriteSegments(ctx context.Context) error {
	err := p.eachSegment(func(g *logformat.Segment) error {
		for i, b := range g.Blocks {
			if from, to := ids.Offset(b.Base), g.Last[i].End(); p.touched.Intersects(from, to) {
				p.stale.Add(from, to)
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	stale := p.staleSummaries()
	return p.eachSegment(func(g *logformat.Segment) (err error) {
		d, summaries := g.Segment, len(g.Summaries)
		if last := p.lastMaskOf(g); last.Index > g.ErasedIndex && g.Name != "" {
			if p.log.Catalog.Archive.GetReadOnly() {
				return fault.New(fault.Conflict, "the archive is read-only")
			}
			if d, err = p.eraser.tier.Erase(ctx, p.log.Catalog.Cluster, g, p.masks, last, p.touched); err != nil {
				return err
			}
		}
		d.Summaries = slices.DeleteFunc(d.Summaries, func(s *internalv1.SegmentSummary) bool {
			return stale.next(s.Stream, uint64(s.Level), ids.Offset(s.End))
		})
		if d == g.Segment && len(d.Summaries) == summaries {
			return nil
		}
		return p.replaceEntry(ctx, g, d)
	})
}

// eachSegment visits the entries of the segment log. It holds no iterator during a visit, which may take minutes.
func (p *erasePass) eachSegment(visit func(*logformat.Segment) error) error {
	for next := ids.Offset(0); ; {
		var g *logformat.Segment
		err := p.eraser.tier.SegmentsFrom(p.log.Partition, p.log.Stream, next, func(found *logformat.Segment) bool { g = found; return false })
		if err != nil || g == nil {
			return err
		}
		if err := visit(g); err != nil {
			return err
		}
		next = g.End
	}
}

// lastMaskOf returns the latest mask that touches a segment's batches or column files, or the zero value.
func (p *erasePass) lastMaskOf(g *logformat.Segment) logformat.Mask {
	from, to := g.Reach()
	for i, touched := range slices.Backward(p.touchedBy) {
		if touched.Intersects(from, to) {
			return p.masks[i]
		}
	}
	return logformat.Mask{}
}

func (p *erasePass) replaceEntry(ctx context.Context, g *logformat.Segment, d *internalv1.Segment) error {
	stored, err := p.eraser.store.Load(nil, storage.LogKey(p.log.Partition, logformat.SegmentLogOf(p.log.Stream), g.Base))
	if err != nil {
		return err
	}
	var head logformat.Header
	payload, err := proto.Marshal(d)
	if err := cmp.Or(err, head.Decode(stored)); err != nil {
		return err
	}
	payload = head.Rewrite(payload)
	return p.write(ctx, nil, nil, []replica.StoredBatch{{Base: g.Base, End: g.End, Value: append(head.Bytes(len(payload)), payload...)}})
}
