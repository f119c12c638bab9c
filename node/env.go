package node

import (
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/millrace/millrace/internal/network"
)

// Env is the machine that a node runs on. The zero value is the real machine; test/faults/simulation supplies one that it can crash and partition.
type Env struct {
	// Network carries all of the node's ports, and its connections to other nodes and to the receivers of alerts.
	Network network.Network
	// FS holds the two stores, which is everything that outlives a process. Temporary files and adminFile are always in the real DataDir.
	FS vfs.FS
	// WallOffset is added to the wall clock from which the node derives ticks and the cluster's time.
	WallOffset time.Duration
	// PreviousRelease makes the node advertise the cluster version of the previous release, to simulate a rolling upgrade.
	PreviousRelease bool
	// TestClock, if not nil, replaces the wall clock of a single node that runs the tests of a project. Its ticks then advance only as far as they
	// must to differ, views keep all their changes, and projects are applied without connectors and receivers.
	TestClock func() time.Time
	// IngestBytes, if not 0, is storage.Options.IngestBytes, so that a simulation can ingest its few rows.
	IngestBytes int
	// OwnsProcess says that the node is the only user of its process, with Budget.Heap as the memory limit. It then measures the heap, divides the
	// processors, and receives the report of a crash.
	OwnsProcess bool
}

func (e Env) network() network.Network {
	if e.Network == nil {
		return network.System{}
	}
	return e.Network
}

func (e Env) fs() vfs.FS {
	if e.FS == nil {
		return vfs.Default
	}
	return e.FS
}

func (e Env) now() time.Time {
	if e.TestClock != nil {
		return e.TestClock()
	}
	return time.Now().Add(e.WallOffset)
}
