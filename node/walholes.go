package node

import (
	"cmp"
	"errors"
	"path/filepath"

	"github.com/millrace/millrace/coordinator"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/partition"
	"github.com/millrace/millrace/storage"
)

// openLog opens the log store. It accepts holes in the WALs if the other nodes have everything that can be missing.
func (s *stores) openLog(options storage.Options) (err error) {
	dir := filepath.Join(s.dir, "log")
	if s.log, err = storage.OpenLog(dir, options); fault.HasReason(err, storage.ReasonCorrupted) {
		if why := s.tryHoles(dir, options); why != nil {
			s.logger.Info("the damage cannot be repaired from other nodes", "reason", why)
			return err
		}
		options.SkipWALHoles = true
		s.log, err = storage.OpenLog(dir, options)
	}
	if err != nil || !s.log.Incomplete() {
		return err
	}
	s.logger.Warn("this node has lost acknowledged writes; it neither votes nor leads until it has fetched them from the other nodes")
	if err := s.markIncomplete(s.log); err != nil {
		return err
	}
	return s.log.MarkConsistent()
}

// tryHoles rehearses the recovery without changing the directory.
func (s *stores) tryHoles(dir string, options storage.Options) error {
	source, err := storage.OpenSalvage(dir, options)
	if err != nil {
		return err
	}
	switch {
	case !source.OnlyWALs():
		err = errors.New("a table is damaged")
	case !source.Store.Upgraded():
		err = errors.New("the node could be rolled back to a release that would take it for complete")
	default:
		err = source.Try(s.markIncomplete)
	}
	return cmp.Or(err, source.Close())
}

// markIncomplete keeps Raft and the replicas from relying on a store that has lost writes. It fails if the store may have had the only copy of one.
func (s *stores) markIncomplete(store *storage.Store) error {
	left, err := coordinator.Salvage(store, 0, s.logger)
	if err != nil || !left.Redundant {
		return cmp.Or[error](err, fault.New(fault.Corrupted, "the other nodes lack a quorum, or a copy of some partition"))
	}
	_, err = partition.SalvageStore(store, "", false, nil) // without the node's ID, it gives up nothing
	return err
}
