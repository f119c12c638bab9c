package aggregate

import (
	"encoding/binary"
	"math"
	"slices"

	"github.com/millrace/millrace/dataflow/eventtime"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/dataflow/timeindex"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// paneGroups keeps the groups of an aggregate over panes and makes windows of them. A row is in one pane, however many
// windows hold it; a window is combined from its panes when it changes or, with Final, when it closes.
//
// The panes of a key lie in blocks of about the square root of a window's panes, and a block keeps the sum of its panes:
// so a window that closes is combined from some sqrt(n) sums of blocks and the panes at its two ends. Windows that are
// asked for one after the other are combined by sliding (see sweep). Rows that missed the first windows of their
// pane (see plan.Hop) are kept apart from the pane's others, until no window that they missed can be asked for.
//
// State, where key is the ordered encoding of the keys before the pane, and times are 8 bytes in order:
//
//	(op, 0)                          the highest watermark and horizon so far
//	(op, 1, key, block)              a block; see encodeBlock
//	(op, 2, end, key)                Final: a window to close; the window after it follows from it while it has panes
//	(op, 3, last end, key, block)    with Expire: when a block can be forgotten
//
// With Packed, which says that there is Expire, a block is at (op, 1, block, key) instead, so that all of a time are forgotten together, and none is listed for
// that.
type paneGroups struct {
	a      *Operator
	w      eventtime.Windows
	final  bool
	expire bool
	byTime bool    // the time leads a block's key
	starts []int64 // byTime: those of all blocks that are stored, in order
	nk     int     // key columns before the pane's
	block  int64   // microseconds
	sums   bool    // blocks keep the sum of their panes

	passed, horizon int64
	due             int64 // a lower bound of the ends of windows to close
	hasDue          bool
	doom            int64 // a lower bound of the ends of the last windows of blocks
	hasDoom         bool

	top     int // slots in use
	runs    keyRuns
	key     []byte
	value   []byte
	one     *record.Delta // the key's columns
	loaded  []*paneBlock
	old     sweep
	new     sweep
	ranges  []span
	pending []byte
	stored  []frag // of the windows that change
	was, is int    // slots for the sums of few fragments
	even    bool   // results never fail
}

const (
	paneMarks  = 0
	paneBlocks = 1
	paneDue    = 2
	paneDoom   = 3
)

// frag is what one pane has of rows that begin with one window.
type frag struct {
	pane        int64
	first, last int64 // ends of the windows that have it
	slot        int
}

// paneBlock is a block in memory.
type paneBlock struct {
	start int64
	found bool
	sum   int // slot of the sum of the regular fragments; -1: none kept
	last  int64
	frags []frag // in order of pane and first
}

type span struct{ lo, hi int64 }

func newPaneGroups(a *Operator, b *operator.Builder) (*paneGroups, error) {
	p := b.Op.Aggregate
	if p.Packed && p.Expire == nil {
		return nil, operator.Defect("operator %d orders panes by time, but has no expiry", b.Index)
	}
	w, err := eventtime.NewWindows(p.Panes.Size, p.Panes.Slide, p.Panes.Offset, p.Panes.Cumulate)
	if err != nil {
		return nil, err
	}
	g := &paneGroups{
		a: a, w: w, final: p.Panes.Final, expire: p.Expire != nil, byTime: p.Packed, nk: len(p.Keys) - 2,
		passed: operator.NoWatermark, horizon: operator.NoWatermark,
	}
	g.block, g.sums = blockLayout(w, p)
	g.one = record.NewDelta(b.Out.Schema[:g.nk], 1)
	g.even = !slices.ContainsFunc(p.Aggs, func(a plan.Agg) bool { return !neverFails(a) })
	v, ok, err := a.state.Get([]byte{a.index, paneMarks})
	if err != nil {
		return nil, err
	}
	if ok {
		var rest []byte
		if g.passed, rest, ok = opstate.ReadInt(v); ok {
			g.horizon, _, ok = opstate.ReadInt(rest)
		}
		if !ok {
			return nil, opstate.Corrupted("the watermark of operator %d cannot be decoded", a.index)
		}
	}
	if err := g.findFirst(paneDue, &g.due, &g.hasDue); err != nil {
		return nil, err
	}
	if g.byTime {
		return g, g.findStarts()
	}
	return g, g.findFirst(paneDoom, &g.doom, &g.hasDoom)
}

// blockLayout returns the length of a block in microseconds, and whether it stores the sum of its panes.
func blockLayout(w eventtime.Windows, p *plan.Aggregate) (length int64, sums bool) {
	n := w.Size() / w.Pane()
	per := max(4, int64(math.Sqrt(float64(n))))
	if p.Packed && !p.Panes.Final { // a row changes windows of up to 2n-1 panes: the fewer blocks they are in the better
		per = max(per, min(2*n-2, 16))
	}
	return per * w.Pane(), p.Panes.Final && n > 2*per
}

// findStarts finds the times of the blocks that are stored: some sqrt(n) of them, with any number of keys each.
func (g *paneGroups) findStarts() error {
	lo := []byte{g.a.index, paneBlocks}
	hi := opstate.PrefixEnd(lo)
	for {
		n := len(g.starts)
		err := g.a.state.Scan(lo, hi, func(key, _ []byte) (bool, error) {
			if len(key) < 10 {
				return false, opstate.Corrupted("a time in the state of operator %d cannot be decoded", g.a.index)
			}
			g.starts = append(g.starts, timeindex.ReadTime(key[2:]))
			return false, nil
		})
		if err != nil || len(g.starts) == n {
			return err
		}
		lo = opstate.PrefixEnd(timeindex.AppendTime(lo[:2:2], g.starts[n]))
	}
}

// lastEnd returns the end of the last window that has something of the block from start.
func (g *paneGroups) lastEnd(start int64) int64 {
	_, end := g.w.Ends(start + g.block - g.w.Pane())
	return end
}

// findFirst finds the first time in the index of that kind.
func (g *paneGroups) findFirst(kind byte, at *int64, has *bool) error {
	return timeindex.FirstTime(g.a.state, []byte{g.a.index, kind}, at, has)
}

func (g *paneGroups) NextDue() (int64, bool) { return g.due, g.final && g.hasDue }

// endTick takes the tick's n fragments, brings the windows up to date that are out already, closes others and forgets.
func (g *paneGroups) endTick(n int, marks operator.Marks) error {
	a := g.a
	g.top = n
	if n > 0 {
		if err := g.takeAll(n); err != nil {
			return err
		}
	}
	if marks.Watermark <= g.passed && marks.Horizon <= g.horizon {
		return nil
	}
	g.passed, g.horizon = max(g.passed, marks.Watermark), max(g.horizon, marks.Horizon)
	g.value = binary.AppendVarint(binary.AppendVarint(g.value[:0], g.passed), g.horizon)
	if err := a.state.Set([]byte{a.index, paneMarks}, g.value); err != nil {
		return err
	}
	if err := g.close(); err != nil {
		return err
	}
	return g.forget()
}

// takeAll gives each key its fragments of the tick.
func (g *paneGroups) takeAll(n int) error {
	if err := g.runs.sort(g.a, n, g.nk); err != nil {
		return err
	}
	panes, firsts := g.a.keyCols.Cols[g.nk].Ints, g.a.keyCols.Cols[g.nk+1].Ints
	var come []frag
	g.was, g.is = g.alloc(), g.alloc()
	return g.runs.each(g.a, func(key []byte, slots []int32) error {
		come = come[:0]
		for _, s := range slots {
			pane := panes[s]
			_, last := g.w.Ends(pane)
			if !g.w.InRange(pane) || g.w.PaneOf(pane) != pane || firsts[s] > last {
				return operator.Defect("operator %d received a pane that starts at %d for the window that ends at %d", g.a.index, pane, firsts[s])
			}
			come = append(come, frag{pane, firsts[s], last, int(s)})
		}
		return g.take(key, come)
	})
}

// take adds a key's fragments of the tick and emits the windows that they change.
func (g *paneGroups) take(key []byte, come []frag) error {
	base := g.top
	defer func() { g.top = base }()
	g.loaded = g.loaded[:0]
	if err := g.change(key, come); err != nil {
		return err
	}
	for i := 0; i < len(come); {
		start := eventtime.FloorTo(come[i].pane, g.block, g.w.Offset())
		b, err := g.load(key, start, true)
		if err != nil {
			return err
		}
		for ; i < len(come) && come[i].pane < start+g.block; i++ {
			if err := g.add(key, b, come[i]); err != nil {
				return err
			}
		}
		if err := g.save(key, b); err != nil {
			return err
		}
	}
	return nil
}

func (g *paneGroups) decodeKey(key []byte) error { return decodeKey(key, g.one) }

// decodeKey sets one to the columns whose ordered encodings key is.
func decodeKey(key []byte, one *record.Delta) error {
	one.Reset()
	var err error
	for k := range one.Cols {
		if key, err = record.DecodeOrdered(key, &one.Cols[k]); err != nil {
			return err
		}
	}
	if len(key) > 0 {
		return opstate.Corrupted("the key of a group cannot be decoded")
	}
	return nil
}

// add adds a fragment to a block.
func (g *paneGroups) add(key []byte, b *paneBlock, f frag) error {
	at, found := slices.BinarySearchFunc(b.frags, f, func(x, y frag) int {
		if x.pane != y.pane {
			return sign(x.pane - y.pane)
		}
		return sign(x.first - y.first)
	})
	if found {
		g.a.addSlot(b.frags[at].slot, f.slot)
		return nil
	}
	b.frags = slices.Insert(b.frags, at, f) // the tick's slot is the block's from here on
	if !g.final {
		return nil
	}
	end := g.w.After(f.first, g.passed)
	if end > f.last {
		return nil
	}
	return g.setDue(end, key)
}

func (g *paneGroups) setDue(end int64, key []byte) error {
	if !g.hasDue || end < g.due {
		g.due, g.hasDue = end, true
	}
	g.key = append(timeindex.AppendTime(append(g.key[:0], g.a.index, paneDue), end), key...)
	return g.a.state.Set(g.key, nil)
}

// alloc returns an empty slot.
func (g *paneGroups) alloc() int {
	s := g.top
	g.top++
	g.a.clearSlot(s, g.top)
	return s
}
