package series

import (
	"cmp"
	"slices"
	"strings"

	"github.com/prometheus/prometheus/model/labels"

	"github.com/millrace/millrace/internal/ids"
)

// Source is a *Head or a *File. A symbol is a label with its value, and its postings are the entries that have it.
type Source interface {
	labelIndex
	span() Span
	size() int
	// eachEntry calls fn for some entries, which must be in ascending order. fn must not keep the view.
	eachEntry(wanted []uint32, fn func(*entryView) error) error
	// samplesBelow returns how many samples of each entry become visible below an offset.
	samplesBelow(ids.Offset) ([]uint16, error)
}

type labelIndex interface {
	names() []string
	countValues(name string) int
	// eachValue calls fn for at least the values of a label that have a prefix, or else only for the one that equals it.
	eachValue(name, prefix string, exact bool, fn func(value string, s symbolRef)) error
	// postings returns entries in ascending order, which the caller must not modify.
	postings(symbol uint32) ([]uint32, error)
	label(symbol uint32) (labels.Label, error)
}

type symbolRef struct {
	id      uint32
	entries int
}

type entryView struct {
	Chunk
	id               uint32
	symbols          []uint32 // in the order of their names
	minTime, maxTime int64
}

// Query selects samples.
type Query struct {
	Matchers         []*labels.Matcher
	MinTime, MaxTime int64      // microseconds since 1970, inclusive. A chunk may have other samples too.
	From             ids.Offset // the samples that become visible below it are skipped
}

// Reading an entry takes about as long as decoding postingsPerEntry postings, or as matching valuesPerEntry values with a regular expression.
const postingsPerEntry, valuesPerEntry = 128, 8

// Select calls fn with the chunks that a query selects. Those of one key come in the order of the log. Errors: fn's; those of reading a file.
func Select(src Source, q Query, fn func(labels.Labels, Chunk) error) error {
	if !src.span().Overlaps(q.MinTime, q.MaxTime) {
		return nil
	}
	wanted, unchecked, err := candidates(src, q.Matchers)
	var skipped []uint16
	if err == nil && len(wanted) > 0 && q.From > src.span().From {
		skipped, err = src.samplesBelow(q.From)
	}
	if err != nil {
		return err
	}
	_, stored := src.(*File)
	var builder labels.ScratchBuilder
	return src.eachEntry(wanted, func(e *entryView) error {
		if skipped != nil {
			e.Skip = int(skipped[e.id])
		}
		if e.Skip >= e.Count || e.maxTime < q.MinTime || e.minTime > q.MaxTime || len(e.symbols) == 0 {
			return nil
		}
		builder.Reset()
		for _, s := range e.symbols {
			l, err := src.label(s)
			if err != nil {
				return err
			}
			builder.Add(l.Name, l.Value)
		}
		series := builder.Labels()
		if slices.ContainsFunc(unchecked, func(m *labels.Matcher) bool { return !m.Matches(series.Get(m.Name)) }) {
			return nil
		}
		c := e.Chunk
		if stored { // its bytes are in the buffer for reads
			own, values := slices.Concat(c.Times, c.Values, c.Histograms), len(c.Times)+len(c.Values)
			c.Times, c.Values, c.Histograms = own[:len(c.Times)], own[len(c.Times):values], own[values:]
		}
		return fn(series, c)
	})
}

// term is a matcher with the symbols that decide it. An entry matches if it has one of them, or, if the matcher accepts a missing label, none.
type term struct {
	matcher *labels.Matcher
	symbols []uint32
	entries int
}

