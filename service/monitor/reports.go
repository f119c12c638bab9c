package monitor

import (
	"context"
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/deadletters"
	"github.com/millrace/millrace/cluster/ingest"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/replica"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/service/connectors"
	"github.com/millrace/millrace/service/health"
	"github.com/millrace/millrace/storage"
	"github.com/millrace/millrace/views"
)

// reportLogs reports the metrics of appends and of the stores.
func (mon *Monitor) reportLogs(s *Scrape) {
	load := mon.Logs.Load()
	s.Put("appends_total", float64(load.Appends))
	refused := map[string]uint64{ingest.ReasonOverloaded: 0, storage.ReasonDiskFull: 0, ingest.ReasonNoPrimary: 0} // start at zero, so that rate() sees the first refusal
	for _, counts := range []map[string]uint64{mon.Metrics.Refusals.All(), mon.Logs.Refusals()} {
		for reason, count := range counts {
			refused[reason] += count
		}
	}
	for reason, count := range refused {
		s.Put("appends_refused_total", float64(count), reason)
	}
	s.Put("append_pending_bytes", float64(load.PendingBytes))
	s.Put("compactions_total", float64(load.Compactions))
	s.Put("compaction_copied_records_total", float64(load.CopiedRecords))
	s.Put("compaction_removed_bytes_total", float64(load.CompactedBytes))
	mon.reportArchive(s)
	log := mon.LogStore.Metrics()
	s.Put("log_fsyncs_total", float64(log.Syncs))
	s.Put("log_fsync_seconds_total", log.SyncTime.Seconds())
	s.Put("disk_free_bytes", float64(log.DiskFreeBytes))
	s.Put("disk_reserve_bytes", float64(log.DiskReserveBytes))
	for name, m := range map[string]storage.Metrics{"log": log, "state": mon.StateStore.Metrics()} {
		s.Put("disk_bytes", float64(m.DiskBytes), name)
		s.Put("disk_refused_total", float64(m.SpaceRefused), name)
		s.Put("compaction_debt_bytes", float64(m.CompactionDebt), name)
		s.Put("commit_waits_total", float64(m.CommitWaits), name)
	}
}

// reportShipping reports the metrics of shipping view state to other replicas.
func (mon *Monitor) reportShipping(s *Scrape) {
	ship := mon.Views.ShipMetrics()
	s.Put("ship_sent_bytes_total", float64(ship.SentBytes))
	s.Put("ship_copied_bytes_total", float64(ship.CopiedBytes))
	s.Put("ship_received_bytes_total", float64(ship.ReceivedBytes))
	s.Put("ship_lag_seconds", ship.Lag.Seconds())
	s.Put("ship_replicas_behind", float64(ship.Behind))
	s.Put("ship_backlog_bytes", float64(ship.BacklogBytes))
}

// reportCluster reports this node's roles. The leader also reports the state of all nodes and partitions, since a failed node cannot.
func (mon *Monitor) reportCluster(s *Scrape) {
	tick, _ := mon.Coord.LastTick()
	s.Put("tick_microseconds", float64(tick))
	s.Put("backup_last_success_timestamp_seconds", mon.Backups.LastBackup())
	roles, held := map[string]int{}, 0
	for _, r := range mon.Logs.Status() {
		roles[r.Role.String()]++
		if r.Held {
			held++
		}
		if r.Role == replica.RolePrimary {
			s.Put("partition_end_bytes", float64(r.EndBytes), strconv.Itoa(int(r.Partition)))
		}
	}
	s.Put("replicas_held", float64(held))
	for role, count := range roles {
		s.Put("partitions", float64(count), role)
	}
	if !mon.Coord.IsLeader() {
		s.Put("leader", 0)
		return
	}
	s.Put("leader", 1)
	overview, err := mon.overviewOf(context.Background())
	if err != nil {
		return // this node is no longer the leader
	}
	f := health.Facts{Replicas: int(s.catalog.State.Replicas), Nodes: nodeFacts(s.catalog, overview, nil)}
	nodes := map[string]int{}
	for _, state := range []internalv1.MemberState{internalv1.MemberState_MEMBER_STATE_JOINING, internalv1.MemberState_MEMBER_STATE_ALIVE,
		internalv1.MemberState_MEMBER_STATE_SUSPECT, internalv1.MemberState_MEMBER_STATE_DEAD, internalv1.MemberState_MEMBER_STATE_DRAINING,
		internalv1.MemberState_MEMBER_STATE_DRAINED} {
		nodes[stateName(state)] = 0
	}
	for _, m := range f.Nodes {
		nodes[m.State]++
	}
	for state, count := range nodes {
		s.Put("cluster_nodes", float64(count), state)
	}
	partitions := map[string]int{health.Whole: 0, health.UnderReplicated: 0, health.Refusing: 0}
	for _, p := range partitionFacts(s.catalog, overview) {
		partitions[p.State(f.Wanted())]++
	}
	for state, count := range partitions {
		s.Put("cluster_partitions", float64(count), state)
	}
}

