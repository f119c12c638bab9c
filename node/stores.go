package node

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/storage"
)

func (n *Node) stateDir() string { return filepath.Join(n.cfg.DataDir, "state") }

// openStores opens both stores. A damaged log store is refused: what to do about it is the operator's choice. A damaged
// state store is made anew, as all of it can be computed again from the logs.
func (n *Node) openStores() error {
	if _, err := os.Stat(filepath.Join(n.cfg.DataDir, storage.RestoreDir)); err == nil {
		return fault.New(fault.Conflict, "a restore of the data folder %s is under way, or was interrupted: run millrace restore again", n.cfg.DataDir)
	}
	if err := lostLog(n.cfg.DataDir); err != nil {
		return err
	}
	options := storage.DefaultOptions()
	options.Logger = n.log
	options.OnSync = func(took time.Duration) { n.metrics.syncTook.Observe(took.Seconds()) }
	options.CacheBytes, options.MemTableBytes = n.budget.BlockCache/4, int(n.budget.Tables/tablesInMemory)
	options.HighWaterBytes, options.ReserveBytes = uint64(n.cfg.DiskReserve), uint64(n.cfg.DiskReserve/2)
	var err error
	if n.logStore, err = storage.OpenLog(filepath.Join(n.cfg.DataDir, "log"), options); err != nil {
		if fault.KindOf(err) == fault.Corrupted {
			return n.damagedLog(err)
		}
		return err
	}
	options.OnSync = nil // it has none
	options.Arrays = record.DeltaArrays
	// Keys are looked up in the state alone: logs are read in large pieces, which the operating system keeps.
	options.CacheBytes = n.budget.BlockCache - options.CacheBytes
	return n.openState(options)
}

// lostLog refuses a folder of which only the views' state is left. The node would begin anew, where it joins nobody even as another cluster, while its
// records may lie on a disk that isn't mounted.
func lostLog(dir string) error {
	if log, err := os.ReadDir(filepath.Join(dir, "log")); err != nil && !errors.Is(err, fs.ErrNotExist) || len(log) > 0 {
		return nil // whoever opens it says what is wrong
	}
	if state, err := os.ReadDir(filepath.Join(dir, "state")); err != nil || len(state) == 0 {
		return nil
	}
	return fault.New(fault.Corrupted, "the data folder %[1]s has the state of a node's views, but no log. If that lies on a disk of its own, mount it. If it is lost: where the cluster has other "+
		"replicas, move %[1]s away and start the node again with its --name and --join; else restore the folder", dir)
}

// openState opens the state store, or makes it anew.
func (n *Node) openState(options storage.Options) error {
	var err error
	n.stateStore, err = storage.OpenState(n.stateDir(), options)
	why := "is damaged"
	if err == nil {
		var other bool
		if other, err = strange(n.stateStore, n.logStore); err != nil || !other {
			return err
		}
		why = "belongs to other logs than those that lie beside it"
		if err := n.stateStore.Close(); err != nil {
			return err
		}
	} else if fault.KindOf(err) != fault.Corrupted {
		return err
	}
	if err != nil {
		why += " (" + err.Error() + ")"
	}
	n.log.Warn("the state of this node's views " + why + "; it is made anew and computed again from the logs")
	if err := os.RemoveAll(n.stateDir()); err != nil {
		return fault.Wrap(fault.Unavailable, err, "removing the state of views, which %s", why)
	}
	n.stateStore, err = storage.OpenState(n.stateDir(), options)
	return err
}

// damagedLog says what can be done about a log store that can't be used.
func (n *Node) damagedLog(err error) error {
	return fault.Wrap(fault.Corrupted, err, "this node's log is damaged and isn't used. If the cluster has other replicas, move %s "+
		"away and start the node again with its --name and --join: it then copies everything anew. Else restore the folder", n.cfg.DataDir)
}

// coordinate runs the coordinator.
func (n *Node) coordinate(ctx context.Context) error {
	err := n.coord.Run(ctx)
	if err != nil && fault.KindOf(err) == fault.Corrupted {
		return n.damagedLog(err)
	}
	return err
}

// watchStores ends the node when a store can't be written any more and going on would be worse. Without its log the node
// can lead nothing, and its views stand still: others take over when it ends. Alone it stays, for the sake of reads, unless the next start mends it: that of
// a full disk (see Run), and of damaged views' state, which is made anew.
func (n *Node) watchStores(ctx context.Context) error {
	logFailed, stateFailed := n.logStore.Failed(), n.stateStore.Failed()
	for {
		select {
		case <-logFailed:
			if err := n.logStore.Healthy(); fault.ReasonOf(err) == storage.ReasonDiskFull || n.others() {
				return fault.Wrap(fault.KindOf(err), err, "this node's log can't be written; the node ends, for others to take over")
			}
			logFailed = nil
		case <-stateFailed:
			if err := n.stateStore.Healthy(); fault.KindOf(err) == fault.Corrupted || fault.ReasonOf(err) == storage.ReasonDiskFull || n.others() {
				return fault.Wrap(fault.KindOf(err), err, "the state of this node's views can't be kept; start the node again")
			}
			stateFailed = nil
		case <-ctx.Done():
			return nil
		}
	}
}

// others tells whether the cluster has other members.
func (n *Node) others() bool {
	c := n.catalog()
	if c == nil {
		return false
	}
	live := 0
	for _, m := range c.State.Members {
		if m.State != internalv1.MemberState_MEMBER_STATE_REMOVED {
			live++
		}
	}
	return live > 1
}

// closeStores closes what is open, and removes a damaged state store.
func (n *Node) closeStores() error {
	var errs []error
	if n.stateStore != nil {
		sick := n.stateStore.Healthy()
		damaged := sick != nil && fault.KindOf(sick) == fault.Corrupted
		err := n.stateStore.Close()
		if damaged {
			err = os.RemoveAll(n.stateDir())
		}
		errs = append(errs, err)
	}
	if n.logStore != nil {
		errs = append(errs, n.logStore.Close())
	}
	return errors.Join(errs...)
}
