package simulation

import (
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"
)

// generator draws a workload. It tracks which objects would exist if every step succeeded, so that few steps are skipped.
type generator struct {
	*rand.Rand
	nodes   int
	rows    int                 // the most rows of one write
	objects []sketch            // in the order of their creation
	backups map[string][]sketch // the objects at each backup
	handles int

	outdated []int // the nodes that have yet to be upgraded, in that order
}

type sketch struct {
	handle string
	uses   []string
}

// maxObjects bounds the objects of a workload, so that a simulated minute stays cheap.
const maxObjects = 30

// Generate returns the workload of a seed. The cluster, the enabled operations, their frequencies and the rate of faults all vary by seed:
// a run with few operations reaches combinations of them that a uniform mix rarely does.
func Generate(seed uint64) Workload {
	g := &generator{Rand: rand.New(rand.NewPCG(seed, seed)), backups: map[string][]sketch{}}
	g.nodes, g.rows = oneOf(g, 3, 3, 3, 3, 4, 5), oneOf(g, 3, 10, 10, 100)
	zones := seed%7 < 2
	if seed%49 == 0 { // nine nodes cost several times as much as three
		g.nodes = 9
	}
	var w Workload
	w.Cluster, _ = parseStep(fmt.Sprintf("cluster seed=%d nodes=%d partitions=%d keys=%d latency=%s skew=%s compact=%d seal=%d encrypt=%v zones=%v",
		seed, g.nodes, oneOf(g, 1, 2, 2, 3), oneOf(g, 3, 8, 30), oneOf(g, "0s", "200us", "2ms"), oneOf(g, "0s", "0s", "300ms", "-300ms"), oneOf(g, 4<<10, 16<<20), 1<<(seed%5), seed%3 == 0, zones))
	if seed%3 == 1 {
		w.Cluster.Args["partitions"], w.Cluster.Args["narrow"] = oneOf(g, "2", "3", "4"), "true"
	}
	if seed%11 < 2 {
		w.Cluster.Args["weights"] = "true"
	}
	if seed%4 == 2 {
		w.Cluster.Args["previous"], g.outdated = "true", g.Perm(g.nodes)
	}

	// Simulated time is what costs, so a workload of nothing but changes under writes tries the most interleavings.
	racing := g.chance(40)
	var lottery []*operation
	for i, o := range operations {
		if racing && !o.concurrent && (!o.essential || o.name == "sleep") {
			continue
		}
		if o.essential || g.chance(60) {
			lottery = append(lottery, slices.Repeat([]*operation{&operations[i]}, o.weight*oneOf(g, 1, 1, 3))...)
		}
	}
	faults := oneOf(g, 0, 10, 20, 40)
	if racing {
		faults /= 4
	}
	for steps := 40 + g.IntN(60); len(w.Steps) < steps; {
		o := oneOf(g, lottery...)
		s, complete := parseStep(o.name + " " + o.draw(g))
		if !complete || s.text("new") != "" && len(g.objects) >= maxObjects {
			continue
		}
		if o.concurrent && (racing || g.chance(60)) {
			if into := g.writerFor(s); into != "" && (s.Op != "drop" || into != s.text("of")) {
				s.Args["writer"], s.Args["writes"], s.Args["pace"] = into, oneOf(g, writeMethods...), oneOf(g, "1us", "100us", "1ms", "1ms")
			}
		}
		if !o.calm && g.chance(faults) {
			fault, _ := parseStep("- " + drawFault(g))
			maps.Copy(s.Args, fault.Args)
		}
		g.track(s)
		via := g.IntN(g.nodes)
		s.Args["via"] = strconv.Itoa(via)
		if s.text("victim") != "" && (s.text("writer") != "" || s.text("delay") != "") && g.chance(50) { // the concurrent client's node, while it commits
			s.Args["victim"], s.Args["after"] = strconv.Itoa((via+1)%g.nodes), g.between(100*time.Microsecond, 20*time.Millisecond).String()
		}
		w.Steps = append(w.Steps, s)
	}
	return w
}

// track applies a step to the generator's objects.
func (g *generator) track(s Step) {
	switch s.Op {
	case "backup":
		g.backups[s.text("as")] = slices.Clone(g.objects)
	case "restore":
		g.objects = slices.Clone(g.backups[s.text("from")])
	case "drop", "drop-column", "drop-constraint", "unsubscribe":
		gone := []string{s.text("of")}
		g.objects = slices.DeleteFunc(g.objects, func(o sketch) bool {
			if o.handle != gone[0] && !slices.ContainsFunc(o.uses, func(h string) bool { return slices.Contains(gone, h) }) {
				return false
			}
			gone = append(gone, o.handle)
			return true
		})
	}
	if handle := s.text("new"); handle != "" {
		g.objects = append(g.objects, sketch{handle, g.named(s)})
	}
}

// named returns the existing objects that a step names.
func (g *generator) named(s Step) (handles []string) {
	for _, o := range g.objects {
		if slices.Contains(slices.Collect(maps.Values(s.Args)), o.handle) {
			handles = append(handles, o.handle)
		}
	}
	return handles
}

// writerFor returns a table or stream that a step's objects are built on, or "" if there is none.
func (g *generator) writerFor(s Step) string {
	for handles := g.named(s); len(handles) > 0; {
		h := oneOf(g, handles...)
		if kindOf(h) == table || kindOf(h) == stream {
			return h
		}
		handles = g.objects[slices.IndexFunc(g.objects, func(o sketch) bool { return o.handle == h })].uses
	}
	return ""
}

// pick returns the handle of an object of one of the kinds, or "" if there is none.
func (g *generator) pick(kinds ...kind) string {
	var found []string
	for _, o := range g.objects {
		if slices.Contains(kinds, kindOf(o.handle)) {
			found = append(found, o.handle)
		}
	}
	if len(found) == 0 {
		return ""
	}
	return oneOf(g, found...)
}

// maybe returns an optional argument that names an object of one of the kinds.
func (g *generator) maybe(name string, kinds ...kind) string {
	if h := g.pick(kinds...); h != "" && g.chance(50) {
		return " " + name + "=" + h
	}
	return ""
}

// fresh returns an unused handle.
func (g *generator) fresh(k kind) string {
	g.handles++
	return string(k) + strconv.Itoa(g.handles)
}

func (g *generator) chance(percent int) bool { return g.IntN(100) < percent }

// between returns a duration whose logarithm is uniformly distributed.
func (g *generator) between(least, most time.Duration) time.Duration {
	return time.Duration(float64(least) * math.Pow(float64(most)/float64(least), g.Float64())).Round(least)
}

func oneOf[T any](g *generator, choices ...T) T { return choices[g.IntN(len(choices))] }

// kindOf returns the kind of object that a handle names.
func kindOf(handle string) kind { return kind(strings.TrimRight(handle, "0123456789")) }
