package textsearch

import (
	"math"
	"slices"
	"strings"
	"sync"

	"github.com/millrace/millrace/internal/fault"
)

// The ranks equal PostgreSQL's, so the arithmetic has its precision and order. Products are converted explicitly, because some processors would
// otherwise fuse them with a sum, and replicas must agree.

// Weights has the factors of the weights D, C, B and A.
type Weights [len(weightLetters)]float32

// DefaultWeights are the factors of a call without any.
var DefaultWeights = Weights{0.1, 0.2, 0.4, 1}

// NewWeights checks the array argument of a ranking function. A negative factor selects the default. Errors: 2202E and 22023.
func NewWeights(factors []float64) (Weights, error) {
	w := DefaultWeights
	if len(factors) < len(w) {
		return w, fault.SQL(fault.Invalid, "2202E", "array of weight is too short; it needs factors for D, C, B and A")
	}
	for i := range w {
		if factors[i] >= 0 {
			w[i] = float32(factors[i])
		}
		if w[i] > 1 {
			return w, fault.SQL(fault.Invalid, "22023", "weight out of range; it must be at most 1")
		}
	}
	return w, nil
}

// The bits of the normalization argument name what the rank is divided by.
const (
	byLogLength = 1 << iota
	byLength
	byCoverDistance
	byLexemes
	byLogLexemes
	byRankPlusOne
)

// The limits of a vector in PostgreSQL.
const (
	postgresMaxPosition    = 1<<14 - 1
	postgresMaxOccurrences = 255
)

// limit reduces the positions to those that PostgreSQL would keep, and returns their number. A stripped lexeme counts as one.
func (v Vector) limit() (length int) {
	for i := range v {
		list := v[i].occurrences[:min(len(v[i].occurrences), postgresMaxOccurrences)]
		if at := slices.IndexFunc(list, func(o occurrence) bool { return o.position >= postgresMaxPosition }); at >= 0 {
			list[at].position, list = postgresMaxPosition, list[:at+1]
		}
		v[i].occurrences, length = list, length+max(len(list), 1)
	}
	return length
}

func log2(n int) float64 { return math.Log(float64(n)) / math.Ln2 }

// Rank is ts_rank. It may drop positions of v. Errors: 54001.
func (v Vector) Rank(q *Query, w Weights, normalization int64) (float32, error) {
	if len(v) == 0 || q == nil {
		return 0, nil
	}
	var terms []*Query
	q.leaves(func(leaf *Query) { terms = append(terms, leaf) })
	slices.SortStableFunc(terms, func(a, b *Query) int { return strings.Compare(a.word, b.word) })
	terms = slices.CompactFunc(terms, func(a, b *Query) bool { return a.word == b.word })
	length, rankBy := v.limit(), v.rankByFrequency
	if (q.kind == all || q.kind == followedBy) && len(terms) > 1 {
		rankBy = v.rankByProximity
	}
	rank, steps := rankBy(terms, w)
	if steps > maxSteps {
		return 0, errTooComplex
	}
	if rank < 0 {
		rank = 1e-20
	}
	if normalization&byLogLength != 0 {
		rank = float32(float64(rank) / log2(length+1))
	}
	if normalization&byLength != 0 {
		rank /= float32(length)
	}
	if normalization&byLexemes != 0 {
		rank /= float32(len(v))
	}
	if normalization&byLogLexemes != 0 {
		rank = float32(float64(rank) / log2(len(v)+1))
	}
	if normalization&byRankPlusOne != 0 {
		rank /= rank + 1
	}
	return rank, nil
}

// ranked returns the occurrences of a lexeme. A stripped lexeme has one at the end of the document.
func (e *entry) ranked() []occurrence {
	if len(e.occurrences) == 0 {
		return []occurrence{{position: postgresMaxPosition}}
	}
	return e.occurrences
}

// rankByFrequency averages a score over the terms, in which the nth occurrence counts 1/n², except that the heaviest one counts fully.
func (v Vector) rankByFrequency(terms []*Query, w Weights) (rank float32, steps int) {
	const sumOfInverseSquares = 1.64493406685
	for i := 0; i < len(terms) && steps <= maxSteps; i++ {
		from, to := v.lookup(terms[i])
		for _, e := range v[from:to] {
			sum, heaviest, counted := float32(0), float32(-1), float32(0)
			for j, o := range e.ranked() {
				share := w[o.weight] / float32((j+1)*(j+1))
				if sum, steps = sum+share, steps+1; w[o.weight] > heaviest {
					heaviest, counted = w[o.weight], share
				}
			}
			rank = float32(float64(rank) + float64(heaviest+sum-counted)/sumOfInverseSquares)
		}
	}
	return rank / float32(len(terms)), steps
}

// closeness has the factor for two lexemes at each distance up to 100.
var closeness = sync.OnceValue(func() (factors [101]float32) {
	for distance := range factors {
		factors[distance] = float32(1 / (1.005 + float64(0.05*math.Exp(float64(distance)/1.5-2))))
	}
	return factors
})

// rankByProximity combines a score for each pair of occurrences of different terms, like independent probabilities. It is negative without a pair.
func (v Vector) rankByProximity(terms []*Query, w Weights) (rank float32, steps int) {
	rank, near := -1, closeness()
	addPairs := func(a, b *entry) {
		for _, x := range a.ranked() {
			for _, y := range b.ranked() {
				distance, factor := max(x.position-y.position, y.position-x.position), float32(1e-30)
				if steps++; distance == 0 && len(a.occurrences) > 0 && len(b.occurrences) > 0 {
					continue
				}
				if distance > 0 && int(distance) < len(near) {
					factor = near[distance]
				}
				score := float32(math.Sqrt(float64(w[x.weight] * w[y.weight] * factor)))
				if rank >= 0 {
					score = float32(1 - float64((1-float64(rank))*(1-float64(score))))
				}
				rank = score
			}
		}
	}
	var earlier []*entry // the last lexeme that each earlier term denotes
	for _, term := range terms {
		from, to := v.lookup(term)
		for i := from; i < to; i++ {
			for _, other := range earlier {
				if addPairs(&v[i], other); steps > maxSteps {
					return 0, steps
				}
			}
		}
		if from < to {
			earlier = append(earlier, &v[to-1])
		}
	}
	return rank, steps
}
