package views

import (
	"slices"
	"time"

	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

const (
	// tellAllEvery is how often another node is told how far all outputs are: it may have heard of records of which this one hasn't, and wait.
	tellAllEvery = 250 * time.Millisecond
	// unwatchedGap is how far apart the ticks without records are that it is told of, for a view that goes by the time and that nobody watches.
	unwatchedGap = ids.Tick(50_000)
)

// passing tells another node up to which ticks the outputs of stages that it reads are complete, unless it can tell by itself (silence.go). The
// outlet's mu guards it.
type passing struct {
	rt     *Runtime
	infers bool // see Hello

	feeds   map[*sourcePlan][]*outFeed
	due     []*outFeed // those that weren't told as far as they are owed
	asOf    owing      // zero: feeds have come or gone since
	toldAll time.Time
}

// owing is what it depends on how far feeds have to be told.
type owing struct {
	rises, watchings uint64   // of the board, and of the runtime
	unwatched        ids.Tick // a multiple of unwatchedGap
}

func (p *passing) add(f *outFeed) {
	if p.feeds == nil {
		p.feeds = map[*sourcePlan][]*outFeed{}
	}
	s := f.reader.source.plan
	p.feeds[s], p.asOf = append(p.feeds[s], f), owing{}
}

func (p *passing) remove(f *outFeed) {
	s := f.reader.source.plan
	if p.feeds[s] = slices.DeleteFunc(p.feeds[s], func(o *outFeed) bool { return o == f }); len(p.feeds[s]) == 0 {
		delete(p.feeds, s)
	}
	p.due, p.asOf = nil, owing{}
}

// news returns what there is to tell. The steps of a feed that it tells of have left its queue.
func (p *passing) news() (out []*internalv1.Passed) {
	all := time.Since(p.toldAll) >= tellAllEvery
	b := p.rt.board
	if now := (owing{b.rises.Load(), p.rt.watchings.Load(), b.highest() / unwatchedGap * unwatchedGap}); all || now != p.asOf {
		p.asOf = now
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
		return f.passed >= f.owed
	})
	return out
}

func (p *passing) findDue(all bool) {
	if all {
		p.toldAll = time.Now()
	}
	p.due = p.due[:0]
	for s, feeds := range p.feeds {
		owed := maxTick
		if p.infers {
			silent := s.silence(p.rt.board)
			if owed = silent.after; owed > silent.last && !s.view.watchers.any() {
				owed = min(owed, max(silent.last, p.asOf.unwatched))
			}
		}
		for _, f := range feeds {
			if f.owed = owed; all || f.passed < owed {
				p.due = append(p.due, f)
			}
		}
	}
}
