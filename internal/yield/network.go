package yield

import (
	"errors"
	"os"
	"runtime"
	"runtime/metrics"
	"sync"
	"syscall"
	"time"
)

// poller has Go look at the network while all processors are busy. A processor does that when it finds nothing to run, and
// after runtime.Gosched it finds who has called it. So one of them waits instead, for a pipe that it has just written to.
type poller struct {
	mu     sync.Mutex // held by who waits
	looked time.Time  // may be ahead: nobody waits before
	pipe   *pipe      // made when it is needed first
	sample [1]metrics.Sample
	broken bool // the system has no pipes that can be waited for
}

var network poller

// yield waits behind the network if that is due; false: it hasn't.
func (p *poller) yield(now time.Time) bool {
	if !p.mu.TryLock() {
		return false
	}
	defer p.mu.Unlock()
	if now.Sub(p.looked) < slice || p.broken {
		return false
	}
	if p.looked = now; !p.allBusy() { // a processor that is free waits for the network anyway, and would be woken for nothing
		return false
	}
	if p.pipe == nil {
		var err error
		if p.pipe, err = newPipe(); err != nil { // out of files, for now
			p.broken = errors.Is(err, os.ErrNoDeadline)
			return false
		}
	}
	p.broken = p.pipe.roundTrip() != nil
	// It has waited until nothing else could run. Where that is seldom, it must not be what it does most of the time.
	p.looked = now.Add(2 * time.Since(now))
	return true
}

// allBusy tells whether each processor runs a goroutine.
func (p *poller) allBusy() bool {
	p.sample[0].Name = "/sched/goroutines/running:goroutines"
	metrics.Read(p.sample[:])
	running := p.sample[0].Value
	return running.Kind() == metrics.KindUint64 && running.Uint64() >= uint64(runtime.GOMAXPROCS(0))
}

type pipe struct {
	r, w *os.File
	raw  syscall.RawConn // of r
}

func newPipe() (*pipe, error) {
	r, w, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	raw, err := r.SyscallConn()
	if err = errors.Join(err, r.SetReadDeadline(time.Time{})); err != nil { // only what Go polls has deadlines
		return nil, errors.Join(err, r.Close(), w.Close())
	}
	return &pipe{r, w, raw}, nil
}

// roundTrip writes a byte, and reads it once Go's poller has told of it.
func (p *pipe) roundTrip() error {
	var b [1]byte
	var written bool
	var failed error
	err := p.raw.Read(func(uintptr) (done bool) {
		if written {
			return true
		}
		written = true
		_, failed = p.w.Write(b[:])
		return failed != nil
	})
	if err = errors.Join(err, failed); err == nil {
		_, err = p.r.Read(b[:])
	}
	return err
}
