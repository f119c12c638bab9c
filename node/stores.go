package node

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"path/filepath"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/millrace/millrace/internal/damage"
	"github.com/millrace/millrace/internal/encryption"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/storage"
)

// stores are the two stores in a node's data directory.
type stores struct {
	fs     vfs.FS
	master *encryption.Master
	dir    string
	logger *slog.Logger
	damage *damage.Registry
	log    *storage.Store // the logs of the partitions and of Raft
	state  *storage.Store // the state of views

	logOptions  storage.Options
	ingestBytes int // see Env
}

func (s *stores) stateDir() string { return filepath.Join(s.dir, "state") }

// open opens both stores. A corrupted log store is an error, because the remedy is the operator's choice.
func (s *stores) open(budget Budget, reserve int64, synced func(time.Duration)) error {
	if _, err := s.fs.Stat(filepath.Join(s.dir, storage.RestoreDir, storage.StandbyFile)); err == nil {
		return fault.New(fault.Conflict, "the data directory %s is an unfinished standby; to fail over, stop millrace restore --follow, and run the same "+
			"command with --backup ID --live instead of --follow (millrace backup list shows the IDs)", s.dir)
	}
	if _, err := s.fs.Stat(filepath.Join(s.dir, storage.RestoreDir)); err == nil {
		return fault.New(fault.Conflict, "a restore of the data directory %s is in progress or was interrupted; run millrace restore again", s.dir)
	}
	if err := cmp.Or(storage.CheckReplaced(s.fs, filepath.Join(s.dir, "log")), lostLog(s.fs, s.dir)); err != nil {
		return err
	}
	options := storage.DefaultOptions()
	options.FS, options.Logger, options.Master, options.Damage = s.fs, s.logger, s.master, s.damage
	options.OnSync, options.DecryptedBytes = synced, budget.Decrypted
	options.CacheBytes, options.MemTableBytes = budget.BlockCache/4, int(budget.Tables/tablesInMemory)
	options.HighWaterBytes, options.ReserveBytes = uint64(reserve), uint64(reserve/2)
	if err := s.openLog(options); err != nil {
		return s.explain(err)
	}
	options.OnSync = nil // the state store has no write-ahead log
	options.Arrays, options.IngestBytes = record.DeltaArrays, s.ingestBytes
	// The state store gets most of the cache, because only it has point lookups. Logs are read sequentially, through the page cache.
	options.CacheBytes = budget.BlockCache - options.CacheBytes
	return s.openState(options)
}

// lostLog rejects a data directory that has view state but no log. The node would otherwise start empty, perhaps as a new cluster, while its
// records are on a disk that is not mounted.
func lostLog(disk vfs.FS, dir string) error {
	if log, err := disk.List(filepath.Join(dir, "log")); err != nil && !errors.Is(err, fs.ErrNotExist) || len(log) > 0 {
		return nil // opening the store reports any error
	}
	if state, err := disk.List(filepath.Join(dir, "state")); err != nil || len(state) == 0 {
		return nil
	}
	return fault.New(fault.Corrupted, "the data directory %[1]s has view state but no log. If the log is on a separate disk, mount it. If it is lost and the cluster has other "+
		"replicas, move %[1]s away and restart the node with its --name and --join; otherwise restore from a backup", dir)
}

// openState opens the state store. A store that does not open, or belongs to another log store, is set aside and replaced by an empty one.
// The view runtime reports it, and decides when it is deleted.
func (s *stores) openState(options storage.Options) error {
	var err error
	var other bool
	why := "does not match the logs in the data directory"
	if s.state, err = storage.OpenState(s.stateDir(), options); err == nil {
		if other, err = mismatched(s.state, s.log); err != nil || !other {
			return err
		}
		if err := s.state.Close(); err != nil {
			return err
		}
	} else if why = "is damaged (" + err.Error() + ")"; fault.KindOf(err) != fault.Corrupted {
		return err
	}
	kept, err := storage.SetStateAside(s.fs, s.stateDir(), other)
	if err != nil {
		return err
	}
	s.logger.Warn("this node's view state "+why+"; it is recomputed from the logs or fetched from other replicas", "kept_in", kept)
	s.state, err = storage.OpenState(s.stateDir(), options)
	return err
}

// explain adds the remedy to an error that means that the log store is corrupted. It returns other errors unchanged.
func (s *stores) explain(err error) error {
	if err == nil || fault.KindOf(err) != fault.Corrupted {
		return err
	}
	return fault.New(fault.Corrupted, "this node's log is damaged and cannot be used: %[1]v. If the cluster has other replicas, move %[2]s "+
		"away and restart the node with its --name and --join, so that it copies its data again. Otherwise restore from a backup, or give up "+
		"only the damaged data with: millrace cluster salvage --data %[2]s", err, s.dir)
}

// watch stops the node when a store can no longer be written, so that other nodes take over. A single node keeps serving reads instead, unless
// a restart fixes the failure, as it does for a full disk (see Run).
func (s *stores) watch(ctx context.Context, hasPeers func() bool) error {
	logFailed, stateFailed := s.log.Failed(), s.state.Failed()
	for {
		select {
		case <-logFailed:
			if err := s.log.Healthy(); fault.KindOf(err) == fault.Corrupted && hasPeers() {
				return s.explain(err)
			} else if fault.ReasonOf(err) == storage.ReasonDiskFull || hasPeers() {
				return fault.Wrap(fault.KindOf(err), err, "cannot write this node's log; stopping so that other nodes take over")
			}
			logFailed = nil
		case <-stateFailed:
			if err := s.state.Healthy(); fault.ReasonOf(err) == storage.ReasonDiskFull || hasPeers() {
				return fault.Wrap(fault.KindOf(err), err, "cannot write this node's view state; restart the node")
			}
			stateFailed = nil
		case <-ctx.Done():
			return nil
		}
	}
}

// close closes the stores.
func (s *stores) close() error {
	var errs []error
	if s.state != nil {
		errs = append(errs, s.state.Close())
	}
	if s.log != nil {
		errs = append(errs, s.log.Close())
	}
	return errors.Join(errs...)
}

// diskFull reports whether the node stopped because a disk is full.
func (s *stores) diskFull(err error) bool {
	for _, store := range []*storage.Store{s.log, s.state} {
		if store != nil && fault.ReasonOf(store.Healthy()) == storage.ReasonDiskFull {
			return true
		}
	}
	return fault.ReasonOf(err) == storage.ReasonDiskFull || isDiskFull(err)
}
