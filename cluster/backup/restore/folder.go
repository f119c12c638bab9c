package restore

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"

	"github.com/millrace/millrace/coordinator"
	"github.com/millrace/millrace/internal/encryption"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/storage"
	"github.com/millrace/millrace/storage/objstore"
)

// folder is a data directory that is being restored. Its stores are in storage.RestoreDir until they are complete, and no node starts while that
// exists. Another restore continues the directory if it is a standby, and otherwise starts over.
type folder struct {
	dir, temp  string
	options    storage.Options
	lock       io.Closer
	log, state *storage.Store
	standby    *standbyFile // nil unless the directory is a standby
}

// standbyFile is the content of storage.StandbyFile. The log store records its own progress.
type standbyFile struct {
	Cluster  string `json:"cluster"`  // whose backups the stores have; empty: the log store must be discarded
	Timeline string `json:"timeline"` // of those backups; empty before version 0.4.0
	Tick     uint64 `json:"tick"`     // of the latest backup of which anything is stored
	Backup   string `json:"backup"`   // the latest that was applied completely
	// State and Refreshed identify the files that the state store has. If State is empty, that store must be discarded.
	State     string   `json:"state"`
	Refreshed string   `json:"refreshed"`
	Replaced  []uint64 `json:"replaced"` // the views that no longer have the state in the files of State
}

const (
	logStore   = "log"
	stateStore = "state"
	lockFile   = "lock"
	// finishedDir is the name of storage.RestoreDir while it is being removed.
	finishedDir = ".restored"
)

var stores = []string{stateStore, logStore}

// readStandby returns nil if a directory is not a standby.
func readStandby(dir string) (*standbyFile, error) {
	path := filepath.Join(dir, storage.RestoreDir, storage.StandbyFile)
	content, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	file := &standbyFile{}
	if err == nil {
		err = json.Unmarshal(content, file)
	}
	if err != nil {
		return nil, fault.Wrap(fault.Invalid, err, "--data %s", dir)
	}
	return file, nil
}

// openFolder locks a directory and opens its stores. With follow, the directory becomes a standby. Unless it is one, it needs free bytes of space.
func openFolder(dir string, master *encryption.Master, follow bool, free int64, logger *slog.Logger) (_ *folder, err error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fault.Wrap(fault.Invalid, err, "--data %s", dir)
	}
	f := &folder{dir: dir, temp: filepath.Join(dir, storage.RestoreDir), options: storage.DefaultOptions()}
	f.options.Logger, f.options.Master = logger, master
	if err := f.claim(); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, f.abandon())
		}
	}()
	if f.standby == nil {
		if has, known := storage.FreeSpace(dir); known && has < uint64(free) {
			return nil, fault.New(fault.Invalid, "%s has too little free space: %d MiB are free, but this node's part of the backup needs more than %d MiB", dir, has>>20, free>>20).
				WithReason(storage.ReasonDiskFull)
		}
		if follow {
			if err := f.record(standbyFile{}); err != nil {
				return nil, err
			}
		}
	}
	if err := f.openStores(); err != nil || f.standby == nil {
		return f, err
	}
	return f, coordinator.EraseRestored(f.log) // a failover may have been interrupted
}

// claim locks the directory, and undoes the last steps of an interrupted restore. It refuses a directory with other content.
func (f *folder) claim() (err error) {
	entries, err := os.ReadDir(f.dir)
	if err != nil {
		return fault.Wrap(fault.Invalid, err, "--data %s", f.dir)
	}
	var names []string
	for _, e := range entries {
		if e.Name() != "lost+found" { // the directory is a mount point
			names = append(names, e.Name())
		}
	}
	if len(names) > 0 && !slices.Contains(names, storage.RestoreDir) {
		return fault.New(fault.Exists, "the directory %s is not empty (it contains %s), so nothing was changed; specify an empty or new directory", f.dir, strings.Join(names[:min(3, len(names))], ", "))
	}
	if len(names) == 0 {
		if err := os.Mkdir(f.temp, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
			return fault.Wrap(fault.Unavailable, err, "--data %s", f.dir)
		}
	}
	if f.lock, err = f.options.FS.Lock(filepath.Join(f.temp, lockFile)); err != nil {
		if path := (*fs.PathError)(nil); errors.As(err, &path) {
			return fault.Wrap(fault.Invalid, err, "--data %s", f.dir)
		}
		return fault.New(fault.Conflict, "the directory %s is in use by another restore; stop millrace restore --follow before you finish a standby", f.dir).
			WithReason(storage.ReasonLocked)
	}
	if f.standby, err = readStandby(f.dir); err == nil {
		err = f.takeBackStores()
	}
	if err != nil {
		return errors.Join(err, f.lock.Close())
	}
	return nil
}

