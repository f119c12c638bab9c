package node

import (
	"cmp"
	"context"
	"errors"
	"path/filepath"

	"github.com/millrace/millrace/coordinator"
	"github.com/millrace/millrace/internal/damage"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/partition"
	"github.com/millrace/millrace/storage"
)

// openLog opens the log store. It accepts holes in the WALs if the other nodes have everything that can be missing.
func (s *stores) openLog(options storage.Options) (err error) {
	dir := filepath.Join(s.dir, "log")
	s.logOptions = options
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
	case !source.Store.Repairable():
		err = errors.New("the node could be rolled back to a release that would take it for complete")
	default:
		err = source.Try(s.markIncomplete)
	}
	return cmp.Or(err, source.Close())
}

// dropDamagedBlocks replaces the closed log store by a copy without the damaged blocks of its tables, if the other nodes have everything that can
// be missing. It keeps the original, and returns what it has dropped.
func (s *stores) dropDamagedBlocks() (dropped []damage.Loss, err error) {
	dir := filepath.Join(s.dir, "log")
	if storage.HasOriginal(s.fs, dir) {
		return nil, errors.New("the original from an earlier repair still exists")
	}
	source, err := storage.OpenSalvage(dir, s.logOptions)
	if err != nil {
		return nil, err
	}
	defer func() { err = cmp.Or(err, source.Close()) }()
	if source.OnlyWALs() || !source.Store.Repairable() {
		return nil, errors.New("no table is damaged, or the cluster is not upgraded")
	}
	// markIncomplete decides, but only after the copy, which is too slow for every start of a single node.
	if st, err := coordinator.StoredState(source.Store); err == nil && len(st.Members) < 3 {
		return nil, errors.New("the other nodes lack a quorum")
	}
	s.logger.Warn("copying the readable part of the damaged log store; the rest will be fetched from the other nodes")
	original, err := source.Replace(s.markIncomplete, false)
	for _, l := range source.Losses {
		dropped = append(dropped, damage.Loss{Location: l.Location, Detail: "its damaged blocks are fetched from the other nodes; delete " + original + " when all replicas are in sync"})
	}
	return dropped, err
}

// repairLog runs after the node has stopped with an error. If it returns anything, the node can start again.
func (s *stores) repairLog(ctx context.Context, cause error) []damage.Loss {
	corrupted := func(err error) bool { return err != nil && fault.KindOf(err) == fault.Corrupted }
	if ctx.Err() != nil || s.logOptions.FS == nil || !corrupted(cause) && (s.log == nil || !corrupted(s.log.Healthy())) {
		return nil
	}
	done := make(chan []damage.Loss, 1)
	go func() {
		dropped, err := s.dropDamagedBlocks()
		if err != nil {
			s.logger.Info("the damage cannot be repaired from other nodes", "reason", err)
			dropped = nil
		}
		done <- dropped
	}()
	select {
	case dropped := <-done:
		return dropped
	case <-ctx.Done(): // the process exits, and the next attempt deletes the partial copy
		return nil
	}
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
