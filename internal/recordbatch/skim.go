package recordbatch

import "math"

// skimRoom is what a record's lengths, its attributes and its deltas take at most where skim reads them.
const skimRoom = 12

// skim passes over records that are as nearly all are: valid, without headers, with lengths and deltas of at most two bytes. It takes a fraction of what Next
// does, which goes on where skim stops and says what is wrong, if anything is. latest is their highest timestamp, for batches with their producers' times.
func (it *Iter) skim(keyed bool) (latest int64) {
	latest = math.MinInt64
	b, at, last, most := it.rest, 0, uint64(it.last+1), uint64(it.head.LastOffsetDelta)
	for it.left > 0 && len(b)-at >= skimRoom {
		size, i := short(b, at)
		end := i + int(size>>1)
		stamp, i := short(b, i+1) // behind the attributes
		delta, i := short(b, i)
		key, i := short(b, i)
		if size&1 != 0 || end > len(b) || size>>1 == 0 || delta&1 != 0 || delta>>1 < last || delta>>1 > most {
			break
		}
		if key != 1 { // null
			i += int(key >> 1)
		}
		if stamp == long || key&1 != 0 && (keyed || key != 1) || i+2 > end {
			break
		}
		value, i := short(b, i)
		if value != 1 {
			if i += int(value >> 1); value&1 != 0 {
				break
			}
		}
		if i != end-1 || b[i] != 0 { // the number of headers
			break
		}
		latest = max(latest, it.head.BaseTimestamp+(int64(stamp>>1)^-int64(stamp&1)))
		last = delta>>1 + 1
		at = end
		it.left--
	}
	it.rest, it.last = b[at:], int32(last)-1
	return latest
}

// long is what short returns for a number of more than two bytes: no length and no delta here is like it.
const long = math.MaxInt32

// short reads a number of one or two bytes, without its sign undone.
func short(b []byte, at int) (v uint64, next int) {
	v = uint64(b[at])
	if v < 0x80 {
		return v, at + 1
	}
	if w := uint64(b[at+1]); w < 0x80 {
		return v&0x7f | w<<7, at + 2
	}
	return long, at + 2
}

// nextCommon is Next for a record with a value that skim would accept. It changes nothing, and returns false, for any other.
func (it *Iter) nextCommon() bool {
	b := it.rest
	if len(b) < skimRoom {
		return false
	}
	size, i := short(b, 0)
	end := i + int(size>>1)
	stamp, i := short(b, i+1) // after the attributes
	delta, i := short(b, i)
	keySize, i := short(b, i)
	keyEnd, offset := i+int(keySize>>1), int32(delta>>1) // a null has the size 1
	if (size|delta)&1 != 0 || stamp == long || keySize&1 != 0 && keySize != 1 || end > len(b) || keyEnd+2 > end {
		return false
	}
	valueSize, value := short(b, keyEnd)
	if valueSize&1 != 0 || value+int(valueSize>>1) != end-1 || b[end-1] != 0 || offset <= it.last || offset > it.head.LastOffsetDelta {
		return false
	}
	if it.Key = nil; keySize != 1 {
		it.Key = b[i:keyEnd:keyEnd]
	}
	if it.Timestamp = it.head.BaseTimestamp + (int64(stamp>>1) ^ -int64(stamp&1)); it.head.LogAppendTime() {
		it.Timestamp = it.head.MaxTimestamp
	}
	it.Value, it.Headers, it.OffsetDelta = b[value:end-1:end-1], Headers{}, offset
	it.rest, it.last = b[end:], offset
	it.left--
	return true
}
