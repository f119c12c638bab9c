package node

import (
	"context"
	"runtime"
	"time"

	"github.com/millrace/millrace/coordinator"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

const (
	vitalsEvery = time.Second
	// usageEvery is how often the CPU time and the size of the stores are read. That costs more, and the leader acts on them only slowly.
	usageEvery = 5 * time.Second
)

// measureVitals keeps n.vitals current until ctx ends. A report must not wait for a store or a socket, so it only reads the result.
func (n *Node) measureVitals(ctx context.Context) error {
	turn := n.chores.Every(vitalsEvery)
	defer turn.Stop()
	processors := runtime.GOMAXPROCS(0) // an idle node lowers it later
	var cpuShare float32
	var dataBytes uint64
	measured, cpu := time.Now(), n.processCPU()
	for turn.Await(ctx) == nil {
		if !n.applied.HasPeers() {
			continue
		}
		if elapsed := time.Since(measured); elapsed >= usageEvery {
			before := cpu
			measured, cpu = time.Now(), n.processCPU()
			cpuShare = float32(max(cpu-before, 0).Seconds() / elapsed.Seconds() / float64(processors))
			dataBytes = n.stores.log.Metrics().DiskBytes + n.stores.state.Metrics().DiskBytes
		}
		v := &coordinator.Vitals{CPU: cpuShare}
		v.Unreached, v.Loss = n.peers.Links()
		if free, reserve := n.stores.log.Space(); free > 0 || n.stores.log.Short() {
			v.Disk = &internalv1.DiskSpace{FreeBytes: free, ReserveBytes: reserve, DataBytes: dataBytes}
		}
		n.vitals.Store(v)
	}
	return nil
}