// takeBackStores moves a standby's stores back if they were already in place, and removes those of any other restore.
func (f *folder) takeBackStores() error {
	for _, name := range stores {
		placed, unfinished := filepath.Join(f.dir, name), filepath.Join(f.temp, name)
		var err error
		if f.standby == nil {
			err = errors.Join(os.RemoveAll(placed), os.RemoveAll(unfinished))
		} else if err = os.Rename(placed, unfinished); errors.Is(err, fs.ErrNotExist) {
			err = nil
		}
		if err != nil {
			return fault.Wrap(fault.Unavailable, err, "cleaning up after an interrupted restore")
		}
	}
	return nil
}

// record replaces the standby file, atomically and durably.
func (f *folder) record(file standbyFile) error {
	if f.standby != nil && reflect.DeepEqual(*f.standby, file) {
		return nil
	}
	content, err := json.Marshal(file)
	if err != nil {
		return fault.Wrap(fault.Internal, err, "encode the standby's progress")
	}
	dir, err := objstore.Open(f.temp)
	if err == nil {
		err = dir.Put(context.Background(), storage.StandbyFile, content)
	}
	if err == nil {
		f.standby = &file
	}
	return err
}

// openStores opens the stores that are closed. It first removes those that the standby file disowns.
func (f *folder) openStores() (err error) {
	open := func(name string, disowned bool, how func(string, storage.Options) (*storage.Store, error)) (*storage.Store, error) {
		path := filepath.Join(f.temp, name)
		if disowned {
			if err := os.RemoveAll(path); err != nil {
				return nil, fault.Wrap(fault.Unavailable, err, "--data %s", f.dir)
			}
		}
		s, err := how(path, f.options)
		if err != nil && fault.KindOf(err) == fault.Corrupted {
			return nil, fault.Wrap(fault.Invalid, err, "the standby is damaged; delete %s and run the command again", f.temp)
		}
		return s, err
	}
	if f.log == nil {
		if f.log, err = open(logStore, f.standby != nil && f.standby.Cluster == "", storage.OpenLog); err != nil {
			return err
		}
	}
	if f.state == nil {
		f.state, err = open(stateStore, f.standby != nil && f.standby.State == "", storage.OpenState)
	}
	return err
}

// discard empties a standby's state store, and with logs its log store too.
func (f *folder) discard(logs bool) error {
	file := *f.standby
	if file.State, file.Refreshed, file.Replaced = "", "", nil; logs {
		file = standbyFile{}
	}
	if err := f.record(file); err != nil {
		return err
	}
	err := closeStore(&f.state)
	if logs {
		err = errors.Join(err, closeStore(&f.log))
	}
	return errors.Join(err, f.openStores())
}

// failure returns an error if the stores cannot be used until they are opened again.
func (f *folder) failure() error {
	if f.log == nil || f.state == nil {
		return fault.New(fault.Unavailable, "the stores in %s could not be recreated; run the command again", f.temp)
	}
	return errors.Join(f.log.Healthy(), f.state.Healthy())
}

func closeStore(s **storage.Store) (err error) {
	if *s != nil {
		err = (*s).Close()
		*s = nil
	}
	return err
}

// abandon closes an unfinished directory. A standby keeps its content, and any other directory is left empty.
func (f *folder) abandon() error {
	err := errors.Join(closeStore(&f.state), closeStore(&f.log), f.lock.Close())
	if f.standby != nil {
		return err
	}
	for _, name := range append(stores, storage.RestoreDir) { // the mark goes last
		if failed := os.RemoveAll(filepath.Join(f.dir, name)); failed != nil {
			return errors.Join(err, failed)
		}
	}
	return err
}

// finish moves the stores to where a node expects them. After an error, abandon must be called.
func (f *folder) finish() error {
	if err := errors.Join(f.state.Flush(), closeStore(&f.state), closeStore(&f.log)); err != nil {
		return err
	}
	for _, name := range stores {
		if err := os.Rename(filepath.Join(f.temp, name), filepath.Join(f.dir, name)); err != nil {
			return fault.Wrap(fault.Unavailable, err, "--data %s", f.dir)
		}
	}
	if err := syncDir(f.dir); err != nil {
		return err
	}
	// One rename removes the mark and the standby file together. The mark alone would make the next restore discard the stores.
	finished := filepath.Join(f.dir, finishedDir)
	err := os.Rename(f.temp, finished)
	_ = f.lock.Close() // nothing was written to it
	if f.lock = io.NopCloser(nil); err != nil {
		err = os.Rename(f.temp, finished) // Windows renames no directory with an open file
	}
	if err != nil {
		return fault.Wrap(fault.Unavailable, err, "--data %s", f.dir)
	}
	_ = os.RemoveAll(finished) // a node ignores it
	return syncDir(f.dir)
}

// syncDir makes renames durable, where directories can be synced.
func syncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return fault.Wrap(fault.Unavailable, err, "--data %s", dir)
	}
	err = d.Sync()
	if errors.Is(err, errors.ErrUnsupported) || errors.Is(err, fs.ErrInvalid) {
		err = nil
	}
	return errors.Join(err, d.Close())
}
