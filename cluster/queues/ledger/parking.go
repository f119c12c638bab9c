package ledger

import (
	"cmp"
	"slices"
	"sort"

	"github.com/millrace/millrace/internal/ids"
)

const (
	// A block spans blockOffsets offsets at first. The span doubles with every blocksPerSpan blocks, maxDoublings times.
	blockOffsets, blocksPerSpan, maxDoublings = 1024, 512, 6
	// MaxBlocks bounds the blocks of a ledger, which then cover about 900 million offsets.
	MaxBlocks = 1 << 14
	// Reading a block also admits up to prefetchJobs that are due within prefetchTime, so that it is not read again for each of them.
	prefetchJobs, prefetchTime = 32, 60_000_000
)

// dueKey orders the delayed jobs of a block.
type dueKey struct {
	due    int64
	offset ids.Offset
}

func (r *Record) dueKey() dueKey { return dueKey{r.Due, r.Offset} }

func (k dueKey) compare(o dueKey) int {
	return cmp.Or(cmp.Compare(k.due, o.due), cmp.Compare(k.offset, o.offset))
}

// Block stands for the delayed jobs in a range of offsets that have not entered the window.
type Block struct {
	From, To ids.Offset
	Count    int64
	Next     int64  // when the first of them is due
	through  dueKey // the range's jobs up to here have entered the window
	dirty    bool
	suspect  bool // records of its range have been deleted since it was counted
}

// parking has the blocks of a ledger.
type parking struct {
	blocks []*Block // by offset
	open   *Block   // may be extended; only jobs up to its through have arrived since its end
	next   int64    // the least Next, or 0 if that must be computed
	dirty  []*Block

	suspects bool // some block may be suspect
}

func (p *parking) touch(b *Block) {
	if p.next = 0; !b.dirty {
		b.dirty, p.dirty = true, append(p.dirty, b)
	}
}

// hasPassed reports whether the open block has already released jobs that are due after a record.
func (p *parking) hasPassed(r *Record) bool {
	return p.open != nil && r.dueKey().compare(p.open.through) <= 0
}

// add parks a record, and returns false if that needs a block too many.
func (p *parking) add(r *Record) bool {
	span := ids.Offset(blockOffsets) << min(len(p.blocks)/blocksPerSpan, maxDoublings)
	if p.open == nil || r.Offset >= p.open.From+span || p.hasPassed(r) {
		if len(p.blocks) == MaxBlocks {
			return false
		}
		p.open = &Block{From: r.Offset, Next: Never}
		p.blocks = append(p.blocks, p.open)
	}
	p.open.To, p.open.Count, p.open.Next = r.Offset+1, p.open.Count+1, min(p.open.Next, r.Due)
	p.touch(p.open)
	return true
}

func (p *parking) find(from ids.Offset) (int, bool) {
	return slices.BinarySearchFunc(p.blocks, from, func(b *Block, from ids.Offset) int { return cmp.Compare(b.From, from) })
}

// after returns the first block that ends after an offset, or nil.
func (p *parking) after(offset ids.Offset) *Block {
	if at := sort.Search(len(p.blocks), func(i int) bool { return p.blocks[i].To > offset }); at < len(p.blocks) {
		return p.blocks[at]
	}
	return nil
}

// removeEmpty deletes the blocks whose count has dropped to zero.
func (p *parking) removeEmpty() {
	p.blocks = slices.DeleteFunc(p.blocks, func(b *Block) bool { return b.Count == 0 })
	if p.open != nil && p.open.Count == 0 {
		p.open = nil
	}
}

// removeBelow deletes the blocks that end at an offset or before, and returns the number of their jobs.
func (p *parking) removeBelow(offset ids.Offset) (jobs int64) {
	for _, b := range p.blocks {
		if b.To <= offset {
			jobs, b.Count = jobs+b.Count, 0
			p.touch(b)
		}
	}
	p.removeEmpty()
	return jobs
}

func (p *parking) nextDue() int64 {
	if p.next == 0 {
		p.next = Never
		for _, b := range p.blocks {
			p.next = min(p.next, b.Next)
		}
	}
	return p.next
}

// Blocks returns the number of parked blocks.
func (l *Ledger) Blocks() int { return len(l.parked.blocks) }

// NextDue returns when the first parked job is due, or Never, and where its block begins.
func (l *Ledger) NextDue() (at int64, from ids.Offset) {
	if at = l.parked.nextDue(); at != Never {
		from = l.parked.first().From
	}
	return at, from
}

// first returns the block with the job that is due first.
func (p *parking) first() *Block {
	due := p.nextDue()
	return p.blocks[slices.IndexFunc(p.blocks, func(b *Block) bool { return b.Next == due })]
}

// DueBlock returns a block that the driver should read for Wake, before it admits undelayed jobs.
func (l *Ledger) DueBlock(now int64) (Block, bool) {
	due := l.parked.nextDue()
	switch {
	case due > now:
		return Block{}, false
	case l.pos.Unread > 0 && l.lastArrival < due: // an undelayed job may have waited longer
		return Block{}, false
	}
	return *l.parked.first(), true
}

// Wake moves the jobs of a block that are due into the window, but no more than room. records has the block's whole range, and is modified.
func (l *Ledger) Wake(now int64, from ids.Offset, records []Record, room int) {
	at, _ := l.parked.find(from)
	b := l.parked.blocks[at]
	records = slices.DeleteFunc(records, func(r Record) bool {
		return !r.delayed() || r.dueKey().compare(b.through) <= 0 || l.excluded.Has(r.Offset)
	})
	slices.SortFunc(records, func(a, b Record) int { return a.dueKey().compare(b.dueKey()) })
	l.NoteDiscarded(now, b.Count-int64(len(records)))
	until, prefetch := now, prefetchJobs
	if l.Options.Ordered { // a job must not block its key before it is due, or overtake any job that is not in the window
		if prefetch = 0; l.pos.Unread > 0 {
			until = min(until, l.lastArrival)
		}
		for _, earlier := range l.parked.blocks[:at] {
			until = min(until, earlier.Next-1)
		}
		for _, later := range l.parked.blocks[at+1:] {
			until = min(until, later.Next)
		}
	}
	for n := 0; n < room && len(records) > 0; n++ {
		r := &records[0]
		if r.Due > until && (n >= prefetch || r.Due > now+prefetchTime) {
			break
		}
		l.admit(now, r)
		b.through, records = r.dueKey(), records[1:]
	}
	l.parked.touch(b)
	if b.Count, b.suspect = int64(len(records)), false; b.Count > 0 {
		b.Next = records[0].Due
	} else {
		l.parked.removeEmpty()
	}
}
