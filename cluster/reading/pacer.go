package reading

import (
	"context"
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

// pacer limits the processor time of summarizing and sealing, which one goroutine does.
type pacer struct {
	host *partition.Host
	idle func() float64 // see Deps.IdleProcessors
	part func() float64 // see resource.Governor.BackgroundPart

	load      partition.Load // at loadAt
	loadAt    time.Time
	share     float64       // of one processor
	workFrom  time.Time     // the end of the last pause
	sliceFrom time.Time     // the end of the last pause or rest
	rested    time.Duration // since workFrom
	turn      yield.Turn
}

// begin starts a piece of work.
func (p *pacer) begin() {
	now := time.Now()
	p.workFrom, p.sliceFrom, p.rested = now, now, 0
}

// step is called often during a piece of work, and lets other work run.
func (p *pacer) step() {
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

// pause sleeps in proportion to the work since the last pause.
func (p *pacer) pause(ctx context.Context) error {
	share := min(p.currentShare(), p.part())
	sleep := time.Duration(float64(time.Since(p.workFrom)-p.rested) * (1 - share) / share)
	err := retry.Pause(ctx, max(0, min(sleep, maintainEvery)-p.rested))
	p.begin()
	return err
}

// currentShare returns the part of one processor that the work may take now.
func (p *pacer) currentShare() float64 {
	if time.Since(p.loadAt) >= loadInterval || p.share == 0 {
		p.measure()
	}
	return p.share
}

func (p *pacer) measure() {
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
