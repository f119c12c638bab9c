package tiering

import (
	"context"
	"errors"
	"io"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
)

// SegmentUse classifies an object of partition p. Only an established primary can find one unneeded.
//
// The answer is final, even on a primary that has been deposed without knowing it. An object enters the log only in the term that uploaded it. The log of
// an established primary has every entry of earlier terms that can ever be committed, and objects of later terms count as needed.
func (t *Tier) SegmentUse(p ids.PartitionID, name string) (replica.SegmentUse, error) {
	use, err := t.DecidedUse(p, name)
	if errors.Is(err, errUndecided) {
		err = nil
	}
	return use, err
}

var errUndecided = fault.New(fault.Unavailable, "the segments of a log are changing, or another erasure has yet to rewrite them")

// DecidedUse is SegmentUse, but fails with Unavailable where an object only counts as needed because the log is changing.
func (t *Tier) DecidedUse(p ids.PartitionID, name string) (replica.SegmentUse, error) {
	n, ok := logformat.ParseSegmentName(name)
	if _, uploading := t.uploading.Load(name); !ok || n.Partition != p || uploading {
		return replica.SegmentNeeded, nil
	}
	l, err := t.logOf(p, n.Stream)
	if err != nil || !l.Established {
		return replica.SegmentNeeded, errUndecided
	}
	var entry *logformat.Segment
	if !l.Catalog.Dropped(n.Stream) {
		if entry, err = t.SegmentAt(p, n.Stream, n.End-1); err != nil {
			return replica.SegmentNeeded, err
		}
	}
	if now, err := t.logOf(p, n.Stream); err != nil || !now.Established || now.Term != l.Term {
		return replica.SegmentNeeded, errUndecided // the entry may have been read from a log that was being replaced
	}
	use := l.UseOf(n, entry)
	if use == replica.SegmentNeeded && n.End <= l.Archived && (entry == nil || entry.Name != name) && !l.Term.Less(n.Term) {
		return use, errUndecided
	}
	return use, nil
}

// SegmentFile identifies the content of a segment.
type SegmentFile struct {
	Name   string
	Size   int64
	SHA256 []byte
}

// CopySegment writes a segment of partition p to w. The caller must verify its hash.
func (t *Tier) CopySegment(ctx context.Context, p ids.PartitionID, name string, w io.Writer) error {
	if n, ok := logformat.ParseSegmentName(name); !ok || n.Partition != p || t.cfg.Store == nil {
		return fault.New(fault.Invalid, "%q is not a segment of partition %d", name, p)
	}
	r, err := t.cfg.Store.Open(ctx, name)
	if err == nil {
		defer r.Close()
		_, err = io.CopyBuffer(w, struct{ io.Reader }{r}, make([]byte, logformat.BlockBytes))
	}
	switch {
	case err == nil:
		return nil
	case isDamage(err):
		return fault.Wrap(fault.Corrupted, err, "%s", t.cfg.Store.URL(name)).WithReason(ReasonArchiveDamaged)
	}
	return archiveUnavailable(err)
}
