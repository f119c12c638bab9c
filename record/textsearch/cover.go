package textsearch

import (
	"cmp"
	"math"
	"slices"
)

// hit is an occurrence of a lexeme that a query names.
type hit struct {
	occurrence
	entry int
}

// window is a range of the hits of a query as a document.
type window struct {
	hits     []hit
	byLeaf   map[*Query][]int // ascending indexes of hits
	from, to int              // inclusive
}

// newWindow returns nil if the query has too many hits.
func newWindow(v Vector, q *Query) *window {
	type named struct {
		hit
		leaf *Query
	}
	var found []named
	size := 0
	q.leaves(func(leaf *Query) {
		if size > maxVectorSize {
			return
		}
		from, to := v.lookup(leaf)
		for i := from; i < to; i++ {
			size += max(1, len(v[i].occurrences))
			for _, o := range v[i].occurrences {
				if leaf.accepts(int(o.weight)) {
					found = append(found, named{hit{o, i}, leaf})
				}
			}
		}
	})
	if size > maxVectorSize {
		return nil
	}
	slices.SortFunc(found, func(a, b named) int {
		return cmp.Or(cmp.Compare(a.position, b.position), cmp.Compare(a.weight, b.weight), cmp.Compare(a.entry, b.entry))
	})
	w := &window{byLeaf: map[*Query][]int{}}
	for i, f := range found {
		if i == 0 || f.hit != found[i-1].hit {
			w.hits = append(w.hits, f.hit)
		}
		w.byLeaf[f.leaf] = append(w.byLeaf[f.leaf], len(w.hits)-1)
	}
	return w
}

func (w *window) find(leaf *Query, every bool) (positions []int, stripped bool, steps int) {
	list := w.byLeaf[leaf]
	for i, _ := slices.BinarySearch(list, w.from); i < len(list) && list[i] <= w.to && (every || positions == nil); i++ {
		positions = append(positions, int(w.hits[list[i]].position))
	}
	steps += sortSteps + len(positions)
	return slices.Compact(positions), false, steps
}

// nextCover moves the window to the first minimal range that satisfies the query and begins at start or later.
func (w *window) nextCover(e *evaluation, q *Query, start int) bool {
	for w.from, w.to = start, start; w.to < len(w.hits) && e.steps <= maxSteps; w.to++ {
		if e.satisfies(q) {
			for w.from = w.to; w.from > start && !e.satisfies(q); {
				w.from--
			}
			return true
		}
	}
	return false
}

// RankByCovers is ts_rank_cd, the cover density of Clarke, Cormack and Tudhope. It may drop positions of v. Errors: 54001.
func (v Vector) RankByCovers(q *Query, weights Weights, normalization int64) (float32, error) {
	length := v.limit()
	w := newWindow(v, q)
	if w == nil {
		return 0, errTooComplex
	}
	if len(w.hits) == 0 {
		return 0, nil
	}
	e := &evaluation{document: w}
	var rank, covers, inverseDistances, lastMiddle float64
	for start := 0; w.nextCover(e, q, start); start = w.from + 1 {
		inverseWeights, others := 0.0, w.to-w.from
		for _, h := range w.hits[w.from : w.to+1] {
			inverseWeights += 1 / float64(weights[h.weight])
		}
		first, last := int(w.hits[w.from].position), int(w.hits[w.to].position)
		noise := last - first - others
		if noise < 0 { // several lexemes share a position
			noise = others / 2
		}
		rank += float64(others+1) / inverseWeights / float64(1+noise)
		middle := float64(float64(first+last) / 2)
		if covers > 0 && middle > lastMiddle {
			inverseDistances += 1 / (middle - lastMiddle)
		}
		covers, lastMiddle = covers+1, middle
	}
	if e.steps > maxSteps {
		return 0, errTooComplex
	}
	if normalization&byLogLength != 0 {
		rank /= math.Log(float64(length + 1))
	}
	if normalization&byLength != 0 {
		rank /= float64(length)
	}
	if normalization&byCoverDistance != 0 && inverseDistances > 0 {
		rank /= covers / inverseDistances
	}
	if normalization&byLexemes != 0 {
		rank /= float64(len(v))
	}
	if normalization&byLogLexemes != 0 {
		rank /= log2(len(v) + 1)
	}
	if normalization&byRankPlusOne != 0 {
		rank /= rank + 1
	}
	return float32(rank), nil
}
