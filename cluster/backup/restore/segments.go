package restore

import (
	"cmp"
	"context"
	"path"
	"time"

	"github.com/millrace/millrace/cluster/backup"
	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage/objstore"
)

// Archive is the archive of a restored cluster whose predecessor had one.
type Archive struct {
	URL   string         // as the nodes will open it
	Store objstore.Store // nil: the store that has the backup
	// ReadOnly is for a temporary node, which reads the backup's segments in place and leaves no trace in the store.
	ReadOnly bool
}

// adoptArchive makes the backup's segments of this node's partitions those of the restored cluster: it pins them, copies them if the cluster is to use
// another store, and verifies that they exist.
func (r *run) adoptArchive(ctx context.Context, a Archive, mine []*internalv1.BackupPartition) error {
	if a.ReadOnly {
		return nil
	}
	to, cluster := cmp.Or(a.Store, r.from), r.cluster.State.ClusterId
	if err := backup.ClaimSegments(ctx, to, cluster); err != nil {
		return fault.Wrap(fault.KindOf(err), err, "the restored cluster needs a writable archive; name another one with --archive URL")
	}
	for _, p := range mine {
		names := make([]string, len(p.Segments))
		for i, f := range p.Segments {
			names[i] = f.Name
		}
		// The pin comes first, so that a segment that is found afterwards stays.
		if err := backup.WritePin(ctx, to, cluster, p.Partition, names); err != nil {
			return err
		}
		if err := r.provideSegments(ctx, to, p.Segments, a.Store != nil); err != nil {
			return err
		}
	}
	return nil
}

// releaseArchive removes the pins of a restore that has failed. A pin that remains only keeps files, so errors are ignored.
func (r *run) releaseArchive(ctx context.Context, a Archive, mine []*internalv1.BackupPartition) {
	if a.ReadOnly {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
	defer cancel()
	for _, p := range mine {
		_ = backup.WritePin(ctx, cmp.Or(a.Store, r.from), r.cluster.State.ClusterId, p.Partition, nil)
	}
}

func (r *run) provideSegments(ctx context.Context, to objstore.Store, segments []*internalv1.BackupFile, copies bool) error {
	damaged, err := backup.KnownDamage(ctx, to)
	if err != nil {
		return err
	}
	listed, sizes := "", map[string]int64{}
	for _, f := range segments {
		if dir := path.Dir(f.Name); dir != listed {
			listed = dir
			clear(sizes)
			if err := to.List(ctx, dir, func(e objstore.Entry) error { sizes[e.Name] = e.Size; return nil }); err != nil {
				return err
			}
		}
		if sizes[f.Name] == f.Size && !damaged[f.Name] {
			continue
		}
		r.progress.Total.Add(f.Size)
		content, err := backup.ReadFile(ctx, r.from, f) // reports what is wrong with it
		if err == nil && copies {
			err = backup.PutSegment(ctx, to, f.Name, content)
		}
		if err != nil {
			return err
		}
		r.progress.Done.Add(f.Size)
	}
	return nil
}
