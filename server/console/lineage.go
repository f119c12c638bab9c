package console

import (
	"cmp"
	"context"
	"fmt"
	"hash/maphash"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/server/console/lineage"
)

const (
	// drawnObjects bounds the objects in one picture. The search and the focus reach the others.
	drawnObjects = 3000
	// lineageRefresh is how often an open page receives new metrics.
	lineageRefresh = 2 * time.Second
	// drawnNameLength is the number of characters of a name that fit into a node.
	drawnNameLength = 22
)

// lineageHandler serves the graph of objects. It owns the cached graph and the meters for its rates, which each have their own lock.
type lineageHandler struct {
	sql     *sqlRunner
	history *metricHistory
	alerts  *firingAlerts
	backend interface {
		Cataloger
		Figures(context.Context) (*Figures, error)
	}
	flows  *roleCache[*flow]
	meters meters
}

// lineagePage is the graph of all objects, of those that match a search, or of one object with its upstream and downstream.
type lineagePage struct {
	Query     string
	Focus     *flowObject
	Direction string // of a focus: upstream, downstream, or empty for both
	Troubled  bool   // only the objects with a problem, and their neighbors, are shown

	All, Matches, Problems, Omitted, Missing int
	Upstream, Downstream                     int // of the focus

	flow    *flow
	shown   []int        // the objects in the picture
	matched map[int]bool // the highlighted ones
}

func (h *lineageHandler) loadLineage(r *http.Request) (any, error) {
	p, err := h.selectLineage(r)
	if err != nil || p.Query == "" {
		return p, err
	}
	for n := range p.matched {
		if o := &p.flow.objects[n]; p.Matches == 1 || o.Name == p.Query {
			return nil, redirect(focusLink(o.ID, ""))
		}
	}
	return p, nil
}

// selectLineage finds the objects that a request asks for.
func (h *lineageHandler) selectLineage(r *http.Request) (*lineagePage, error) {
	q := r.URL.Query()
	focus := ""
	if q.Has("source") {
		focus = "source:" + q.Get("source")
	} else if q.Has("focus") {
		focus = objectID(q.Get("focus"))
	}
	f, err := h.flows.get(r.Context(), h.readFlow)
	if err != nil {
		return nil, err
	}
	p := &lineagePage{flow: f, All: len(f.objects), Missing: f.missing, matched: map[int]bool{}}
	for _, o := range f.objects {
		if o.troubled() {
			p.Problems++
		}
	}
	switch n, found := f.byID[focus]; {
	case found:
		p.selectFocus(n, q.Get("only"))
	case focus != "":
		return nil, fault.New(fault.NotFound, "object %q does not exist", cmp.Or(q.Get("source"), q.Get("focus")))
	case strings.TrimSpace(q.Get("q")) != "":
		p.Query = strings.TrimSpace(q.Get("q"))
		p.selectMatches(func(o *flowObject) bool { return o.Kind != "source" && matches(o.Name, p.Query) })
	case q.Get("only") == "problems":
		p.Troubled = true
		p.selectMatches((*flowObject).troubled)
	default:
		for n := range f.objects {
			p.shown = append(p.shown, n)
		}
	}
	p.Omitted = max(0, len(p.shown)-drawnObjects)
	p.shown = p.shown[:len(p.shown)-p.Omitted]
	slices.Sort(p.shown)
	return p, nil
}

func (o *flowObject) troubled() bool { return o.Live.Mark == "warning" || o.Live.Mark == "critical" }

func (p *lineagePage) selectFocus(n int, only string) {
	up, down := p.flow.inputs.Upstream(n), p.flow.readers.Upstream(n)
	p.Focus, p.Upstream, p.Downstream, p.matched[n] = &p.flow.objects[n], len(up), len(down), true
	switch only {
	case "upstream":
		p.Direction, down = only, nil
	case "downstream":
		p.Direction, up = only, nil
	}
	p.shown = slices.Concat([]int{n}, up, down)
}

