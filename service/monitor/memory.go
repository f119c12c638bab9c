package monitor

import (
	"github.com/millrace/millrace/cluster/ingest"
	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/internal/resource"
)

// Memory is the components whose memory use is bounded by the node's budget.
type Memory struct {
	Ledger    func() resource.Ledger // with the current use
	Admission *ingest.Admission
	Queries   *reading.Memory
	Readers   *reading.Readers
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
	ledger := m.Ledger()
	s.Put("memory_limit_bytes", float64(ledger.Total))
	s.Put("memory_budget_bytes", float64(ledger.Total), "total")
	s.Put("memory_budget_bytes", float64(ledger.Heap), "heap")
	for _, a := range ledger.Accounts {
		s.Put("memory_budget_bytes", float64(a.Limit), a.Name)
		if a.Measured {
			s.Put("memory_used_bytes", float64(a.Used), a.Name)
		}
	}
}
