package check

import (
	"fmt"
	"slices"
	"strings"
	"sync"
)

// Lists judges transactions that append to lists and read them, in the manner of Elle (Kingsbury and Alvaro, 2020): what is read of a list tells in which
// order others have appended to it, and so who depends on whom. Snapshot isolation allows no cycle but those with two anti-dependencies in a row
// (Adya, 1999; Cerone and Gotsman, 2018); among transactions that are serializable there is none at all.
type Lists struct {
	f *Findings

	mu  sync.Mutex
	all []*ListTransaction
}

// ListTransaction is what one transaction has done. Each element is appended once in all.
type ListTransaction struct {
	Name         string
	Serializable bool
	Reads        map[string][]string // lists as it found them, without its own appends
	Appends      map[string][]string
	Outcome      Outcome
}

// NewLists returns a judge without transactions.
func NewLists(f *Findings) *Lists { return &Lists{f: f} }

// Add takes a transaction that has ended, or of which nobody will know how.
func (l *Lists) Add(t *ListTransaction) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.all = append(l.all, t)
}

// Count is how many transactions were committed.
func (l *Lists) Count() (n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, t := range l.all {
		if t.Outcome == Done {
			n++
		}
	}
	return n
}

// Judge looks at all transactions; final is what the lists are in the end.
func (l *Lists) Judge(final map[string][]string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	by := map[string]*ListTransaction{} // who appended an element
	for _, t := range l.all {
		for _, es := range t.Appends {
			for _, e := range es {
				by[e] = t
			}
		}
	}
	if !l.orders(final, by) {
		return // what depends on whom can't be told
	}
	seen := map[*ListTransaction]bool{}
	for _, list := range final {
		for _, e := range list {
			seen[by[e]] = true
		}
	}
	for _, t := range l.all {
		if wrote := len(t.Appends) > 0; wrote && t.Outcome == Done && !seen[t] {
			l.f.Add("lost-transaction", "%s was committed, and nothing of it is there", t.Name)
		}
	}
	if cycle := l.graph(final, by, func(*ListTransaction) bool { return true }).cycle(); cycle != nil {
		l.f.Add("snapshot-isolation", "a cycle: %s", strings.Join(cycle, " -> "))
	}
	g := l.graph(final, by, func(t *ListTransaction) bool { return t.Serializable })
	for t, next := range g.anti {
		g.dep[t] = append(g.dep[t], next...)
	}
	g.anti = nil
	if cycle := g.cycle(); cycle != nil {
		l.f.Add("serializability", "a cycle: %s", strings.Join(cycle, " -> "))
	}
}

// orders checks that each list read is the beginning of the last one, that nothing is there of a refused transaction, and that of the others all or nothing is.
func (l *Lists) orders(final map[string][]string, by map[string]*ListTransaction) bool {
	ok := true
	bad := func(check, format string, args ...any) {
		ok = false
		l.f.Add(check, format, args...)
	}
	for k, list := range final {
		for i, e := range list {
			switch t := by[e]; {
			case t == nil:
				bad("made-up", "list %s has %s, which nobody has appended", k, e)
			case t.Outcome == Refused:
				bad("aborted-read", "list %s has %s of %s, which was refused", k, e, t.Name)
			case slices.Index(list, e) != i:
				bad("twice", "list %s has %s twice", k, e)
			}
		}
	}
	for _, t := range l.all {
		for k, got := range t.Reads {
			if len(got) > len(final[k]) || !slices.Equal(got, final[k][:len(got)]) {
				bad("lost-append", "%s read %v of list %s, which is %v", t.Name, got, k, final[k])
			}
		}
		there, lacks := "", ""
		for k, es := range t.Appends {
			for _, e := range es {
				if slices.Contains(final[k], e) {
					there = e
				} else {
					lacks = e
				}
			}
		}
		if there != "" && lacks != "" {
			bad("half", "of %s there is %s, but not %s", t.Name, there, lacks)
		}
	}
	return ok
}

// dependencies are who must come after whom (dep: it saw, or followed, what that one wrote) and who didn't see whose writes yet (anti).
type dependencies struct {
	dep, anti map[*ListTransaction][]*ListTransaction
}

// graph is that of some of the transactions: each follows the last of them that appended to what it read, or appends to, and precedes the next.
func (l *Lists) graph(final map[string][]string, by map[string]*ListTransaction, some func(*ListTransaction) bool) *dependencies {
	g := &dependencies{map[*ListTransaction][]*ListTransaction{}, map[*ListTransaction][]*ListTransaction{}}
	edge := func(m map[*ListTransaction][]*ListTransaction, a, b *ListTransaction) {
		if a != b && !slices.Contains(m[a], b) {
			m[a] = append(m[a], b)
		}
	}
	theirs := func(list []string) (out []*ListTransaction) {
		for _, e := range list {
			if some(by[e]) {
				out = append(out, by[e])
			}
		}
		return out
	}
	for _, list := range final {
		for i, writers := 1, theirs(list); i < len(writers); i++ {
			edge(g.dep, writers[i-1], writers[i])
		}
	}
	for _, t := range l.all {
		if t.Outcome != Done || !some(t) {
			continue
		}
		for k, got := range t.Reads {
			if before := theirs(got); len(before) > 0 {
				edge(g.dep, before[len(before)-1], t)
			}
			if after := theirs(final[k][len(got):]); len(after) > 0 {
				edge(g.anti, t, after[0])
			}
		}
	}
	return g
}

// cycle finds one in which no two anti-dependencies follow each other: one over steps that are a dependency, with an anti-dependency behind it or not.
func (g *dependencies) cycle() []string {
	const under, over = 1, 2
	state := map[*ListTransaction]int{}
	var path []*ListTransaction
	var visit func(t *ListTransaction) []string
	visit = func(t *ListTransaction) []string {
		state[t] = under
		path = append(path, t)
		for _, mid := range g.dep[t] {
			for _, next := range append([]*ListTransaction{mid}, g.anti[mid]...) {
				if state[next] == under {
					var names []string
					for _, p := range append(path[slices.Index(path, next):len(path):len(path)], next) {
						names = append(names, p.String())
					}
					return names
				}
				if state[next] == 0 {
					if c := visit(next); c != nil {
						return c
					}
				}
			}
		}
		state[t], path = over, path[:len(path)-1]
		return nil
	}
	var all []*ListTransaction
	for t := range g.dep {
		all = append(all, t)
	}
	slices.SortFunc(all, func(a, b *ListTransaction) int { return strings.Compare(a.Name, b.Name) })
	for _, t := range all {
		if state[t] == 0 {
			if c := visit(t); c != nil {
				return c
			}
		}
	}
	return nil
}

func (t *ListTransaction) String() string {
	return fmt.Sprintf("%s (read %v, appended %v)", t.Name, t.Reads, t.Appends)
}
