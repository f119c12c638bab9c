package replica

import (
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/internal/batchtest"
	"github.com/millrace/millrace/partition/logformat"
)

// simCommits are transactions of this cluster's own, of which the simulated partition is one of several. The others are only a bound that they may
// have answered with. What is decided is never lost; who tells the partition may come late, come twice, or ask the wrong node.
type simCommits struct {
	s     *sim
	rng   *rand.Rand // of its own: schedules without transactions stay what they are
	all   []*simCommit
	quota int
	tries int  // more, to end producers' transactions
	ends  bool // some end them
	claim bool // some have claims
	slow  bool // who has claims hears late how he ends: others come meanwhile, also to another primary
}

type simCommit struct {
	id      uint64
	batches []ids.StreamID
	sent    int
	acked   []AppendResult
	failed  bool
	decided bool
	tick    ids.Tick // 0: aborted
	ended   bool     // and the partition has said so
	marked  map[ids.StreamID]bool
	claims  *Claims          // nil: none
	held    [2]logformat.LSN // in simClaimsLog: of the batch with its claims, and of the marker
	ending  *simEnding       // nil: it has records itself
}

// simClaimsLog is the stream that claims come with; simFacts is how many facts there are.
const (
	simClaimsLog = 3
	simFacts     = 3
)

func newSimCommits(s *sim, seed uint64) *simCommits {
	return &simCommits{s: s, rng: rand.New(rand.NewPCG(seed, 8)), quota: 40, ends: seed%8 == 1, claim: seed%8 == 5, slow: seed%16 == 5}
}

// pending tells whether some haven't ended.
func (c *simCommits) pending() bool {
	return c != nil && slices.ContainsFunc(c.all, func(x *simCommit) bool { return !x.ended })
}

// step does something for a transaction, in so many of a hundred cases.
func (c *simCommits) step(percent int) {
	if c == nil || c.rng.IntN(100) >= percent {
		return
	}
	if c.quota > 0 && !c.s.healing && c.rng.IntN(100) < 30 {
		c.quota--
		x := &simCommit{id: uint64(1000 + c.quota), marked: map[ids.StreamID]bool{}}
		for range 1 + c.rng.IntN(3) {
			x.batches = append(x.batches, ids.StreamID(1+c.rng.IntN(2)))
		}
		slices.Sort(x.batches)
		if c.claim && c.rng.IntN(100) < 60 {
			x.batches = append(x.batches, simClaimsLog)
			x.claims = &Claims{}
			for f := range uint64(simFacts) {
				if c.rng.IntN(100) < 40 {
					x.claims.Relies = append(x.claims.Relies, f)
				}
				if c.rng.IntN(100) < 40 {
					x.claims.Breaks = append(x.claims.Breaks, f)
				}
			}
		}
		if c.ends && c.rng.IntN(100) < 40 {
			c.newEnding(x)
		}
		c.all = append(c.all, x)
	}
	open := slices.DeleteFunc(slices.Clone(c.all), func(x *simCommit) bool { return x.ended })
	if len(open) == 0 {
		return
	}
	x := open[c.rng.IntN(len(open))]
	n := c.s.node(ids.NodeID(c.s.last().Partitions[0].Primary))
	if c.rng.IntN(100) < 15 && !c.s.healing {
		n = c.s.nodes[c.rng.IntN(len(c.s.nodes))]
	}
	switch {
	case x.ending != nil && len(x.ending.written) < len(x.ending.streams):
		x.ending.write(c, n)
	case x.decided && c.slow && x.claims != nil && !c.s.healing && c.rng.IntN(100) < 95:
	case x.decided:
		c.tell(n, x)
	case x.failed:
		c.decide(x, 0)
	case x.sent < len(x.batches):
		c.send(n, x)
	case len(x.acked) == len(x.batches):
		// Another partition's bound may be as new as the newest tick.
		tick := c.s.tick - min(ids.Tick(c.rng.IntN(20)), c.s.tick)
		for _, a := range x.acked {
			tick = max(tick, a.Bound)
		}
		if c.rng.IntN(100) < 20 {
			tick = 0
		}
		c.decide(x, tick)
	default: // an answer was lost
		x.failed = c.rng.IntN(100) < 5
	}
}

// send appends the next batch.
func (c *simCommits) send(n *simNode, x *simCommit) {
	if !n.up || n.r == nil {
		return
	}
	i := x.sent
	x.sent++
	b := batchtest.Native(1, 1, fmt.Sprintf("transaction %d/%d", x.id, i))
	last := i+1 == len(x.batches) || x.batches[i+1] != x.batches[i]
	q := &Request{Header: logformat.Header{
		Stream: x.batches[i], Count: 1, Producer: x.id, Flags: logformat.FlagTransactional, Uncompressed: b.UncompressedBytes, PayloadLen: uint32(len(b.Payload)), PayloadCRC: b.Crc32C,
	}, Payload: b.Payload, Prepares: last, ArrivalMicros: int64(c.s.tick)}
	if x.claims != nil && x.batches[i] == simClaimsLog {
		x.claims.Since = c.s.closed // what is read later is known at a tick that closes until then
		q.Claims = x.claims
	}
	q.Done = func(res AppendResult, err error) {
		if err != nil {
			x.failed = true
			return
		}
		if last && res.Bound == 0 {
			c.s.violated("one-tick", "%s has prepared transaction %d without a bound", n.id, x.id)
		}
		x.acked = append(x.acked, res)
	}
	n.r.Sequencer().Append(c.s.now, q)
	n.drain()
}

