package exchange

import (
	"slices"
	"time"

	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/views/graph"
)

const (
	// tellAllEvery is how often another node is told how far all outputs are: it may have heard of records of which this one hasn't, and wait.
	tellAllEvery = time.Second
	// unwatchedGap is how far apart the ticks without records are that it is told of, for a view that goes by the time and that nobody watches.
	unwatchedGap = ids.Tick(100_000)
)

// passing tells another node up to which ticks the outputs of stages that it reads are complete, unless it can tell by itself (graph.Silence). The
// sender's mu guards it.
type passing struct {
	x *Exchange

	feeds   map[*graph.Source][]*outFeed
	logs    []causeLog // of the feeds; nil: some have come or gone
	due     []*outFeed // those that weren't told as far as they are owed
	rises   uint64     // of the closed ticks, when logs were looked at
	asOf    owing
	toldAll time.Time
}

// causeLog is a log with the sources whose output it may change.
type causeLog struct {
	id      ids.StreamID
	last    ids.Tick // with records, as far as the feeds are owed
	sources []*graph.Source
}

// owing is on what else it depends how far feeds have to be told.
type owing struct {
	watchings uint64   // of the exchange
	unwatched ids.Tick // a multiple of unwatchedGap
}

func (p *passing) add(f *outFeed) {
	if p.feeds == nil {
		p.feeds = map[*graph.Source][]*outFeed{}
	}
	s := f.reader.Source().Plan()
	p.feeds[s], p.logs = append(p.feeds[s], f), nil
}

func (p *passing) remove(f *outFeed) {
	s := f.reader.Source().Plan()
	if p.feeds[s] = slices.DeleteFunc(p.feeds[s], func(o *outFeed) bool { return o == f }); len(p.feeds[s]) == 0 {
		delete(p.feeds, s)
	}
	f.due, p.logs = false, nil
}

// news returns what there is to tell. The steps of a feed that it tells of have left its queue.
func (p *passing) news() (out []*internalv1.Passed) {
	p.findDue()
	p.due = slices.DeleteFunc(p.due, func(f *outFeed) bool {
		if !f.due { // it was removed
			return true
		}
		done, last := f.reader.Source().Upstream().Progress()
		if done > f.passed && len(f.queue) == 0 && f.reader.Delivered() >= last {
			f.passed = done
			i := slices.IndexFunc(out, func(m *internalv1.Passed) bool { return m.Tick == uint64(done) })
			if i < 0 {
				i, out = len(out), append(out, &internalv1.Passed{Tick: uint64(done)})
			}
			out[i].Feeds = append(out[i].Feeds, f.id)
		}
		f.due = f.passed < f.owed
		return !f.due
	})
	return out
}

// findDue looks at the feeds that may be owed more than before: with most ticks only at those whose logs have got records.
func (p *passing) findDue() {
	b := p.x.deps.Closed
	rises, now := b.DataVersion(), owing{p.x.watchings.Load(), b.Highest() / unwatchedGap * unwatchedGap}
	all := time.Since(p.toldAll) >= tellAllEvery
	if all {
		p.toldAll = time.Now()
	}
	if all || now != p.asOf || p.logs == nil {
		p.asOf = now
		for s := range p.feeds {
			p.owe(s, all)
		}
	}
	if p.logs == nil {
		p.logs = causeLogs(p.feeds)
	}
	if rises == p.rises {
		return
	}
	p.rises = rises
	for i := range p.logs {
		l := &p.logs[i]
		if last := b.LastData([]ids.StreamID{l.id}); last > l.last {
			l.last = last
			for _, s := range l.sources {
				p.owe(s, false)
			}
		}
	}
}

// owe notes how far the feeds of a source have to be told; with once, they are told once more in any case.
func (p *passing) owe(s *graph.Source, once bool) {
	silent := s.Silence(p.x.deps.Closed)
	owed := silent.After
	if owed > silent.Last && !p.feeds[s][0].reader.Source().Watched() {
		owed = min(owed, max(silent.Last, p.asOf.unwatched))
	}
	for _, f := range p.feeds[s] {
		if f.owed = owed; !f.due && (once || f.passed < owed) {
			f.due, p.due = true, append(p.due, f)
		}
	}
}

func causeLogs(feeds map[*graph.Source][]*outFeed) []causeLog {
	logs, at := []causeLog{}, map[ids.StreamID]int{}
	for s := range feeds {
		for _, id := range s.From.Logs() {
			i, ok := at[id]
			if !ok {
				i, at[id], logs = len(logs), len(logs), append(logs, causeLog{id: id})
			}
			logs[i].sources = append(logs[i].sources, s)
		}
	}
	return logs
}
