package closedticks

import (
	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// Reporter writes the Closed messages of one stream. Each has what changed since the previous one.
type Reporter struct {
	sent []ids.Tick        // by partition
	all  []ids.PartitionID // 0, 1, 2 and so on
}

// Next returns the changes of the local partitions, or of all partitions if the receiver asks for relayed reports.
func (r *Reporter) Next(t *Tracker, reports internalv1.ClosedReports, local []ids.PartitionID) (out []*internalv1.Closed) {
	for partitions := t.Partitions(); len(r.sent) < partitions; {
		r.sent = append(r.sent, 0)
	}
	relayed, parts := reports == internalv1.ClosedReports_CLOSED_REPORTS_RELAYED, local
	if relayed {
		for len(r.all) < len(r.sent) {
			r.all = append(r.all, ids.PartitionID(len(r.all)))
		}
		parts = r.all
	}
	t.news(parts, r.sent, func(tick ids.Tick, parts []uint32, data []lastData) {
		c := &internalv1.Closed{Tick: uint64(tick), Partitions: parts}
		if relayed {
			c.Partitions, c.Ranges = nil, rangesOf(parts)
		}
		for _, d := range data {
			c.Data = append(c.Data, &internalv1.LastData{Partition: uint32(d.p), Stream: uint64(d.stream), Tick: uint64(d.tick)})
		}
		out = append(out, c)
	})
	return out
}

// rangesOf returns ascending partitions as pairs of the first one and the count.
func rangesOf(parts []uint32) (ranges []uint32) {
	for _, p := range parts {
		if n := len(ranges); n > 0 && ranges[n-2]+ranges[n-1] == p {
			ranges[n-1]++
		} else {
			ranges = append(ranges, p, 1)
		}
	}
	return ranges
}

// ApplyReport records another node's report and returns its partitions. It returns a Corrupted error for an invalid range.
func (t *Tracker) ApplyReport(c *internalv1.Closed) ([]uint32, error) {
	parts := c.Partitions
	for r := c.Ranges; len(r) > 0; r = r[2:] {
		if len(r) == 1 || uint64(len(parts))+uint64(r[1]) > catalog.MaxPartitions {
			return nil, fault.New(fault.Corrupted, "exchange: received an invalid range of partitions")
		}
		for i := range r[1] {
			parts = append(parts, r[0]+i)
		}
	}
	data := make([]lastData, len(c.Data))
	for i, d := range c.Data {
		data[i] = lastData{ids.PartitionID(d.Partition), ids.StreamID(d.Stream), ids.Tick(d.Tick)}
	}
	t.closeThere(ids.Tick(c.Tick), parts, data)
	return parts, nil
}
