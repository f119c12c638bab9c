package node

import (
	"context"
	"crypto/sha256"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/coordinator"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/node/catalog"
	"github.com/millrace/millrace/node/kafka"
	"github.com/millrace/millrace/node/sources"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
)

// batchOverhead is what a batch may have besides a record's key, value and headers, in bytes: compression may add a sixth to what doesn't compress.
const batchOverhead = 1 << 20

// newSources makes what runs the sources of streams and tables that are read from other systems.
func (n *Node) newSources() *sources.Runner {
	return sources.New(sources.Deps{
		Cluster: sourceCluster{n}, RowKey: n.ingest.batcher.extractor, MaxRecord: largestBatch - largestBatch/6 - batchOverhead, Log: n.log.With("part", "sources"),
		Dial: func(ctx context.Context, node ids.NodeID) (net.Conn, error) { return n.dialKafka(ctx, node, "source") },
	})
}

// sourceCluster implements sources.Cluster.
type sourceCluster struct{ n *Node }

func (s sourceCluster) Leader(stream uint64, partition int) ids.NodeID {
	c := s.n.catalog()
	def := c.Streams[ids.StreamID(stream)]
	if def == nil {
		return ""
	}
	p, _, _ := c.Place(def.Stream, partition)
	node, _ := c.Primary(p)
	return node
}

func (s sourceCluster) Coordinator(ctx context.Context, key string) (ids.NodeID, error) {
	return s.n.kafka.Coordinator(ctx, key)
}

// sourceKey is that by which the task of a source finds its node.
func sourceKey(stream uint64) string { return "source/" + strconv.FormatUint(stream, 10) }

// sourceJobs returns the sources that are this node's business.
func (n *Node) sourceJobs(c *catalog.Snapshot) []*sources.Job {
	var out []*sources.Job
	for _, def := range c.State.Streams {
		if def.Connector == nil || def.Connector.Paused || !n.responsible(c, sourceKey(def.Stream.Id)) {
			continue
		}
		out = append(out, &sources.Job{
			Stream: def.Stream, Topic: kafka.TopicID(c.State, def.Stream.Id), Partitions: c.PartitionsOf(def.Stream), Compact: strings.Contains(def.Configs["cleanup.policy"], "compact"),
			Round: def.Connector.Round, Version: connectorVersion(c, def.Connector, def.Stream),
			Open: func(ctx context.Context, log *slog.Logger) (connect.Source, []string, error) {
				return n.openSource(ctx, c, def, log)
			},
		})
	}
	if job := n.auditor.auditJob(c); job != nil {
		out = append(out, job)
	}
	return out
}

// connectorVersion is another text when a connector has to connect anew: its options or connection have changed, where its secrets are, or what it
// serves.
func connectorVersion(c *catalog.Snapshot, def *internalv1.Connector, serves proto.Message) string {
	sum := sha256.New()
	add := func(m proto.Message) {
		b, _ := proto.MarshalOptions{Deterministic: true}.Marshal(m) // it came out of the state, so that it can be written
		sum.Write(strconv.AppendInt(nil, int64(len(b)), 10))
		sum.Write(b)
	}
	add(def)
	add(serves)
	named := slices.Collect(maps.Values(def.Secrets))
	for _, x := range c.State.Connections {
		if x.Name == def.Connection {
			add(x)
			named = slices.AppendSeq(named, maps.Values(x.Secrets))
		}
	}
	for _, s := range c.State.Secrets { // in their order
		if slices.Contains(named, s.Name) {
			add(s)
		}
	}
	return string(sum.Sum(nil))
}

// openSource opens the source of a stream or table. secrets are those that must stand in no text, an error's included.
func (n *Node) openSource(ctx context.Context, c *catalog.Snapshot, def *internalv1.StreamDef, log *slog.Logger) (src connect.Source, secrets []string, err error) {
	from := def.Connector
	if from.Start != "" { // of the round that RESUME WITH began
		from = proto.CloneOf(from)
		if from.Options == nil {
			from.Options = map[string]string{}
		}
		from.Options["start"] = from.Start
	}
	connector, options, err := n.sessions.Bind(c, from, func(x *connect.Connector) []connect.Option { return x.Source })
	secrets = options.Secrets()
	if err != nil {
		return nil, secrets, err
	}
	if connector.OpenSource == nil {
		return nil, secrets, fault.New(fault.Invalid, "nothing can be read with connector %s; it is for sinks", connector.Type)
	}
	order, _ := record.ParseDateOrder(def.Stream.Reading.GetDateOrder()) // it was checked
	unit, _ := record.ParseTimeUnit(def.Stream.Reading.GetTimeUnit())
	src, err = connector.OpenSource(ctx, connect.SourceSpec{
		ID: coordinator.ConnectorID(c.State, def.Connector, def.Stream.Id), Name: def.Stream.Name, Options: options, Columns: catalog.SchemaOf(def.Stream.Columns), Key: def.Stream.PrimaryKey,
		Table: len(def.Stream.PrimaryKey) > 0, Format: def.Stream.Format, Dates: order, Unit: unit, Log: log,
	})
	return src, secrets, err
}
