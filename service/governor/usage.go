package governor

import (
	"cmp"
	"context"
	"maps"
	"time"

	"github.com/millrace/millrace/cluster/peers"
	"github.com/millrace/millrace/internal/resource"
	"github.com/millrace/millrace/proto/internalv1"
)

// idleSampleInterval is the time between two samples while no decision depends on them.
const idleSampleInterval = 4 * time.Second

// sample is the counters at one moment. Rates are computed since the older of two samples, so they cover at least one interval.
type sample struct {
	at       time.Time
	cpu      cpuTimes
	diskFree int64
}

// takeSample takes a sample unless the last one is younger than interval.
func (s *Service) takeSample(d disk, interval time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Since(s.newer.at) < interval {
		return
	}
	next := sample{at: time.Now(), cpu: s.cpuTimes(), diskFree: d.free}
	if s.older, s.newer = s.newer, next; s.older.at.IsZero() {
		s.older = next
	}
}

// diskFall returns how many bytes per second the free space has lost between the samples.
func (s *Service) diskFall() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return int64(float64(s.older.diskFree-s.newer.diskFree) / max(s.newer.at.Sub(s.older.at), roundInterval/2).Seconds())
}

// LocalUsage returns what the consumers on this node use.
func (s *Service) LocalUsage() *internalv1.UsageResponse {
	s.mu.Lock()
	before := s.older
	s.mu.Unlock()
	seconds := max(time.Since(before.at), roundInterval/2).Seconds()
	out, times := &internalv1.UsageResponse{}, s.cpuTimes()
	cores := func(now, was cpuTime) float64 {
		return max(0, now.cpu-was.cpu).Seconds() / max(times.at.Sub(before.cpu.at), roundInterval/2).Seconds()
	}
	for _, u := range s.Views.Usages() {
		was, known := s.cpu.view(before.cpu, u.View)
		now, _ := s.cpu.view(times, u.View)
		one := usageOf(uint64(u.View), now.cpuTime, u.Usage)
		one.Cores, one.DiskBytes = cores(now.cpuTime, was.cpuTime), u.DiskBytes
		if known || u.CPU > 0 { // else it has only been loaded
			one.GrowthBytes = int64(float64(u.DiskBytes-was.diskBytes) / seconds)
		}
		out.Views = append(out.Views, one)
	}
	for role := range s.Resources.CPUByRole() { // it includes those that are newer than the times
		one := usageOf(role, times.roles[role], resource.Usage{})
		one.Cores = cores(times.roles[role], before.cpu.roles[role])
		out.Roles = append(out.Roles, one)
	}
	statements := maps.Clone(times.statements)
	for _, c := range s.Resources.Notable() {
		if c.Kind() == resource.Statement && c.ID() != 0 {
			out.Statements = append(out.Statements, usageOf(c.ID(), statements[c.ID()], c.Usage()))
			delete(statements, c.ID()) // its time includes all its consumers on this node
		}
	}
	return out
}

func usageOf(id uint64, t cpuTime, u resource.Usage) *internalv1.Usage {
	return &internalv1.Usage{Id: id, CpuUs: t.cpu.Microseconds(), WaitingUs: (t.elapsed - t.cpu).Microseconds(), MemoryBytes: u.Memory, PeakMemoryBytes: u.Peak}
}

// Usage returns LocalUsage of all nodes.
func (s *Service) Usage(ctx context.Context) peers.Answers[internalv1.UsageResponse] {
	return peers.AskByName(ctx, s.Peers, s.Applied.Snapshot(), func(ctx context.Context, client internalv1.QueryClient) (*internalv1.UsageResponse, error) {
		if client == nil {
			return s.LocalUsage(), nil
		}
		return client.Usage(ctx, &internalv1.UsageRequest{})
	})
}

// Sum adds up the reports of the nodes by ID. The peak memory is the highest on any node.
func Sum(byNode map[string]*internalv1.UsageResponse) (views, roles, statements map[uint64]*internalv1.Usage) {
	views, roles, statements = map[uint64]*internalv1.Usage{}, map[uint64]*internalv1.Usage{}, map[uint64]*internalv1.Usage{}
	add := func(to map[uint64]*internalv1.Usage, all []*internalv1.Usage) {
		for _, u := range all {
			sum := cmp.Or(to[u.Id], &internalv1.Usage{Id: u.Id})
			sum.CpuUs += u.CpuUs
			sum.WaitingUs += u.WaitingUs
			sum.Cores += u.Cores
			sum.MemoryBytes += u.MemoryBytes
			sum.PeakMemoryBytes = max(sum.PeakMemoryBytes, u.PeakMemoryBytes)
			sum.DiskBytes += u.DiskBytes
			sum.GrowthBytes += u.GrowthBytes
			to[u.Id] = sum
		}
	}
	for _, report := range byNode {
		add(views, report.Views)
		add(roles, report.Roles)
		add(statements, report.Statements)
	}
	return views, roles, statements
}
