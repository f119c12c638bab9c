package node

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
	"time"

	"github.com/millrace/millrace/coordinator"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/storage"
)

// A store must be reopened after its disk was full. The node therefore stops, and restarts in the same process once there is free space, so
// the operator only has to free it. A node that is started on a full disk waits in the same way instead of being restarted in a loop by its
// supervisor. Meanwhile closedPorts answers for it.

const (
	// spaceCheckEvery is how often the free space is checked.
	spaceCheckEvery = time.Second
	// minFreeBytes is the free space that a restart needs if --disk-reserve is lower.
	minFreeBytes = 64 << 20
	// minFreeFiles is the number of files that the node must be able to create. A file system with free space may have run out of inodes or
	// quota.
	minFreeFiles = 64
)

func isDiskFull(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}

// awaitFreeSpace waits until the node can restart on a disk that was full. If the operating system does not report free space, it relies on
// creating files.
func awaitFreeSpace(ctx context.Context, cfg Config, log *slog.Logger) error {
	need := max(uint64(cfg.DiskReserve), minFreeBytes)
	dir := existing(cfg.DataDir)
	lacks, _ := storage.Lacks(dir, need)
	text := "the disk is full; this node resumes automatically once space is freed"
	if lacks == 0 {
		text = "the disk is out of inodes or quota; this node resumes automatically once it can create files"
	}
	log.Error(text, "dir", cfg.DataDir, "lacks_mib", (lacks+1<<20-1)>>20)
	why := fault.New(fault.Unavailable, "this node's disk is full and the node is not serving; it resumes automatically once space is freed")
	ports := openClosed(cfg, why.WithReason(coordinator.ReasonNoRoom), need, log)
	defer ports.close()
	for {
		if err := retry.Pause(ctx, spaceCheckEvery); err != nil {
			return err
		}
		if lacks, known := storage.Lacks(dir, need); (!known || lacks == 0) && !isDiskFull(tryFiles(dir)) {
			log.Info("the disk has free space again; restarting this node", "dir", cfg.DataDir)
			return nil
		}
	}
}

// existing returns dir or its nearest existing ancestor, because a full disk may have prevented creating it.
func existing(dir string) string {
	for {
		up := filepath.Dir(dir)
		if _, err := os.Stat(dir); err == nil || up == dir {
			return dir
		}
		dir = up
	}
}

// tryFiles creates and removes as many files as a node needs to start.
func tryFiles(dir string) (err error) {
	trial, err := os.MkdirTemp(dir, ".room-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(trial)) }()
	for i := range minFreeFiles {
		if err := os.WriteFile(filepath.Join(trial, strconv.Itoa(i)), []byte{0}, 0o600); err != nil {
			return err
		}
	}
	return nil
}

// keepPorts makes a restarted node bind the ports that the operating system chose for this one.
func (c *Config) keepPorts(a Addresses) {
	for _, p := range []struct {
		asked *string
		got   string
	}{{&c.Listen, a.GRPC}, {&c.Gossip, a.Gossip}, {&c.HTTP, a.HTTP}, {&c.PG, a.PG}, {&c.Kafka, a.Kafka}} {
		host, port, err := net.SplitHostPort(*p.asked)
		if err != nil { // the default, or the next free port
			*p.asked = p.got
		} else if _, got, err := net.SplitHostPort(p.got); err == nil && port == "0" {
			*p.asked = net.JoinHostPort(host, got)
		}
	}
}
