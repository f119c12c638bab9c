package node

import (
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/millrace/millrace/coordinator"
	"github.com/millrace/millrace/internal/encryption"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/storage"
)

// MajorityStep selects the action of RecoverMajority.
type MajorityStep int

// The steps of recovering from a lost quorum.
const (
	InspectMajority MajorityStep = iota // reports the membership that the data directory records
	ForceMajority                       // makes the node the only voter of its cluster
	FollowMajority                      // makes the node follow the one that became the only voter
)

// RecoverMajority changes the data directory of a stopped node after a majority of the voters is permanently lost.
//
// Errors: Invalid if the directory belongs to no cluster member; Conflict with LOCKED if its node is running.
func RecoverMajority(dataDir string, master *encryption.Master, log *slog.Logger, step MajorityStep) (out *coordinator.LostMajority, err error) {
	dir := filepath.Join(dataDir, "log")
	if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
		return nil, fault.New(fault.Invalid, "%s is not the data directory of a node", dataDir)
	}
	options := storage.DefaultOptions()
	options.Logger, options.Master = log, master
	store, err := storage.OpenLog(dir, options)
	if err != nil {
		return nil, err
	}
	defer func() {
		if cerr := store.Close(); err == nil {
			err = cerr
		}
	}()
	switch step {
	case ForceMajority:
		return coordinator.ForceMajority(store, log)
	case FollowMajority:
		return coordinator.FollowMajority(store, log)
	}
	return coordinator.InspectMajority(store, log)
}
