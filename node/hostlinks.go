package node

import (
	"context"
	"slices"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/commits"
	"github.com/millrace/millrace/cluster/deadletters"
	"github.com/millrace/millrace/cluster/derived"
	"github.com/millrace/millrace/cluster/queues"
	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/coordinator"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/internaltable"
	"github.com/millrace/millrace/internal/ticks"
	"github.com/millrace/millrace/partition"
	"github.com/millrace/millrace/server/kafka"
	"github.com/millrace/millrace/service/governor"
	"github.com/millrace/millrace/service/trace"
	"github.com/millrace/millrace/views"
)

// linkHost connects the logs to the components that use them. All of these exist by now.
func (n *Node) linkHost() {
	n.hostLinks = partition.Links{
		Holds:        retentionHolds{n.runtime.Durability(), n.queues},
		Appends:      appendPolicy{n.runtime, &n.applied},
		Observer:     &logObserver{n.runtime, &n.applied, n.coord, n.governor, n.tracer, n.deadLetters},
		Transactions: transactionResolver{n.commits, n.servers.kafka},
		Files:        derivedFiles{n.reads, &n.demand},
		Callers:      n.coord,
		Tables:       n.runtime.Reader(),
	}
}

// retentionHolds implements partition.RetentionHolds.
type retentionHolds struct {
	views  *views.Durability
	queues *queues.Service
}

func (h retentionHolds) LowWater(p ids.PartitionID, stream ids.StreamID) (ids.Offset, ids.StreamID) {
	return h.views.LowWater(stream, p)
}

func (h retentionHolds) LiveLowWater(p ids.PartitionID, stream ids.StreamID) ids.Offset {
	return h.views.LiveLowWater(stream, p)
}

func (h retentionHolds) QueuedFrom(p ids.PartitionID, stream ids.StreamID) ids.Offset {
	return h.queues.QueuedFrom(p, stream)
}

// appendPolicy implements partition.AppendPolicy.
type appendPolicy struct {
	views   *views.Runtime
	applied *catalogcache.Applied
}

func (a appendPolicy) Viewed(log ids.StreamID) bool { return a.views.Reads(log) }

// Vital reports whether a log still accepts appends when the disk is nearly full. These are the tables through which operators learn of
// problems, including that one, and the logs that let sinks and queues finish records.
func (a appendPolicy) Vital(log ids.StreamID) bool {
	c := a.applied.Snapshot()
	return c != nil && slices.ContainsFunc([]string{internaltable.Problems, internaltable.Notified, internaltable.AlertHistory, internaltable.Sinks, internaltable.QueueState}, func(name string) bool {
		o := c.ByName[name]
		return c.Internal(o) && catalogcache.RecordsOf(o.Stream) == log
	})
}

// logObserver implements partition.Observer.
type logObserver struct {
	views       *views.Runtime
	applied     *catalogcache.Applied
	coord       *coordinator.Coordinator
	governor    *governor.Service
	tracer      trace.Recorder
	deadLetters *deadletters.Counter
}

func (o *logObserver) Received(stream ids.StreamID, bytes int64) {
	o.governor.NoteAppend(stream, bytes)
}

func (o *logObserver) MuchAppended() { o.coord.ReportSoon() }

// Closed starts the views' work on a tick, and wakes the readers of logs.
func (o *logObserver) Closed(c ticks.Closing) {
	o.tracer.Closed(c)
	o.views.OnClosed(c)
	for _, d := range c.Data {
		o.deadLetters.Appended(c.Partition, d.Stream)
	}
	o.applied.Changed.Ring()
}

// transactionResolver implements partition.TransactionResolver. A transaction's ID shows which coordinator has decided it.
type transactionResolver struct {
	commits *commits.Server
	kafka   *kafka.Server
}

func (r transactionResolver) Unresolved(p ids.PartitionID, id uint64) {
	if kafka.EndsProducers(id) {
		r.kafka.Unresolved(p, id)
	} else {
		r.commits.Unresolved(p, id)
	}
}

// derivedFiles implements partition.DerivedFiles.
type derivedFiles struct {
	reads  *reading.Partitions
	demand *derived.Demand
}

func (f derivedFiles) Summarize(ctx context.Context, p ids.PartitionID, stream ids.StreamID, from, to ids.Offset) {
	f.reads.Summarize(ctx, p, stream, from, to)
}

// Unsealed has the range sealed again, as if a query had scanned it.
func (f derivedFiles) Unsealed(p ids.PartitionID, stream ids.StreamID, from, to ids.Offset) {
	f.demand.Scanned(p, stream, from, to)
}
