package partition

import (
	"time"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/replica"
)

// driver implements replica.Driver.
type driver struct{ h *Host }

func (d driver) Replica(p ids.PartitionID) replica.Handle {
	if hd := d.h.slot(p); hd != nil {
		return hd
	}
	return nil
}

func (d driver) Each(fn func(replica.Handle)) { d.h.all(func(hd *hosted) { fn(hd) }) }

func (d driver) Now() time.Duration { return d.h.now() }

func (d driver) PassedMicros() int64 { return d.h.clock.passed(d.h.cfg.Now().UnixMicro()) }

// The following methods implement replica.Handle.

func (hd *hosted) ID() ids.PartitionID { return hd.r.ID() }

func (hd *hosted) Log(stream ids.StreamID) (replica.LogState, error) {
	hd.mu.Lock()
	defer hd.mu.Unlock()
	return hd.r.Log(stream), hd.r.Readable()
}

func (hd *hosted) View(fn func(*replica.Replica)) {
	hd.mu.Lock()
	defer hd.mu.Unlock()
	fn(hd.r)
}

func (hd *hosted) Update(fn func(*replica.Replica)) { hd.host.do(hd, fn) }

func (hd *hosted) ReportDamage(err error) error { return hd.host.damaged(hd, err) }
