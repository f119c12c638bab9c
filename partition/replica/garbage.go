package replica

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/version"
	"github.com/millrace/millrace/partition/logformat"
)

// lsnRange is the LSNs from lo up to, but excluding, hi.
type lsnRange struct{ lo, hi logformat.LSN }

// lsnRanges is a sorted list of disjoint ranges. It may cover more than was added, because its length is bounded.
type lsnRanges []lsnRange

// maxLSNRanges bounds the length of an lsnRanges.
const maxLSNRanges = 32

// with returns a new list that also covers the given ranges.
func (l lsnRanges) with(more ...lsnRange) lsnRanges {
	all := slices.Concat(l, more)
	slices.SortFunc(all, func(a, b lsnRange) int { return cmp.Compare(a.lo, b.lo) })
	out := all[:0]
	for _, r := range all {
		switch n := len(out); {
		case r.lo >= r.hi:
		case n > 0 && r.lo <= out[n-1].hi:
			out[n-1].hi = max(out[n-1].hi, r.hi)
		default:
			out = append(out, r)
		}
	}
	for len(out) > maxLSNRanges {
		closest := 1
		for i := 2; i < len(out); i++ {
			if out[i].lo-out[i-1].hi < out[closest].lo-out[closest-1].hi {
				closest = i
			}
		}
		out[closest-1].hi = out[closest].hi
		out = slices.Delete(out, closest, closest+1)
	}
	return out
}

// within returns the part of the list from lo up to hi.
func (l lsnRanges) within(lo, hi logformat.LSN) (out lsnRanges) {
	for _, r := range l {
		if r = (lsnRange{max(r.lo, lo), min(r.hi, hi)}); r.lo < r.hi {
			out = append(out, r)
		}
	}
	return out
}

// indexGarbage records where a replica's index may have entries of removed batches, so that a sweep reads only those parts.
type indexGarbage struct {
	pending lsnRanges     // waiting for a sweep
	active  lsnRanges     // being swept; separate, because batches in these ranges may be removed while the sweep reads them
	pinsDue bool          // the reason for any number of pins may have ended
	nextPin logformat.LSN // where the examination of pins continues
	round   uint64        // counts the restarts of that examination
	hasGaps bool          // the log was copied with gaps
	stored  bool          // the record is on disk; it is first written when all nodes support gaps
}

func (g *indexGarbage) append(dst []byte) []byte {
	dst = append(dst, logformat.Version, 0)
	if g.hasGaps {
		dst[len(dst)-1] = 1
	}
	for _, r := range g.pending.with(g.active...) {
		dst = binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(dst, uint64(r.lo)), uint64(r.hi))
	}
	return dst
}

func (g *indexGarbage) decode(src []byte) error {
	if logformat.IsNewer(src) {
		return version.Newer("the record of index garbage", int(src[0]), logformat.Version)
	}
	if len(src)%16 != 2 || len(src) > 2+16*maxLSNRanges || src[0] != logformat.Version || src[1] > 1 {
		return fault.New(fault.Corrupted, "invalid record of index garbage (%d bytes)", len(src))
	}
	*g = indexGarbage{hasGaps: src[1] == 1, stored: true, pinsDue: true}
	for src = src[2:]; len(src) > 0; src = src[16:] {
		g.pending = g.pending.with(lsnRange{logformat.LSN(binary.LittleEndian.Uint64(src)), logformat.LSN(binary.LittleEndian.Uint64(src[8:]))})
	}
	return nil
}

// add records that batches with LSNs from lo up to hi were removed. The result belongs in the write that removes them.
func (g *indexGarbage) add(p ids.PartitionID, lo, hi logformat.LSN) []logformat.Mutation {
	if lo == 0 {
		return nil
	}
	g.pending = g.pending.with(lsnRange{lo, hi})
	if !g.stored {
		return nil
	}
	return []logformat.Mutation{g.mutation(p)}
}

// mutation returns the mutation that stores the record.
func (g *indexGarbage) mutation(p ids.PartitionID) logformat.Mutation {
	g.stored = true
	return logformat.Mutation{Key: logformat.GarbageKey(p), Value: g.append(nil)}
}

// examinePins makes the next sweep examine every pin.
func (g *indexGarbage) examinePins() {
	g.pinsDue, g.nextPin = true, 0
	g.round++
}
