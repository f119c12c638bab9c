package node

import (
	"bytes"
	"io/fs"
	"math"
	"os"
	"strconv"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/resource"
)

// Bounds of Config.Memory, in bytes.
const (
	LeastMemory   = 256 << 20
	defaultMemory = 1 << 30 // if the machine's memory is unknown; also the minimum on a machine that can afford it
)

// tablesInMemory is the maximum number of memtables of both stores together.
const tablesInMemory = 7

// Budget has the limits into which a node's memory is divided, in bytes. Each part is shared by all views, partitions and connections of the
// node. Budget.ledger says which parts are reserved, and how they add up.
type Budget struct {
	Total int64

	// Outside the Go heap.
	Tables     int64 // memtables of both stores
	BlockCache int64 // of both stores

	// Heap is the Go runtime's memory limit, and contains the parts below.
	Heap     int64
	InFlight int64 // uncommitted appends of local primaries; as much again for those of other primaries
	Ingest   int64 // clients' appends, whatever their primary
	Batches  int64 // recent batches, for readers of logs
	Dirty    int64 // view state that is not yet in the store
	State    int64 // cached view state
	Exchange int64 // rows in transit between the stages of views
	Decoded  int64 // decoded records that several views read
	Scratch  int64 // buffers of the first stages of views, reused across ticks
	Changes  int64 // recent changes of views
	Backlog  int64 // view state in transit to other replicas
	Queries  int64 // rows and groups of ad hoc queries

	Views     int64 // the working memory of operators
	Fetches   int64 // responses to Kafka consumers
	Queues    int64 // the jobs that queues track, and their cached records
	Buffers   int64 // free payloads that wait to be reused
	Rebuilt   int64 // batches that were rebuilt from column files
	Archive   int64 // with tiered storage: segments that are being uploaded, and fetched blocks
	Series    int64 // with metrics streams: their newest samples, and the indexes of their files
	Decrypted int64 // with encryption: batches and column data that are read repeatedly

	// These are limits for one client, and not parts.
	Statement   int64 // its share of Queries
	Transaction int64 // its uncommitted changes
}

// budget divides total. From 4 GiB on, no part limits a machine with a few cores. Below 1 GiB, throughput and latency suffer.
func budget(total int64) Budget {
	part := func(share int64, least, most int64) int64 { return min(max(total/share, least), most) }
	const mib = 1 << 20
	b := Budget{
		Total:      total,
		Tables:     tablesInMemory * part(64, 2*mib, 64*mib),
		BlockCache: part(32, 4*mib, math.MaxInt64),
		InFlight:   part(64, minInFlight, 64*mib),
		Ingest:     part(16, minInFlight, 256*mib),
		Batches:    part(64, mib, 64*mib),
		Dirty:      part(32, mib, 128*mib),
		State:      part(16, mib, math.MaxInt64),
		Exchange:   part(32, mib, 128*mib),
		Decoded:    part(128, mib, 32*mib),
		Scratch:    part(32, mib, 256*mib),
		Changes:    part(64, mib, 64*mib),
		Backlog:    part(64, mib, 64*mib),
		Queries:    part(5, mib, math.MaxInt64),
		Statement:  part(10, mib, math.MaxInt64),
	}
	b.divide()
	// Queries shrinks if the reserved parts do not fit into the heap, but must still hold one statement.
	b.Queries = max(b.Queries+min(b.ledger().Unreserved(), 0), b.Statement)
	// Archive and Series are overcommitted: each may have all that is unreserved, regardless of the other.
	unreserved := b.ledger().Unreserved()
	b.Archive = max(min(total/8, 320*mib, unreserved), 10*mib)
	b.Series = max(min(total/6, unreserved), total/12)
	return b
}

