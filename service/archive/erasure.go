package archive

import (
	"context"
	"fmt"
	"slices"

	"github.com/millrace/millrace/cluster/backup"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
	"github.com/millrace/millrace/storage/objstore"
)

// RecordErasures writes the catalog's erasures to the archive, if there is one, for the restores of the backups in it.
func (s *Service) RecordErasures(ctx context.Context) error {
	st := s.Applied.State()
	if st.Archive == nil || st.Archive.ReadOnly {
		return nil
	}
	return segmentStore{s.Location}.write(func(store objstore.Store) error { return backup.RecordErasures(ctx, store, st.Erasures) })
}

// DeleteUnneeded deletes the unneeded files of some logs without a grace period, in the partitions whose primary is here. It returns how many
// must stay for backups and other clusters. No backup that may name them must be running.
func (s *Service) DeleteUnneeded(ctx context.Context, logs []uint64) (kept int, err error) {
	st := s.Applied.State()
	if st.Archive == nil || st.Archive.ReadOnly {
		return 0, nil
	}
	err = segmentStore{s.Location}.write(func(store objstore.Store) (err error) {
		r := &pass{collector: &collector{logs: decidedLogs{hostLogs{s.Logs}}}, store: store, cluster: st.ClusterId}
		if r.foreign, err = backup.NamedSegments(ctx, store, st.ClusterId); err != nil {
			return err
		}
		for _, p := range s.primaries(st) {
			for _, log := range logs {
				n, err := r.deleteNow(ctx, p, ids.StreamID(log))
				if kept += n; err != nil {
					return err
				}
			}
		}
		return nil
	})
	return kept, err
}

func (r *pass) deleteNow(ctx context.Context, p ids.PartitionID, log ids.StreamID) (kept int, err error) {
	names, err := backup.ReadPin(ctx, r.store, r.cluster, uint32(p))
	if err != nil {
		return 0, err
	}
	names = slices.DeleteFunc(names, func(name string) bool { n, _ := logformat.ParseSegmentName(name); return n.Stream != log })
	inherited := len(names)
	err = r.store.List(ctx, fmt.Sprintf("%s/%d", logformat.PartitionDirectory(r.cluster, p), log), func(e objstore.Entry) error {
		names = append(names, e.Name)
		return nil
	})
	for i := 0; i < len(names) && err == nil; i++ {
		var use replica.SegmentUse
		switch use, err = r.use(p, names[i]); {
		case err != nil || use == replica.SegmentNeeded:
		case i < inherited || r.foreign.Has(names[i]):
			kept++
		default:
			if err = r.confirm(ctx, p); err == nil {
				err = r.store.Delete(ctx, names[i])
			}
		}
	}
	return kept, err
}

// decidedLogs fails where the collector would wait for its next pass.
type decidedLogs struct{ hostLogs }

func (l decidedLogs) SegmentUse(p ids.PartitionID, name string) (replica.SegmentUse, error) {
	return l.Tiering().DecidedUse(p, name)
}