// reportObjects reports the metrics of streams and views.
func (mon *Monitor) reportObjects(s *Scrape) {
	s.totals = mon.totals()
	mon.Metrics.chooseLabels(s.catalog, s.totals)
	mon.reportStreams(s)
	mon.reportViews(s)
}

func (mon *Monitor) reportStreams(s *Scrape) {
	m := mon.Metrics
	records, bytes, archived, dead := map[string]float64{}, map[string]float64{}, map[string]float64{}, map[string]float64{}
	ctx, cancel := context.WithTimeout(context.Background(), deadletters.CountTimeout) // for all streams together
	defer cancel()
	for id, d := range s.catalog.Streams {
		if d.Internal {
			continue
		}
		label := m.streams.of(ids.StreamID(s.catalog.Whole(uint64(id))))
		m.accumulate("stream_appended_records_total", id, label, s.totals.taken[id].Records)
		m.accumulate("stream_appended_bytes_total", id, label, s.totals.taken[id].Bytes)
		records[label] += 0 // create the series
		bytes[label] += 0
		dead[label] += 0
		for _, p := range s.catalog.State.Partitions {
			if ids.NodeID(p.Primary) != mon.Self {
				continue
			}
			end, err := mon.Logs.End(ids.PartitionID(p.Id), catalogcache.RecordsOf(d.Stream))
			if err != nil {
				continue // the partition is moving
			}
			records[label] += float64(end.End - end.Start)
			if usage, err := mon.Logs.Tiering().Usage(ids.PartitionID(p.Id), catalogcache.RecordsOf(d.Stream)); err == nil {
				bytes[label] += float64(usage.Total)
				archived[label] += float64(usage.Archived)
			}
			if !catalogcache.AlwaysDecodes(d.Stream) && end.End > end.Start {
				if letters, _, err := mon.DeadLetters.Count(ctx, ids.PartitionID(p.Id), d.Stream, end); err == nil {
					dead[label] += float64(letters)
				}
			}
		}
		m.accumulate("stream_dead_records_total", id, label, s.totals.dead[id])
	}
	mon.reportQuiet(s)
	for label := range records {
		s.Put("stream_records", records[label], label)
		s.Put("stream_bytes", bytes[label], label)
		s.Put("stream_archived_bytes", archived[label], label)
		s.Put("stream_dead_records", dead[label], label)
	}
	mon.reportCounters(s, "stream_appended_records_total", "stream_appended_bytes_total", "stream_dead_records_total")
}

// reportQuiet reports how long each stream with a quiet_after limit has had no records, for at most maxLabels streams.
func (mon *Monitor) reportQuiet(s *Scrape) {
	newest, _ := mon.Coord.LastTick()
	reported := 0
	for _, d := range s.catalog.State.Streams {
		after := quietAfter(d.Stream)
		if after == 0 || catalogcache.IsLane(d) || reported == maxLabels {
			continue
		}
		reported++
		s.Put("stream_quiet_after_seconds", after.Seconds(), d.Stream.Name)
		if partitions, last := mon.newestRecord(s.catalog, d); partitions > 0 {
			s.Put("stream_quiet_seconds", lagSeconds(newest, last), d.Stream.Name)
		}
	}
}

