package monitor

import (
	"context"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/millrace/millrace/cluster/peers"
	"github.com/millrace/millrace/proto/internalv1"
)

// processors is read at the start, because the node has fewer at rest and spare ones under load.
var processors = runtime.GOMAXPROCS(0)

// Resources returns the resource use of every node that answers.
func (mon *Monitor) Resources(ctx context.Context) peers.Answers[internalv1.ResourcesResponse] {
	return peers.AskByName(ctx, mon.Peers, mon.Applied.Snapshot(), func(ctx context.Context, client internalv1.QueryClient) (*internalv1.ResourcesResponse, error) {
		if client == nil {
			return mon.LocalResources(), nil
		}
		return client.Resources(ctx, &internalv1.ResourcesRequest{})
	})
}

// LocalResources returns this node's resource use.
func (mon *Monitor) LocalResources() *internalv1.ResourcesResponse {
	out := &internalv1.ResourcesResponse{
		Cpu: mon.cpu.read(mon.Started), Cpus: uint32(processors), MemoryBytes: residentBytes(), MemoryLimitBytes: uint64(mon.MemoryLimit),
		StartedUs: mon.Started.UnixMicro(),
	}
	if disk, err := vfs.Default.GetDiskUsage(mon.DataDir); err == nil {
		out.DiskFreeBytes, out.DiskBytes = disk.AvailBytes, disk.TotalBytes
	}
	if mon.Security.Certs != nil {
		st := mon.Security.Certs.Status()
		out.CertificateExpiresUs = slices.MinFunc([]time.Time{st.Authority, st.Node, st.Server}, time.Time.Compare).UnixMicro()
	}
	return out
}

// cpuInterval is the shortest time over which CPU use is averaged.
const cpuInterval = time.Second

// cpuMeter measures the CPU use of the process between two readings.
type cpuMeter struct {
	mu    sync.Mutex
	at    time.Time // of the last reading
	used  time.Duration
	cores float64
}

// read returns the number of cores in use, or nil if the operating system does not report it. The first reading covers the time since started.
func (m *cpuMeter) read(started time.Time) *float64 {
	used, ok := processCPUTime()
	if !ok {
		return nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	first := m.at.IsZero()
	if first {
		m.at = started
	}
	if elapsed := time.Since(m.at); first || elapsed >= cpuInterval {
		m.cores = (used - m.used).Seconds() / max(elapsed, cpuInterval).Seconds()
		m.at, m.used = time.Now(), used
	}
	return new(m.cores)
}
