package formats

import (
	"slices"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
)

// inheritedTime is the event time from which a partition that was added to a stream judges lateness. Without it, the partition's first records could
// belong to windows whose state the views have already discarded.
type inheritedTime struct {
	eventTime int64
	has       bool
}

// inherit looks up the inherited event time of the log in a cluster partition, if the decoder produces the watermark. The leader records that time
// shortly after the partition was added, and until then the records cannot be judged.
func (d *Decoder) inherit(p ids.PartitionID) error {
	s := d.others.stream
	extents := s.Topic.GetExtents()
	if len(extents) == 0 || s.WatermarkColumn == "" || !slices.ContainsFunc(d.out, func(o outColumn) bool { return o.declared < 0 && o.hidden == hiddenWatermark }) {
		return nil
	}
	for _, e := range extents {
		if e.Lane == s.Topic.Lane && uint32(p) >= e.First && uint32(p) < e.First+e.Count && e.AfterTick > s.EventTimesTick {
			return fault.New(fault.Unavailable, "stream %q has just gained partitions, and their first watermark is not known yet; retry", s.Name).WithReason(ReasonNewSchema)
		}
	}
	d.inherited.eventTime, d.inherited.has = s.InheritedEventTimes[uint32(TopicPartition(s, p))]
	return nil
}