// decide ends a transaction; who comes second finds it decided.
func (c *simCommits) decide(x *simCommit, tick ids.Tick) {
	if x.decided {
		return
	}
	if x.decided, x.tick = true, tick; x.ending != nil {
		if x.ending.tick = tick; tick == 0 {
			c.again(x.ending)
		}
	}
	c.s.trace("transaction %d counts from tick %d on", x.id, tick)
	if tick != 0 && tick <= c.s.closed {
		c.s.violated("one-tick", "transaction %d counts from tick %d on, %d is closed", x.id, tick, c.s.closed)
	}
}

func (c *simCommits) find(id uint64) *simCommit {
	return c.all[slices.IndexFunc(c.all, func(x *simCommit) bool { return x.id == id })]
}

// asked is a partition's question how a transaction ends: it is aborted, unless it is decided.
func (c *simCommits) asked(id uint64) {
	x := c.find(id)
	c.decide(x, 0)
	x.ended = false // also if it was taken for ended: a batch may have come late
}

func (c *simCommits) tell(n *simNode, x *simCommit) {
	if !n.up || n.r == nil {
		return
	}
	since := ids.Epoch(0)
	for _, a := range x.acked {
		since = max(since, a.Epoch)
	}
	var markers []*Request
	if x.ending != nil && x.tick != 0 {
		markers = x.ending.markers()
	}
	n.r.Sequencer().EndTransaction(c.s.now, x.id, x.tick, since, markers, func(_ AppendResult, err error) {
		all := len(markers) == 0 || len(x.ending.told) == len(markers) // else they are told again
		x.ended = x.ended || err == nil && all && (x.tick == 0 || len(x.marked) > 0)
		if err == nil && x.tick != 0 && len(x.marked) == 0 {
			c.s.violated("one-tick", "%s says that transaction %d has ended, which hasn't", n.id, x.id)
		}
	})
	n.drain()
}

// noteCommitted: a marker is stamped with the tick that was decided.
func (c *simCommits) noteCommitted(h *logformat.Header) {
	if c == nil {
		return
	}
	if c.noteEnding(h); !h.InClusterTxn() {
		return
	}
	x := c.find(h.Producer)
	if !h.Flags.Has(logformat.FlagControl) {
		if h.Stream == simClaimsLog {
			x.held[0] = h.LSN
		}
		return
	}
	if h.Stream == simClaimsLog && x.claims != nil {
		x.held[1] = h.LSN
		c.checkClaims(x)
	}
	x.marked[h.Stream] = true
	if commits := h.Flags.Has(logformat.FlagCommits); !x.decided || commits != (x.tick != 0) || commits && h.Tick != x.tick {
		c.s.violated("one-tick", "transaction %d ends at tick %d (commits: %v), decided was %v, tick %d", x.id, h.Tick, commits, x.decided, x.tick)
	}
}

// noteClosing: when a tick closes, what counts from there on is there as a whole, and what was prepared with such a bound has ended.
func (c *simCommits) noteClosing(n *simNode, t ids.Tick) {
	if c == nil {
		return
	}
	for _, x := range c.all {
		x.ending.checkClosing(c, n, t)
		// The next primary would find it open, and go back to its bound.
		if len(x.marked) == 0 && slices.ContainsFunc(x.acked, func(a AppendResult) bool { return a.Bound != 0 && a.Bound <= t }) {
			c.s.violated("one-tick", "%s closes tick %d before the end of transaction %d, which was prepared with a bound that isn't higher", n.id, t, x.id)
		}
		for _, stream := range x.batches {
			if x.decided && x.tick != 0 && x.tick <= t && !x.marked[stream] {
				c.s.violated("one-tick", "%s closes tick %d without transaction %d in stream %d, which counts from %d on", n.id, t, x.id, stream, x.tick)
			}
		}
	}
}

// checkClaims: while a transaction relies on a fact, nobody breaks it, nor has since the tick as of which it knew it.
func (c *simCommits) checkClaims(x *simCommit) {
	for _, o := range c.all {
		if o == x || o.held[1] == 0 || o.tick == 0 || x.tick == 0 {
			continue
		}
		for _, p := range [][2]*simCommit{{x, o}, {o, x}} {
			relies, breaks := p[0], p[1]
			if !slices.ContainsFunc(relies.claims.Relies, func(f uint64) bool { return slices.Contains(breaks.claims.Breaks, f) }) {
				continue
			}
			late := breaks.held[1] < relies.held[0] && breaks.tick > relies.claims.Since
			if late || breaks.held[0] < relies.held[1] && relies.held[0] < breaks.held[1] {
				c.s.violated("claims", "transaction %d relies as of tick %d on what %d breaks at tick %d: %v, %v", relies.id, relies.claims.Since, breaks.id, breaks.tick, relies.held, breaks.held)
			}
		}
	}
}
