package aggregate

import (
	"strconv"

	"github.com/cespare/xxhash/v2"

	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/ring"
)

// keptListBytes bounds the buffer that a bucket keeps for the next group.
const keptListBytes = 1024

// buckets divides the values of a group in the partial phase of a split grouping; see plan.Aggregate.Buckets.
//
// The bucket of a value depends only on the value, and that of the other partials and of the row count only on the group's key. Neither may depend
// on which rows arrive together: a partition that reads its input again gets other chunks, and would then repeat or miss what another one has.
type buckets struct {
	lists  []*bucketLists // by aggregate; nil unless it writes the values of a split set
	labels []int64        // by bucket: its value in the output
	used   []int          // the buckets of the current group
	isUsed []bool
	key    []byte
}

// bucketLists has the current group's values of one set, as a list for each bucket.
type bucketLists struct {
	set   *multiset
	lists [][]byte
	last  []int64 // the last value of each packed list
}

func newBuckets(a *Operator, count int) *buckets {
	b := &buckets{lists: make([]*bucketLists, len(a.aggs)), labels: bucketLabels(count), isUsed: make([]bool, count)}
	for i, g := range a.aggs {
		if v, ok := a.accs[a.of[i]].(*valueAgg); ok && g.Split && v.first {
			b.lists[i] = &bucketLists{set: v.set, lists: make([][]byte, count), last: make([]int64, count)}
		}
	}
	return b
}

// The results of bucketLabels, ofBytes and ofInt determine where values are stored, so they must not change.

// bucketLabels returns, for each of count partitions, the lowest positive number that an exchange would send there. Any number of partitions that
// divides count thus gets equally many buckets. With consecutive numbers, one partition would get twice as many as another.
func bucketLabels(count int) []int64 {
	labels := make([]int64, count)
	var text []byte
	for n, missing := int64(1), count; missing > 0; n++ {
		text = strconv.AppendInt(text[:0], n, 10)
		if p := ring.Partition(text, count); labels[p] == 0 {
			labels[p] = n
			missing--
		}
	}
	return labels
}

func (b *buckets) ofBytes(encoded []byte) int {
	return int(xxhash.Sum64(encoded) % uint64(len(b.isUsed)))
}

// ofInt keeps 64 consecutive integers together, because they can share an entry of the state. It mixes with the finalizer of SplitMix64.
func (b *buckets) ofInt(value int64) int {
	h := uint64(value >> 6)
	h = (h ^ h>>30) * 0xbf58476d1ce4e5b9
	h = (h ^ h>>27) * 0x94d049bb133111eb
	return int((h ^ h>>31) % uint64(len(b.isUsed)))
}

func (b *buckets) use(bucket int) int {
	if !b.isUsed[bucket] {
		b.isUsed[bucket], b.used = true, append(b.used, bucket)
	}
	return bucket
}

// divide fills the lists with the tick's changes of slot s.
func (b *buckets) divide(l *bucketLists, s int) {
	m := l.set
	if !m.touched[s] {
		return
	}
	if m.packed {
		for r := m.unpack(m.arrivedIn(s)); r.next(); {
			at := b.use(b.ofInt(r.value))
			l.lists[at], l.last[at] = m.appendPacked(l.lists[at], l.last[at], r.value, r.passed), r.value
		}
		return
	}
	filters := len(m.filters)
	for _, c := range m.changed(s) {
		weights := m.weights[int(c)*filters:][:filters]
		if allZero(weights) {
			continue
		}
		var at int
		if m.key = m.appendValue(m.key[:0], c); m.ints {
			at = b.ofInt(m.values.Cols[1].Ints[c])
		} else {
			at = b.ofBytes(m.key)
		}
		l.lists[b.use(at)] = appendListed(l.lists[at], m.key, weights)
	}
}

// take appends the list of a bucket to a column, and empties it. l may be nil.
func (l *bucketLists) take(bucket int, out *record.Column) {
	if l == nil || len(l.lists[bucket]) == 0 {
		out.AppendNull()
		return
	}
	out.AppendBytes(l.lists[bucket])
	if l.lists[bucket], l.last[bucket] = l.lists[bucket][:0], 0; cap(l.lists[bucket]) > keptListBytes {
		l.lists[bucket] = nil
	}
}

// flushBuckets is flushPartials for a split grouping.
func (a *Operator) flushBuckets(n int) error {
	for s := range n {
		if a.nothing(s) {
			continue
		}
		if a.appendBuckets(s); a.buf.N >= batch.ChunkRows {
			if err := a.out.Emit(a.buf); err != nil {
				return err
			}
			a.buf.Reset()
		}
	}
	return nil
}

// appendBuckets appends the rows of slot s.
func (a *Operator) appendBuckets(s int) {
	b := a.buckets
	for _, l := range b.lists {
		if l != nil {
			b.divide(l, s)
		}
	}
	a.appendSlotKeys(s, s+1)
	b.key = b.key[:0]
	for k := range a.keys {
		b.key = record.AppendOrdered(b.key, &a.buf.Cols[k], a.buf.N)
	}
	own, round := b.ofBytes(b.key), 0
	for ; a.appendBucket(s, own, round); round++ {
		a.appendSlotKeys(s, s+1)
	}
	for _, bucket := range b.used {
		if b.isUsed[bucket] = false; bucket != own {
			a.appendSlotKeys(s, s+1)
			a.appendBucket(s, bucket, round+1) // the other partials are empty after their last round
		}
	}
	b.used = b.used[:0]
}

// appendBucket is appendRound for a row with the values of a bucket.
func (a *Operator) appendBucket(s, bucket, round int) (more bool) {
	a.buf.Cols[len(a.keys)].AppendInt(a.buckets.labels[bucket])
	cols := a.buf.Cols[len(a.keys)+1:]
	for i, width := range a.widths {
		if a.aggs[i].Split {
			a.buckets.lists[i].take(bucket, &cols[0])
		} else if a.accs[a.of[i]].partial(s, round, cols[:width]) {
			more = true
		}
		cols = cols[width:]
	}
	cols[0].AppendInt(a.rows[s] * rowOf(round == 0))
	a.buf.N++
	return more
}
