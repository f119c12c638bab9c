package monitor

import (
	"cmp"
	"slices"
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/ring"
	"github.com/millrace/millrace/service/health"
)

// archiveFacts combines the nodes' reports on tiered storage, which are in the members' order.
func archiveFacts(c *catalogcache.Snapshot, reports []*internalv1.HealthResponse) (archives []health.Archive, damage []health.Damage) {
	for i, h := range reports {
		t := h.GetTiering()
		if t == nil {
			continue
		}
		archives = append(archives, health.Archive{Node: c.State.Members[i].Name, Stalled: time.Duration(t.StalledUs) * time.Microsecond, Error: t.Error, Undeleted: t.DeletionError})
		for j, d := range slices.Concat(t.Damage, t.Cold) {
			log, whole := c.Streams[ids.StreamID(d.Stream)], c.Streams[ids.StreamID(c.Whole(d.Stream))]
			if log == nil || whole == nil {
				continue
			}
			p := int(d.Partition)
			if topic := log.Stream.Topic; topic != nil { // users know the topic's own partition numbers
				p, _ = ring.TopicOf(topic).Partition(ids.PartitionID(p), int(topic.Lane))
			}
			damage = append(damage, health.Damage{Stream: whole.Stream.Name, Partition: p, First: d.First, Last: d.End - 1, Error: d.Error, Cold: j >= len(t.Damage)})
		}
	}
	slices.SortFunc(damage, func(a, b health.Damage) int {
		return cmp.Or(cmp.Compare(a.Stream, b.Stream), cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.First, b.First))
	})
	return archives, slices.Compact(damage)
}

// reportArchive reports the metrics of tiered storage.
func (mon *Monitor) reportArchive(s *Scrape) {
	load, status := mon.Logs.Load(), mon.Logs.Tiering().Status()
	s.Put("archive_backlog_bytes", float64(status.BacklogBytes))
	s.Put("archive_stalled_seconds", float64(status.StalledUs)/1e6)
	s.Put("archive_damaged_ranges", float64(len(status.Damage)))
	s.Put("archive_uploaded_segments_total", float64(load.SegmentsUploaded))
	s.Put("archive_uploaded_bytes_total", float64(load.BytesUploaded))
	s.Put("archive_fetched_blocks_total", float64(load.BlocksFetched))
	s.Put("archive_fetched_bytes_total", float64(load.BytesFetched))
	s.Put("archive_errors_total", float64(load.ArchiveErrors))
}
