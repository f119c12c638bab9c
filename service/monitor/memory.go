package monitor

import (
	"github.com/millrace/millrace/cluster/ingest"
	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/partition"
	"github.com/millrace/millrace/storage"
	"github.com/millrace/millrace/views"
)

// Memory is the components whose memory use is bounded by the node's budget.
type Memory struct {
	Budget     map[string]int64 // bytes, by the label of memory_budget_bytes
	Admission  *ingest.Admission
	Queries    *reading.Memory
	Readers    *reading.Readers
	Logs       *partition.Host
	Views      *views.Runtime
	LogStore   *storage.Store
	StateStore *storage.Store
}

// Report reports the budget and its use; pass it to Metrics.Add.
func (m Memory) Report(s *Scrape) {
	m.reportLimits(s)
	m.reportBudget(s)
}

// reportLimits reports how close the node is to its admission limits.
func (m Memory) reportLimits(s *Scrape) {
	s.Put("ingest_held_bytes", float64(m.Admission.Held()))
	s.Put("ingest_refused_total", float64(m.Admission.Refused()))
	s.Put("query_held_bytes", float64(m.Queries.Held()))
	s.Put("query_refused_total", float64(m.Queries.Refused.Load()))
	s.Put("readers", float64(m.Readers.Count()))
}

// reportBudget reports the parts of the memory budget and their use.
func (m Memory) reportBudget(s *Scrape) {
	s.Put("memory_limit_bytes", float64(m.Budget["total"]))
	for name, part := range m.Budget {
		s.Put("memory_budget_bytes", float64(part), name)
	}
	log, state, views := m.LogStore.Metrics(), m.StateStore.Metrics(), m.Views.Metrics()
	for name, used := range map[string]int64{
		"tables": int64(log.MemTableBytes + state.MemTableBytes), "block_cache": log.CacheBytes + state.CacheBytes, "decrypted": log.DecryptedBytes,
		"in_flight": m.Logs.Load().PendingBytes, "ingest": m.Admission.Held(), "dirty": views.DirtyBytes, "state": views.StateBytes,
		"decoded": views.DecodedBytes, "scratch": views.ScratchBytes, "backlog": m.Views.ShipMetrics().BacklogBytes, "queries": m.Queries.Held(),
	} {
		s.Put("memory_used_bytes", float64(used), name)
	}
}
