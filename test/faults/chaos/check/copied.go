package check

import "sync"

// Copied holds what readers of committed records saw of a topic into which another one is copied, each record within a transaction. It may be
// used by several goroutines at once.
//
//   - duplicate, lost-write, phantom: a record is there twice, isn't there, or isn't in the original
//   - nonmonotonic-send: a key's records are in another order than in the original
//   - uncommitted-read: a reader was given a record that isn't committed in the end
//   - nonmonotonic-poll: a reader was given an offset that isn't behind its last
type Copied struct {
	f    *Findings
	mu   sync.Mutex
	seen map[place]Event
}

type place struct {
	partition uint32
	offset    uint64
}

// NewCopied returns one that has seen nothing.
func NewCopied(f *Findings) *Copied { return &Copied{f: f, seen: map[place]Event{}} }

// Reader returns what a new reader calls with each record that it is given.
func (c *Copied) Reader(name string) func(Record) {
	next := map[uint32]uint64{}
	return func(r Record) {
		c.mu.Lock()
		defer c.mu.Unlock()
		if r.Offset < next[r.Partition] {
			c.f.Add("nonmonotonic-poll", "%s was given offset %d of the copy's partition %d, expected %d or more", name, r.Offset, r.Partition, next[r.Partition])
		}
		next[r.Partition] = r.Offset + 1
		at := place{r.Partition, r.Offset}
		if e, ok := c.seen[at]; ok && e != r.Event {
			c.f.Add("inconsistent-offsets", "%s was given %v at %d of the copy's partition %d, another reader %v", name, r.Event, r.Offset, r.Partition, e)
		}
		c.seen[at] = r.Event
	}
}

// Final compares the copy with its original, each partition's records in the order in which they were read.
func (c *Copied) Final(who string, original, log map[uint32][]Record) {
	c.mu.Lock()
	defer c.mu.Unlock()
	turn := map[Event]int{} // of a record among those of its key
	keys := map[string]int{}
	for _, recs := range original {
		for _, r := range recs {
			turn[r.Event] = keys[r.Event.Key()]
			keys[r.Event.Key()]++
		}
	}
	there, at := map[place]Event{}, map[Event]place{}
	last := map[string]Event{}
	for p, recs := range log {
		for _, r := range recs {
			here := place{p, r.Offset}
			there[here] = r.Event
			if _, ok := turn[r.Event]; !ok {
				c.f.Add("phantom", "%s: the copy has %v at %d of partition %d, the original doesn't", who, r.Event, r.Offset, p)
				continue
			}
			if first, twice := at[r.Event]; twice {
				c.f.Add("duplicate", "%s: the copy has %v at %d of partition %d and at %d of %d", who, r.Event, first.offset, first.partition, r.Offset, p)
				continue
			}
			at[r.Event] = here
			key := r.Event.Key()
			if before, ok := last[key]; ok && turn[before] > turn[r.Event] {
				c.f.Add("nonmonotonic-send", "%s: the copy has %v at %d of partition %d behind %v; the original has them the other way round", who, r.Event, r.Offset, p, before)
			}
			last[key] = r.Event
		}
	}
	for e := range turn {
		if _, ok := at[e]; !ok {
			c.f.Add("lost-write", "%s: the copy lacks %v", who, e)
		}
	}
	for at, e := range c.seen {
		if there[at] != e {
			c.f.Add("uncommitted-read", "%s: a reader of committed records was given %v at %d of the copy's partition %d, which isn't there", who, e, at.offset, at.partition)
		}
	}
}
