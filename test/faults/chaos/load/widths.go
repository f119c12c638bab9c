package load

import (
	"context"

	"github.com/millrace/millrace/internal/ids"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/ring"
	"github.com/millrace/millrace/test/faults/chaos/check"
	"github.com/millrace/millrace/test/faults/chaos/cluster"
)

// Widenable returns the kinds and names of the objects that a fault may widen. It omits Kafka's topics, whose keys would lose their order as in
// Kafka, and the table whose log is checked record by record, because widening compacts the log.
func (l *Load) Widenable() []string {
	out := []string{
		"STREAM ev", "STREAM brief", "STREAM pairs_left", "TABLE accounts", "TABLE lists", "TABLE alarms",
		"MATERIALIZED VIEW accounts_total", "MATERIALIZED VIEW pairs_half",
	}
	for _, r := range l.relations {
		if r.Kind == check.View {
			out = append(out, "MATERIALIZED VIEW "+r.Name)
		}
	}
	return out
}

// ReadWidenings returns the widenings of the stream of events, oldest first.
func ReadWidenings(ctx context.Context, n *cluster.Node, _ *check.Findings) (out []check.Widening, err error) {
	conn, err := direct(n)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	d, err := millracev1.NewIngestClient(conn).DescribeStream(ctx, &millracev1.DescribeStreamRequest{Stream: "ev"})
	if err != nil {
		return nil, err
	}
	for _, e := range d.Stream.Topic.GetExtents() {
		if len(out) == 0 || out[len(out)-1].After != e.AfterTick {
			out = append(out, check.Widening{After: e.AfterTick, From: e.First, To: uint32(ring.TopicOf(d.Stream.Topic).WidthAt(ids.Tick(e.AfterTick + 1)))})
		}
	}
	return out, nil
}
