package derived

import (
	"context"
	"runtime"
	"time"

	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/internal/yield"
	"github.com/millrace/millrace/partition"
)

const (
	// Above either rate per second, appends are frequent.
	busyBytes, busyAppends = 2 << 20, 500
	// busyShare is the share of the node's processors that background work gets in any case while appends are frequent, and quietShare
	// the share of one processor otherwise.
	busyShare, quietShare = 0.01, 0.5
	// While appends are frequent, it may also use idleShare of the idle processors beyond idleReserve, up to quietShare of one.
	idleShare, idleReserve = 0.25, 0.75
	// loadInterval is the least time between two measurements of the load.
	loadInterval = 250 * time.Millisecond
	// Below quietShare, work rests for sliceRest after each workSlice. A column file takes a tenth of a second or more, and occupying a processor
	// for that long would show in the tail latency of appends and views.
	workSlice, sliceRest = time.Millisecond, 3 * time.Millisecond
	// maxSlice bounds the work that one rest pays for while background work is slowed. A longer time was probably spent waiting.
	maxSlice = 10 * time.Millisecond
)

// processors is read at the start, because a node has only one under a light load.
var processors = runtime.GOMAXPROCS(0)

// Pacer limits the processor time of the paced builders.
type Pacer struct {
	host  *partition.Host
	idle  func() float64 // may be nil
	part  func() float64
	sleep func(context.Context, time.Duration) error

	load      partition.Load // at loadAt
	loadAt    time.Time
	share     float64       // of one processor
	workFrom  time.Time     // the end of the last pause
	sliceFrom time.Time     // the end of the last pause or rest
	rested    time.Duration // since workFrom
	turn      yield.Turn
	hurries   bool
}

// NewPacer returns a pacer. idle, unless it is nil, returns how many processors have been idle since its last call. part is
// resource.Governor.BackgroundPart.
func NewPacer(host *partition.Host, idle, part func() float64) *Pacer {
	return &Pacer{host: host, idle: idle, part: part, sleep: retry.Pause, loadAt: time.Now()}
}

// Begin starts a piece of work. With hurry, it does not yield to appends, which would otherwise fill the disk.
func (p *Pacer) Begin(hurry bool) {
	now := time.Now()
	p.workFrom, p.sliceFrom, p.rested, p.hurries = now, now, 0, hurry
}

// Step is called often during a piece of work, and lets other work run.
func (p *Pacer) Step() {
	if time.Since(p.sliceFrom) < workSlice || p.currentShare() >= quietShare && p.part() == 1 {
		p.turn.Check()
		return
	}
	from := time.Now()
	time.Sleep(max(sliceRest, time.Duration(float64(min(from.Sub(p.sliceFrom), maxSlice))*(1/p.part()-1))))
	p.turn.End()
	p.sliceFrom = time.Now()
	p.rested += p.sliceFrom.Sub(from)
}

// Pause sleeps in proportion to the work since the last pause.
func (p *Pacer) Pause(ctx context.Context) error {
	share := min(p.currentShare(), p.part())
	sleep := time.Duration(float64(time.Since(p.workFrom)-p.rested) * (1 - share) / share)
	err := p.sleep(ctx, max(0, min(sleep, passEvery)-p.rested))
	p.Begin(p.hurries)
	return err
}

// currentShare returns the part of one processor that the work may take now.
func (p *Pacer) currentShare() float64 {
	if time.Since(p.loadAt) >= loadInterval || p.share == 0 {
		p.measure()
	}
	if p.hurries {
		return max(p.share, quietShare)
	}
	return p.share
}

func (p *Pacer) measure() {
	load, seconds := p.host.Load(), time.Since(p.loadAt).Seconds()
	busy := float64(load.AppendBytes-p.load.AppendBytes) > busyBytes*seconds || float64(load.Appends-p.load.Appends) > busyAppends*seconds
	p.load, p.loadAt = load, time.Now()
	idle := 0.0
	if p.idle != nil {
		idle = p.idle()
	}
	switch {
	case busy:
		p.share = min(max(busyShare*float64(processors), idleShare*(idle-idleReserve)), quietShare)
	case idle >= idleReserve:
		p.share = 1
	default:
		p.share = quietShare
	}
}