// candidates returns the entries that may match, and the matchers that are cheaper to check on each of those than in the index.
func candidates(src Source, matchers []*labels.Matcher) (wanted []uint32, unchecked []*labels.Matcher, err error) {
	cost := func(m *labels.Matcher) int {
		if values := listedValues(m); values != nil {
			return len(values)
		}
		return src.countValues(m.Name)
	}
	var terms []term
	best, bound := -1, src.size()
	for _, m := range slices.SortedFunc(slices.Values(matchers), func(a, b *labels.Matcher) int { return cmp.Compare(cost(a), cost(b)) }) {
		if cost(m) > valuesPerEntry*bound {
			unchecked = append(unchecked, m)
			continue
		}
		t, err := resolve(src, m)
		if err != nil {
			return nil, nil, err
		}
		if terms = append(terms, t); !m.Matches("") && t.entries <= bound {
			best, bound = len(terms)-1, t.entries
		}
	}
	if best < 0 {
		wanted = allEntries(src)
	} else if wanted, err = terms[best].union(src); err != nil {
		return nil, nil, err
	}
	for i, t := range terms {
		if t.entries > postingsPerEntry*len(wanted) || len(t.symbols) > len(wanted) {
			unchecked = append(unchecked, t.matcher)
		} else if i != best {
			others, err := t.union(src)
			if err != nil {
				return nil, nil, err
			}
			wanted = filter(wanted, others, !t.matcher.Matches(""))
		}
	}
	return wanted, unchecked, nil
}

func allEntries(src Source) []uint32 {
	all := make([]uint32, src.size())
	for i := range all {
		all[i] = uint32(i)
	}
	return all
}

// listedValues returns the only values that a matcher treats differently from a missing label, or nil if it has no such list.
func listedValues(m *labels.Matcher) []string {
	values := []string{m.Value}
	if m.Type == labels.MatchRegexp || m.Type == labels.MatchNotRegexp {
		values = slices.Compact(slices.Sorted(slices.Values(m.SetMatches())))
	}
	if len(values) == 0 || values[0] == "" {
		return nil
	}
	return values
}

func resolve(src Source, m *labels.Matcher) (term, error) {
	t, missing := term{matcher: m}, m.Matches("")
	add := func(value string, s symbolRef) {
		if m.Matches(value) != missing {
			t.symbols, t.entries = append(t.symbols, s.id), t.entries+s.entries
		}
	}
	values := listedValues(m)
	if values == nil {
		err := src.eachValue(m.Name, literalPrefix(m), false, add)
		return t, err
	}
	for _, v := range values {
		if err := src.eachValue(m.Name, v, true, add); err != nil {
			return t, err
		}
	}
	return t, nil
}

// literalPrefix returns a prefix of all values that a regular expression matches. The library's prefix ignores case if the expression does.
func literalPrefix(m *labels.Matcher) string {
	if strings.ContainsAny(m.Value, "([|") {
		return ""
	}
	return m.Prefix()
}

// union returns the entries that have one of the term's symbols. No entry has two.
func (t *term) union(src Source) ([]uint32, error) {
	if len(t.symbols) == 1 {
		return src.postings(t.symbols[0])
	}
	all := make([]uint32, 0, t.entries)
	for _, s := range t.symbols {
		entries, err := src.postings(s)
		if err != nil {
			return nil, err
		}
		all = append(all, entries...)
	}
	slices.Sort(all)
	return all, nil
}

// filter returns the entries that are among others, or those that are not.
func filter(entries, others []uint32, among bool) (out []uint32) {
	for _, e := range entries {
		for len(others) > 0 && others[0] < e {
			others = others[1:]
		}
		if among == (len(others) > 0 && others[0] == e) {
			out = append(out, e)
		}
	}
	return out
}

// Labels calls fn with the values of a label in the series that a query selects, or with their label names if name is empty. It may repeat them.
// Without matchers, the query's times select the source as a whole. Errors: as Select.
func Labels(src Source, q Query, name string, fn func(string)) error {
	switch {
	case len(q.Matchers) > 0 || q.From > src.span().From:
	case !src.span().Overlaps(q.MinTime, q.MaxTime):
		return nil
	case name != "":
		return src.eachValue(name, "", false, func(value string, _ symbolRef) { fn(value) })
	default:
		for _, name := range src.names() {
			fn(name)
		}
		return nil
	}
	return Select(src, q, func(series labels.Labels, _ Chunk) error {
		series.Range(func(l labels.Label) {
			if name == "" {
				fn(l.Name)
			} else if l.Name == name {
				fn(l.Value)
			}
		})
		return nil
	})
}