// ledger returns the parts as accounts, without their use. This is the only list of the node's pools: the sums, the metrics and the table in
// docs/operations/resources.md follow it.
func (b *Budget) ledger() resource.Ledger {
	return resource.Ledger{Total: b.Total, Heap: b.Heap, FixedOffHeap: fixedMemory, FixedHeap: fixedHeap, Accounts: []resource.Account{
		{Name: "tables", Class: resource.OffHeap, Limit: b.Tables},
		{Name: "block_cache", Class: resource.OffHeap, Limit: b.BlockCache},

		{Name: "in_flight", Class: resource.Reserved, Limit: b.InFlight, Headroom: b.InFlight},
		{Name: "ingest", Class: resource.Reserved, Limit: b.Ingest},
		{Name: "batches", Class: resource.Reserved, Limit: b.Batches},
		{Name: "dirty", Class: resource.Reserved, Limit: b.Dirty},
		{Name: "state", Class: resource.Reserved, Limit: b.State},
		{Name: "exchange", Class: resource.Reserved, Limit: b.Exchange},
		{Name: "decoded", Class: resource.Reserved, Limit: b.Decoded},
		{Name: "scratch", Class: resource.Reserved, Limit: b.Scratch},
		{Name: "changes", Class: resource.Reserved, Limit: b.Changes},
		{Name: "backlog", Class: resource.Reserved, Limit: b.Backlog},
		{Name: "queries", Class: resource.Reserved, Limit: b.Queries},

		{Name: "views", Class: resource.Overcommitted, Limit: b.Views},
		{Name: "fetches", Class: resource.Overcommitted, Limit: b.Fetches},
		{Name: "queues", Class: resource.Overcommitted, Limit: b.Queues},
		{Name: "buffers", Class: resource.Overcommitted, Limit: b.Buffers},
		{Name: "rebuilt", Class: resource.Overcommitted, Limit: b.Rebuilt},
		{Name: "archive", Class: resource.Overcommitted, Limit: b.Archive},
		{Name: "series", Class: resource.Overcommitted, Limit: b.Series},
		{Name: "decrypted", Class: resource.Overcommitted, Limit: b.Decrypted},

		{Name: "statement", Class: resource.PerClient, Limit: b.Statement},
		{Name: "transaction", Class: resource.PerClient, Limit: b.Transaction},
	}}
}

// memoryLedger returns the ledger with the current use of each pool.
func (n *Node) memoryLedger() resource.Ledger {
	l := n.budget.ledger()
	log, state, views := n.stores.log.Metrics(), n.stores.state.Metrics(), n.runtime.Metrics()
	l.Record("tables", int64(log.MemTableBytes+state.MemTableBytes))
	l.Record("block_cache", log.CacheBytes+state.CacheBytes)
	l.Record("in_flight", n.host.PendingBytes())
	l.Record("ingest", n.appender.Admission.Held())
	l.Record("batches", n.host.RecentBytes())
	l.Record("dirty", views.DirtyBytes)
	l.Record("state", views.StateBytes)
	l.Record("exchange", views.ExchangeBytes)
	l.Record("decoded", views.DecodedBytes)
	l.Record("scratch", views.ScratchBytes)
	l.Record("changes", views.RecentBytes)
	l.Record("backlog", n.runtime.Status().ShipMetrics().BacklogBytes)
	l.Record("queries", n.queries.Held())
	l.Record("views", n.resources.Held(resource.View))
	l.Record("fetches", n.servers.kafka.Stats().ResponseBytes)
	l.Record("queues", n.queues.Memory())
	l.Record("buffers", n.host.Buffers().Bytes())
	l.Record("rebuilt", n.host.Files().RebuiltBytes())
	l.Record("archive", n.host.Tiering().Memory())
	l.Record("series", n.series.Memory())
	l.Record("decrypted", log.DecryptedBytes)
	return l
}

// Tick returns how many bytes a node accepts per tick for streams that views read. A view may fail once one partition holds a sixteenth of the
// heap. This is half of that, which is safe even if all records have one key and the operators keep them twice.
func (b *Budget) Tick() int64 { return b.Heap / 32 }

// minInFlight is the minimum memory for appends: slightly more than the largest batch.
const minInFlight = 10 << 20

