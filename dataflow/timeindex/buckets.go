package timeindex

import (
	"encoding/binary"
	"math"
	"slices"

	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/internal/ids"
)

// Buckets lists the groups of an operator by the time bucket in which some of their rows expire. A group may appear in
// several lists, so the operator must store which bucket is current.
//
// State: (op, space, bucket, tick, number) is a list of length-prefixed keys.
type Buckets struct {
	index   byte
	space   byte
	state   opstate.State
	buckets []int64
	keys    [][]byte
	key     []byte
	tick    ids.Tick // of the last write that had lists; 0: none by this fragment
	// low is a lower bound of the stored buckets, if hasLow. Only first keeps it, for operators that must wake up for them.
	low    int64
	hasLow bool
}

// NewBuckets returns the Buckets in one key space of an operator.
func NewBuckets(b *operator.Builder, space byte) Buckets {
	return Buckets{index: b.Index, space: space, state: b.Env.State}
}

// BucketMicros is the width of a bucket in microseconds, about one second.
const BucketMicros = 1 << 20

// Never is the bucket of rows that don't expire.
const Never = math.MaxInt64

// bucketOf returns the first bucket that ends at or after t, in which a row may be forgotten that t allows to be.
func bucketOf(t int64) int64 {
	b := t / BucketMicros
	if t%BucketMicros > 0 {
		b++
	}
	return b
}

// LastExpiredBucket returns the last bucket that has expired at a horizon.
func LastExpiredBucket(horizon int64) int64 {
	b := horizon / BucketMicros
	if horizon%BucketMicros < 0 {
		b--
	}
	return b
}

// ExpiryBucket returns the bucket in which a row with time t expires after a delay.
func ExpiryBucket(t, delay int64) int64 {
	sum := t + delay
	if delay > 0 && sum < t {
		return Never
	}
	if delay < 0 && sum > t {
		sum = math.MinInt64
	}
	return bucketOf(sum)
}

// Add lists a group. It takes effect with Write.
func (l *Buckets) Add(bucket int64, key []byte) {
	i, ok := slices.BinarySearch(l.buckets, bucket)
	if !ok {
		l.buckets = slices.Insert(l.buckets, i, bucket)
		l.keys = slices.Insert(l.keys, i, nil)
	}
	l.keys[i] = append(binary.AppendUvarint(l.keys[i], uint64(len(key))), key...)
}

// ListBytes is the approximate maximum size of a state entry that holds a list.
const ListBytes = 64 << 10

// Write stores the groups that were listed in a tick.
func (l *Buckets) Write(tick ids.Tick) error {
	if len(l.buckets) == 0 {
		return nil
	}
	// A backfill ends one tick many times, and must not overwrite the lists of its earlier pieces.
	again := l.tick == tick || l.tick == 0
	l.tick, l.low = tick, min(l.low, l.buckets[0])
	for i, bucket := range l.buckets {
		for number, rest := uint32(0), l.keys[i]; len(rest) > 0; number++ {
			n := 0
			for n < len(rest) && n < ListBytes {
				size, m := binary.Uvarint(rest[n:])
				n += m + int(size)
			}
			l.key = l.appendKey(l.key[:0], bucket)
			l.key = binary.BigEndian.AppendUint64(l.key, uint64(tick))
			l.key = binary.BigEndian.AppendUint32(l.key, number)
			if again {
				if _, taken, err := l.state.Get(l.key); err != nil {
					return err
				} else if taken {
					continue
				}
			}
			if err := l.state.Set(l.key, rest[:n]); err != nil {
				return err
			}
			rest = rest[n:]
		}
		l.keys[i] = nil
	}
	l.buckets, l.keys = l.buckets[:0], l.keys[:0]
	return nil
}

const dueKeyBytes = 2 + 8 + 8 + 4

// appendKey appends the beginning of the keys of a bucket's lists.
func (l *Buckets) appendKey(dst []byte, bucket int64) []byte {
	return binary.BigEndian.AppendUint64(append(dst, l.index, l.space), uint64(bucket)^1<<63)
}

// First returns the lowest bucket that has a list, or Never. The buckets up to passed must have been expired.
func (l *Buckets) First(passed int64) (int64, error) {
	if l.hasLow && l.low > passed {
		return l.low, nil
	}
	l.low, l.hasLow = Never, true
	err := l.state.Scan(l.appendKey(nil, passed+1), []byte{l.index, l.space + 1}, func(key, _ []byte) (bool, error) {
		if len(key) != dueKeyBytes {
			return false, opstate.Corrupted("a list of operator %d has a key that doesn't decode", l.index)
		}
		l.low = KeyTime(key)
		return false, nil
	})
	return l.low, err
}

// Expire calls fn for each group that is listed in a bucket up to passed, and deletes the lists. The key belongs to fn.
func (l *Buckets) Expire(passed int64, fn func(bucket int64, key []byte) error) error {
	for {
		keys, lists, err := l.read(passed)
		if err != nil || len(keys) == 0 {
			return err
		}
		for i, key := range keys {
			if len(key) != dueKeyBytes {
				return opstate.Corrupted("a list of operator %d has a key that cannot be decoded", l.index)
			}
			bucket := KeyTime(key)
			for list := lists[i]; len(list) > 0; {
				group, rest, ok := opstate.ReadBytes(list)
				if !ok {
					return opstate.Corrupted("a list of operator %d cannot be decoded", l.index)
				}
				if err := fn(bucket, group); err != nil {
					return err
				}
				list = rest
			}
			if err := l.state.Delete(key); err != nil {
				return err
			}
		}
	}
}

// read returns copies of the first lists of buckets up to passed, of some 4*ListBytes.
func (l *Buckets) read(passed int64) (keys, lists [][]byte, err error) {
	hi := []byte{l.index, l.space + 1}
	if passed < Never {
		hi = l.appendKey(nil, passed+1)
	}
	size := 0
	err = l.state.Scan([]byte{l.index, l.space}, hi, func(k, v []byte) (bool, error) {
		keys, lists = append(keys, slices.Clone(k)), append(lists, slices.Clone(v))
		size += len(k) + len(v)
		return size < 4*ListBytes, nil
	})
	return keys, lists, err
}
