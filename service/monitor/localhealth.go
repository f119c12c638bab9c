package monitor

import (
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/proto/streamv1"
)

// LocalHealth returns this node's facts for finding problems.
func (mon *Monitor) LocalHealth(req *internalv1.HealthRequest) (*internalv1.HealthResponse, error) {
	c := mon.Applied.Snapshot()
	disk := mon.LogStore.Metrics()
	out := &internalv1.HealthResponse{DiskFreeBytes: disk.DiskFreeBytes, DiskReserveBytes: disk.DiskReserveBytes, DiskShort: mon.LogStore.Short()}
	out.Tls, out.Exposed, out.DeliveryFailures = mon.Security.health(), mon.Security.Exposed, mon.Alerts.Failures()
	out.EncryptionKey = mon.Security.Key()
	out.LargestView = mon.Governor.LargestView()
	out.Scrub = mon.Scrubs.Status(c)
	out.Loads = mon.loads.window()
	mon.addCPUUse(out)
	if c.State.Archive != nil {
		out.Tiering = mon.Logs.Tiering().Status()
		out.Tiering.DeletionError = mon.Archive.DeletionError()
	}
	last, _ := mon.Coord.LastTick()
	out.Views = mon.Views.Troubled(last - ids.Tick(min(req.BehindUs, uint64(last))))
	before, taken, dead := mon.recent.start(), mon.Logs.Taken(), mon.DeadLetters.Arrived()
	more := func(now, then uint64) uint64 { return now - min(now, then) } // 0 for a stream that is being dropped
	for _, d := range c.State.Streams {
		id := ids.StreamID(d.Stream.Id)
		s := &internalv1.StreamHealth{Stream: d.Stream.Id, Appended: more(taken[id].Records, before.taken[id].Records), Dead: more(dead[id], before.dead[id])}
		if quietAfter(d.Stream) > 0 && !catalogcache.IsLane(d) {
			partitions, last := mon.newestRecord(c, d)
			s.Partitions, s.LastTick = uint32(partitions), uint64(last)
		}
		if s.Partitions > 0 || s.Appended > 0 || s.Dead > 0 {
			out.Streams = append(out.Streams, s)
		}
	}
	for _, st := range mon.Connectors.Status() {
		if troubled(st) || st.DeadLetters > 0 {
			out.Connectors = append(out.Connectors, st)
		}
	}
	return out, nil
}

// newestRecord returns the number of partitions whose primary is here, and the tick of a stream's newest record in them. Without records, that
// is the tick at which the stream was created.
func (mon *Monitor) newestRecord(c *catalogcache.Snapshot, d *internalv1.StreamDef) (partitions int, tick ids.Tick) {
	tick = ids.Tick(d.CreatedTick)
	for _, p := range c.State.Partitions {
		if ids.NodeID(p.Primary) != mon.Self {
			continue
		}
		settled := true
		for _, id := range append([]uint64{uint64(catalogcache.RecordsOf(d.Stream))}, c.LogOf(d.Stream).Topic.GetLanes()...) {
			end, err := mon.Logs.End(ids.PartitionID(p.Id), ids.StreamID(id))
			if settled = settled && err == nil && end.Established; !settled {
				break // the new primary may not know all its records yet
			}
			tick = max(tick, end.LastTick)
		}
		if settled {
			partitions++
		}
	}
	return partitions, tick
}

// troubled reports whether a source or sink is failing, which includes restarting after a recent error.
func troubled(st *internalv1.ConnectorStatus) bool {
	again := st.State == connect.Starting && st.Retries > 0 && time.Since(time.UnixMicro(st.ErrorUs)) < 2*time.Minute
	return st.State == connect.Away || st.State == connect.Failed || again
}

// quietAfter returns how long a stream may go without records, or 0 for no limit.
func quietAfter(s *streamv1.Stream) time.Duration {
	return time.Duration(s.QuietAfterUs) * time.Microsecond
}