// minChunk is the smallest part of a log, in bytes, that is worth scheduling a worker for.
const minChunk = 128 << 10

// fixedMemory covers the code (35 MiB) and what C allocates or retains besides memtables and caches, for compactions and reads. It was
// measured with 3 GB of state and a budget of 256 MiB.
const fixedMemory = 68 << 20

// fixedHeap covers the rest of the heap: the catalog, Raft, connections and the rows that workers are processing.
const fixedHeap = 20 << 20

// divide sets Heap to nine tenths of the remaining memory, because the Go runtime briefly exceeds its limit.
func (b *Budget) divide() {
	b.Heap = max(b.Total-b.Tables-b.BlockCache-fixedMemory, b.Total/4) / 10 * 9
}

// Budget divides Memory. A part that has a setting of its own uses that instead.
func (c Config) Budget() Budget {
	total := c.Memory
	if total == 0 {
		total = memoryFor(machineMemory(os.DirFS("/")))
	}
	b := budget(total)
	own := func(part *int64, set int64) {
		if set > 0 {
			*part = set
		}
	}
	own(&b.BlockCache, c.CacheBytes)
	own(&b.InFlight, c.InFlightBytes)
	own(&b.Ingest, c.IngestBytes)
	own(&b.Queries, c.QueriesBytes)
	b.Statement = min(b.Statement, b.Queries)
	own(&b.Statement, c.QueryMemoryBytes)
	if c.QueriesBytes == 0 {
		b.Queries = max(b.Queries, b.Statement)
	}
	b.divide()
	b.Views, b.Fetches, b.Queues = b.Heap/2, b.Ingest, total/12
	b.Buffers, b.Rebuilt, b.Transaction = b.Batches/2, b.Batches/2, max(total/10, b.Statement)
	b.Decrypted = max(min(total/16, b.ledger().Unreserved()-b.Archive-b.Series), 0)
	return b
}

// fill sets the unset limits from the budget.
func (c *Config) fill() {
	b := c.Budget()
	c.CacheBytes, c.InFlightBytes, c.IngestBytes = b.BlockCache, b.InFlight, b.Ingest
	c.QueriesBytes, c.QueryMemoryBytes = b.Queries, b.Statement
	if c.ConnInFlightBytes == 0 {
		c.ConnInFlightBytes = min(16<<20, c.IngestBytes)
	}
}

// validateMemory checks Memory and its division.
func (c Config) validateMemory() error {
	if c.Memory == 0 {
		return nil
	}
	if c.Memory < LeastMemory {
		return fault.New(fault.Invalid, "--memory %d: use %d bytes (256 MiB) or more", c.Memory, int64(LeastMemory))
	}
	if b := c.Budget(); b.Tables+b.BlockCache+fixedMemory > b.Total/4*3 {
		return fault.New(fault.Invalid, "--memory %d: a --cache of %d bytes leaves too little for the rest; lower --cache or raise --memory", c.Memory, c.CacheBytes)
	}
	return nil
}

// memoryFor returns the default budget on a machine or cgroup with the given bytes: a quarter, but at least defaultMemory if that leaves a
// quarter free.
func memoryFor(machine int64) int64 {
	if machine == 0 {
		return defaultMemory
	}
	return max(machine/4, min(defaultMemory, machine/4*3), LeastMemory)
}

// machineMemory returns the memory of the machine or the limit of the process's cgroup in bytes, whichever is lower, or 0 if it is unknown.
// root is the machine's file system.
func machineMemory(root fs.FS) int64 {
	var most int64
	if b, err := fs.ReadFile(root, "proc/meminfo"); err == nil {
		if _, rest, ok := bytes.Cut(b, []byte("MemTotal:")); ok {
			if f := bytes.Fields(rest); len(f) > 0 {
				kib, err := strconv.ParseInt(string(f[0]), 10, 64)
				if err == nil {
					most = kib << 10
				}
			}
		}
	}
	if n := groupMemory(root); n > 0 && (most == 0 || n < most) {
		most = n
	}
	return most
}