func (mon *Monitor) reportViews(s *Scrape) {
	m := mon.Metrics
	type sums struct{ tick, lag, rows, state, queued float64 }
	by := map[string]*sums{}
	states := map[string]int{views.StateLive: 0, views.StateBackfilling: 0, views.StateHeld: 0, views.StateFailed: 0, views.StatePaused: 0}
	for _, v := range s.totals.views {
		d := s.catalog.Views[v.View]
		if !hasMetrics(s.catalog, d) {
			continue
		}
		label := m.views.of(v.View)
		m.accumulate("view_errors_total", v.View, label, v.Errors)
		m.accumulate("view_late_total", v.View, label, v.Late)
		m.accumulate("view_busy_seconds_total", v.View, label, uint64(v.Busy))
		if by[label] == nil {
			by[label] = &sums{tick: float64(v.Tick), lag: -1}
		}
		states[v.State]++
		x := by[label]
		x.tick = min(x.tick, float64(v.Tick))
		if v.State == views.StateLive { // other views lag by design, or have no tick
			x.lag = max(x.lag, mon.Applied.Clock.Lag(v.Tick).Seconds())
		}
		x.rows += float64(v.Rows)
		x.state += float64(v.StateBytes)
		x.queued += float64(v.Queued)
	}
	for label, x := range by {
		s.Put("view_tick_microseconds", x.tick, label)
		if x.lag >= 0 {
			s.Put("view_lag_seconds", x.lag, label)
		}
		s.Put("view_rows", x.rows, label)
		s.Put("view_state_bytes", x.state, label)
		s.Put("view_queued_bytes", x.queued, label)
	}
	for state, count := range states {
		s.Put("views", float64(count), state)
	}
	mon.reportCounters(s, "view_errors_total", "view_late_total", "view_busy_seconds_total")
}

// reportCounters reports counters that were accumulated by label.
func (mon *Monitor) reportCounters(s *Scrape, names ...string) {
	for _, name := range names {
		for label, count := range mon.Metrics.sums(name) {
			v := float64(count)
			if strings.HasSuffix(name, "_seconds_total") { // kept as nanoseconds
				v = time.Duration(count).Seconds()
			}
			s.Put(name, v, label)
		}
	}
}

// reportConnectors reports the metrics of at most maxLabels of the sources and sinks that run here.
func (mon *Monitor) reportConnectors(s *Scrape) {
	sources, sinks := connectors.ConnectedIn(s.catalog)
	here := map[uint64]*connectors.Connected{}
	for _, x := range append(sources, sinks...) {
		here[x.Status.Object] = x
	}
	reported, now := 0, mon.Logs.Time()
	for _, st := range mon.Connectors.Status() {
		x := here[st.Object]
		if x == nil || reported == maxLabels {
			continue // it was dropped a moment ago
		}
		reported++
		x.Status = st
		if x.Sink {
			s.Put("connector_held_bytes", float64(st.HeldBytes), x.Name, x.Kind())
		}
		if st.State == "" {
			continue // another node runs it
		}
		up := 1.0
		if troubled(st) {
			up = 0
		}
		s.Put("connector_up", up, x.Name, x.Kind())
		s.Put("connector_rows_total", float64(st.Rows), x.Name, x.Kind())
		s.Put("connector_retries_total", float64(st.Retries), x.Name, x.Kind())
		if st.Behind >= 0 && !x.Sink {
			s.Put("connector_behind_records", float64(st.Behind), x.Name, x.Kind())
		}
		if us := x.Behind(now); us >= 0 {
			s.Put("connector_behind_seconds", time.Duration(us*1000).Seconds(), x.Name, x.Kind())
		}
		if x.Sink {
			s.Put("connector_refused_total", float64(st.Refused), x.Name, x.Kind())
		}
	}
}