// selectMatches shows the objects that match, with their direct inputs and readers.
func (p *lineagePage) selectMatches(match func(*flowObject) bool) {
	for n := range p.flow.objects {
		if match(&p.flow.objects[n]) {
			p.matched[n], p.shown = true, append(p.shown, n)
		}
	}
	p.Matches = len(p.shown)
	added := map[int]bool{}
	for _, n := range p.shown[:p.Matches] {
		for _, neighbor := range slices.Concat(p.flow.inputs[n], p.flow.readers[n]) {
			if !p.matched[neighbor] && !added[neighbor] {
				added[neighbor], p.shown = true, append(p.shown, neighbor)
			}
		}
	}
}

// focusLink returns the address of the page with its focus on an object.
func focusLink(id, direction string) string {
	kind, name, _ := strings.Cut(id, ":")
	v := url.Values{"focus": {name}}
	if kind == "source" {
		v = url.Values{"source": {name}}
	}
	if direction != "" {
		v.Set("only", direction)
	}
	return "/lineage?" + v.Encode()
}

// Link returns the address of the page with the same focus and another direction.
func (p *lineagePage) Link(direction string) string { return focusLink(p.Focus.ID, direction) }

// Names returns the suggestions for the search field.
func (p *lineagePage) Names() []string {
	var names []string
	for _, o := range p.flow.objects {
		if o.Kind != "source" && len(names) < drawnObjects {
			names = append(names, o.Name)
		}
	}
	return names
}

// lineagePicture is what the template draws.
type lineagePicture struct {
	*lineage.Layout
	Boxes               []lineageBox
	BoxWidth, BoxHeight int
}

type lineageBox struct {
	*flowObject
	lineage.Point
	Short, Link string
	Matched     bool
}

// Picture lays out the objects that are shown. It returns nil if there are none.
func (p *lineagePage) Picture() *lineagePicture {
	if len(p.shown) == 0 {
		return nil
	}
	out := &lineagePicture{Layout: lineage.Arrange(p.flow.inputs.Subgraph(p.shown)), BoxWidth: lineage.NodeWidth, BoxHeight: lineage.NodeHeight}
	for i, n := range p.shown {
		o := &p.flow.objects[n]
		out.Boxes = append(out.Boxes, lineageBox{o, out.Nodes[i], shortName(o.Name), focusLink(o.ID, ""), p.matched[n]})
	}
	return out
}

// shortName cuts the middle out of a long name, because generated names tend to differ at the end.
func shortName(name string) string {
	runes := []rune(name)
	if len(runes) <= drawnNameLength {
		return name
	}
	return string(runes[:drawnNameLength/2-1]) + "…" + string(runes[len(runes)-drawnNameLength/2:])
}

// structure returns a hash of everything in the picture except the metrics.
func (p *lineagePage) structure(seed maphash.Seed) uint64 {
	var h maphash.Hash
	h.SetSeed(seed)
	for _, n := range p.shown {
		o := &p.flow.objects[n]
		fmt.Fprintf(&h, "%d %q %q %v %v", n, o.ID, o.Label, p.matched[n], p.flow.inputs[n])
	}
	return h.Sum64()
}

// followLineage sends the picture when objects come or go, and otherwise only the metrics that have changed.
func (h *lineageHandler) followLineage(r *http.Request, shown *shown) error {
	e, seed := shown.e, maphash.MakeSeed()
	var structure uint64
	var sent map[string]flowMetrics
	for {
		p, err := h.selectLineage(r)
		if err != nil {
			return err
		}
		parts := []string{"summary"}
		if now := p.structure(seed); now != structure {
			structure, sent, parts = now, map[string]flowMetrics{}, append(parts, "picture")
			delete(shown.texts, "picture")
		}
		changed := map[string]flowMetrics{}
		for _, n := range p.shown {
			if o := &p.flow.objects[n]; sent[o.ID] != o.Live {
				changed[o.ID], sent[o.ID] = o.Live, o.Live
			}
		}
		if err := shown.parts(p, parts...); err != nil {
			return err
		}
		if len(changed) > 0 {
			if err := e.send("metrics", "", changed); err != nil {
				return err
			}
		}
		if _, err := e.wait(r.Context(), lineageRefresh, nil); err != nil {
			return err
		}
	}
}
