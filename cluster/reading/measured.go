package reading

import (
	"fmt"
	"strings"
	"sync"

	"github.com/millrace/millrace/dataflow/columnscan"
	"github.com/millrace/millrace/plan"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// Measured is how many rows each operator of a query gave.
type Measured struct {
	mu          sync.Mutex
	Stages      map[int][]uint64 // by stage, then by operator
	Nodes       int              // that have run the joins and groupings; 0 if the gateway has
	Spilled     int64            // the size of the gateway's temporary file, in bytes
	scans       map[int]*internalv1.ScanCounts
	joinFilters map[int][]string // by stage, the filtered columns
}

func (m *Measured) add(stage int, rows []uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.Stages[stage] = AddUp(m.Stages[stage], rows)
}

// AddUp adds the figures of each operator, and returns sum, which may be shorter than more.
func AddUp(sum, more []uint64) []uint64 {
	for i, n := range more {
		if i == len(sum) {
			sum = append(sum, 0)
		}
		sum[i] += n
	}
	return sum
}

// addScan adds what a stage's scan of a stream has read in some partitions. c may be nil.
func (m *Measured) addScan(stage int, c *internalv1.ScanCounts) {
	if c == nil {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.scans == nil {
		m.scans = map[int]*internalv1.ScanCounts{}
	}
	sum := m.scans[stage]
	if sum == nil {
		m.scans[stage] = c
		return
	}
	sum.PartitionsRead += c.PartitionsRead
	sum.PartitionsSkipped += c.PartitionsSkipped
	sum.BlocksRead += c.BlocksRead
	sum.BlocksSkipped += c.BlocksSkipped
	sum.BlocksCounted += c.BlocksCounted
	sum.RecordsRead += c.RecordsRead
	sum.BytesRead += c.BytesRead
	sum.ColumnFiles = AddUp(sum.ColumnFiles, c.ColumnFiles)
}

// noteFilters records the join filters that a plan's scans have.
func (m *Measured) noteFilters(p *plan.Plan) {
	if m.joinFilters == nil {
		m.joinFilters = map[int][]string{}
	}
	for stage := range len(p.Stages) - 1 {
		op := &p.Stages[stage].Ops[LeafOf(&p.Stages[stage])]
		for _, f := range op.Scan.JoinFilters {
			m.joinFilters[stage] = append(m.joinFilters[stage], op.Schema[f.Column].Name)
		}
	}
}

// ScanText describes what a stage has read and skipped, for EXPLAIN ANALYZE. It may be empty.
func (m *Measured) ScanText(stage int) string {
	var parts []string
	if columns := m.joinFilters[stage]; len(columns) > 0 {
		parts = append(parts, "join filters on "+strings.Join(columns, ", "))
	}
	c := m.scans[stage]
	if c.GetPartitionsRead()+c.GetPartitionsSkipped() > 0 { // of a stream
		parts = append(parts, countsText(c))
	}
	if files := columnFileText(c.GetColumnFiles()); files != "" {
		parts = append(parts, files)
	}
	return strings.Join(parts, "; ")
}

func countsText(c *internalv1.ScanCounts) string {
	counted := ""
	if c.BlocksCounted > 0 {
		counted = fmt.Sprintf(", %d counted without reading", c.BlocksCounted)
	}
	return fmt.Sprintf("partitions: %d read, %d skipped; blocks: %d read, %d skipped%s; %d records and %d bytes read",
		c.PartitionsRead, c.PartitionsSkipped, c.BlocksRead, c.BlocksSkipped, counted, c.RecordsRead, c.BytesRead)
}

var outcomeNames = [columnscan.Outcomes]string{
	columnscan.Read: "read", columnscan.ByRange: "skipped by minimum and maximum", columnscan.ByBloomFilter: "skipped by Bloom filter",
	columnscan.ByWords: "skipped by word index", columnscan.ByDictionary: "skipped by dictionary",
}

func columnFileText(counts []uint64) string {
	var parts []string
	for outcome, n := range counts[:min(len(counts), len(outcomeNames))] {
		if n > 0 || columnscan.Outcome(outcome) == columnscan.Read {
			parts = append(parts, fmt.Sprintf("%d %s", n, outcomeNames[outcome]))
		}
	}
	if len(parts) == 0 {
		return ""
	}
	return "column files: " + strings.Join(parts, ", ")
}
