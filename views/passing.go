package views

import (
	"slices"
	"time"

	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// tellAllEvery is how often another node is told how far all outputs are: it may have heard of records of which this one hasn't, and wait.
const tellAllEvery = 250 * time.Millisecond

// passing tells another node up to which ticks the outputs of stages that it reads are complete, unless it can tell by itself (silence.go). The
// outlet's mu guards it.
type passing struct {
	board  *board
	infers bool // see Hello

	feeds   map[*sourcePlan][]*outFeed
	due     []*outFeed // those that weren't told as far as they have to, as of rises
	rises   uint64     // of the board
	stale   bool       // feeds have come or gone since
	toldAll time.Time
}

func (p *passing) add(f *outFeed) {
	if p.feeds == nil {
		p.feeds = map[*sourcePlan][]*outFeed{}
	}
	s := f.reader.source.plan
	p.feeds[s], p.stale = append(p.feeds[s], f), true
}

func (p *passing) remove(f *outFeed) {
	s := f.reader.source.plan
	if p.feeds[s] = slices.DeleteFunc(p.feeds[s], func(o *outFeed) bool { return o == f }); len(p.feeds[s]) == 0 {
		delete(p.feeds, s)
	}
	p.due, p.stale = nil, true
}

// news returns what there is to tell. The steps of a feed that it tells of have left its queue.
func (p *passing) news() (out []*internalv1.Passed) {
	all := time.Since(p.toldAll) >= tellAllEvery
	if rises := p.board.rises.Load(); all || p.stale || rises != p.rises {
		p.rises, p.stale = rises, false
		p.findDue(all)
	}
	p.due = slices.DeleteFunc(p.due, func(f *outFeed) bool {
		done, last := f.reader.source.up.output()
		if done > f.passed && len(f.queue) == 0 && ids.Tick(f.reader.through.Load()) >= last {
			f.passed = done
			i := slices.IndexFunc(out, func(m *internalv1.Passed) bool { return m.Tick == uint64(done) })
			if i < 0 {
				i, out = len(out), append(out, &internalv1.Passed{Tick: uint64(done)})
			}
			out[i].Feeds = append(out[i].Feeds, f.id)
		}
		return f.passed >= f.silent
	})
	return out
}

func (p *passing) findDue(all bool) {
	if all {
		p.toldAll = time.Now()
	}
	p.due = p.due[:0]
	for s, feeds := range p.feeds {
		silent := maxTick
		if p.infers {
			silent, _ = s.silence(p.board)
		}
		for _, f := range feeds {
			if f.silent = silent; all || f.passed < silent {
				p.due = append(p.due, f)
			}
		}
	}
}
