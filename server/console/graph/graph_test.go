package graph

import (
	"encoding/xml"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/compile"
	"github.com/millrace/millrace/sql/define"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
)

var rewrite = flag.Bool("rewrite", false, "write the pictures in testdata anew, to be looked at in a browser")

// catalog is a catalog that statements fill.
type catalog map[string]*sql.Object

func (c catalog) Lookup(name string) (*sql.Object, bool) { o, ok := c[name]; return o, ok }

func (c catalog) Names() (out []string) {
	for n := range c {
		out = append(out, n)
	}
	slices.Sort(out)
	return out
}

// planned runs statements and returns the plan of the last view.
func planned(t testing.TB, text string) (string, *plan.Plan) {
	t.Helper()
	c := catalog{}
	stmts, err := parser.Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	name := ""
	for _, s := range stmts {
		o := &sql.Object{ID: uint64(len(c) + 1)}
		switch s := s.(type) {
		case *syntax.CreateStream:
			o.Kind, o.Name = syntax.ObjectStream, s.Name
			o.Stream, err = define.StreamOf(s)
		case *syntax.CreateView:
			o.Kind, o.Name = syntax.ObjectView, s.Name
			if o.Plan, _, err = compile.PlanView(s, c); err == nil {
				o.Columns, o.Key = o.Plan.Output, o.Plan.Key
			}
		default:
			t.Fatalf("a statement that the test doesn't know: %T", s)
		}
		if err != nil {
			t.Fatal(err)
		}
		if o.Stream != nil {
			o.Stream.Id = o.ID
			for _, col := range o.Stream.Columns {
				typ, _ := record.ParseType(col.Type)
				o.Columns = append(o.Columns, record.Field{Name: col.Name, Type: typ})
			}
		}
		c[o.Name], name = o, o.Name
	}
	return name, c[name].Plan
}

// measured gives a graph figures, as a page does.
func measured(g *Graph) *Graph {
	for i := range g.Boxes {
		b := &g.Boxes[i]
		if b.Kind != Stage {
			continue
		}
		for j := range b.Lines {
			b.Lines[j].Figure = fmt.Sprintf("%d/s", 1000*(j+1))
		}
		b.Facts = []Fact{{"In", "12,400/s"}, {"Out", "830/s"}, {"Behind", "3 ms"}, {"State", "12.4 MiB"}, {"Busy", "35 %"}, {"Partitions", "even"}}
		b.Busy = 0.35
		if b.Stage == 1 {
			b.Holds, b.Busy = true, 1
		}
	}
	for i := range g.Edges {
		g.Edges[i].Label = "12,400/s"
	}
	return g
}

// TestPictures: the pictures of real plans are those in testdata.
func TestPictures(t *testing.T) {
	files, err := filepath.Glob("testdata/*.sql")
	if err != nil || len(files) == 0 {
		t.Fatalf("no plans in testdata: %v", err)
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		name, p := planned(t, string(text))
		got := string(Draw(measured(Of(p, View{Name: name, Note: "view", Readers: []string{"daily"}})), "Dataflow of "+name)) + "\n"
		picture := strings.TrimSuffix(file, ".sql") + ".svg"
		if *rewrite {
			if err := os.WriteFile(picture, []byte(got), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		if want, err := os.ReadFile(picture); err != nil || string(want) != got {
			t.Errorf("%s isn't the picture of %s any more (error %v); look at what go test -run %s -rewrite makes of it", picture, file, err, t.Name())
		}
	}
}

// chain is a union of many views' worth of stages: each of them reads the one before and one from far above.
func chain(n int) *Graph {
	g := &Graph{Boxes: []Box{{Kind: Object, Title: "events", Note: "stream"}}}
	for i := range n {
		g.Boxes = append(g.Boxes, Box{Kind: Stage, Title: fmt.Sprintf("Stage %d", i), Stage: i, Lines: make([]Line, i%4)})
		g.Edges = append(g.Edges, Edge{From: i, To: i + 1})
		if far := i / 3; far != i {
			g.Edges = append(g.Edges, Edge{From: far, To: i + 1})
		}
	}
	return measured(g)
}

// TestArranged: whatever the graph, boxes lie within the picture and apart from each other, and edges lead down.
func TestArranged(t *testing.T) {
	graphs := map[string]*Graph{"50 stages": chain(50), "200 stages": chain(200), "one box": {Boxes: []Box{{Kind: Object, Title: "a"}}}}
	files, _ := filepath.Glob("testdata/*.sql")
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		name, p := planned(t, string(text))
		graphs[file] = measured(Of(p, View{Name: name, Readers: []string{"x", "y"}}))
	}
	for name, g := range graphs {
		l := arrange(g)
		type area struct{ x, y, right, low float64 }
		var areas []area
		for i := range g.Boxes {
			w, h := size(&g.Boxes[i])
			s := &l.spots[i]
			a := area{s.x - w/2, l.top[s.layer], s.x + w/2, l.top[s.layer] + h}
			if a.x < 0 || a.y < 0 || a.right > l.width || a.low > l.height {
				t.Errorf("%s: box %d lies at %v, outside of %gx%g", name, i, a, l.width, l.height)
			}
			for j, b := range areas {
				if a.x < b.right && b.x < a.right && a.y < b.low && b.y < a.low {
					t.Errorf("%s: boxes %d and %d lie on each other: %v, %v", name, i, j, a, b)
				}
			}
			areas = append(areas, a)
		}
		for _, e := range g.Edges {
			if l.spots[e.From].layer >= l.spots[e.To].layer {
				t.Errorf("%s: an edge leads up from %d to %d", name, e.From, e.To)
			}
		}
		if a, b := Draw(g, name), Draw(g, name); a != b {
			t.Errorf("%s is drawn in two ways", name)
		}
	}
}

// TestFewCrossings: two pipelines that come crossed are drawn beside each other.
func TestFewCrossings(t *testing.T) {
	g := &Graph{Boxes: make([]Box, 8)}
	for i := range g.Boxes {
		g.Boxes[i] = Box{Kind: Stage, Title: fmt.Sprint(i)}
	}
	g.Edges = []Edge{{From: 0, To: 3}, {From: 1, To: 2}, {From: 2, To: 5}, {From: 3, To: 4}, {From: 4, To: 7}, {From: 5, To: 6}}
	if n := arrange(g).crossings(); n != 0 {
		t.Errorf("%d crossings, and none is needed", n)
	}
}

// TestTextStaysText: names and expressions that look like markup are shown as they are.
func TestTextStaysText(t *testing.T) {
	const evil = `<script>alert("x")</script>&amp;'`
	g := &Graph{Boxes: []Box{
		{Kind: Object, Title: evil, Note: evil, Link: "/streams/" + evil}, {Kind: Stage, Title: evil, Lines: []Line{{Word: evil, Text: evil, Figure: evil}}, Facts: []Fact{{evil, evil}}},
	}, Edges: []Edge{{0, 1, evil}}}
	d := xml.NewDecoder(strings.NewReader(string(Draw(g, evil))))
	texts := 0
	for {
		token, err := d.Token()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			t.Fatal(err)
		}
		switch token := token.(type) {
		case xml.StartElement:
			if !slices.Contains([]string{"svg", "g", "a", "rect", "path", "text", "tspan", "title"}, token.Name.Local) {
				t.Errorf("an element %s", token.Name.Local)
			}
		case xml.CharData:
			if string(token) == evil {
				texts++
			}
		}
	}
	if texts < 5 {
		t.Errorf("the text is shown whole, or in a tooltip, %d times", texts)
	}
}

// TestFit: what is cut is within its width, and says that it is cut.
func TestFit(t *testing.T) {
	for _, text := range []string{"", "short", strings.Repeat("wide ", 40), strings.Repeat("漢字", 40), "a, b, c, d, e, f, g, h, i, j, k, l, m, n, o, p, q, r, s, t, u, v"} {
		got := fit(text, textSize, 100)
		if textWidth(got, textSize) > 100 || got != text && !strings.HasSuffix(got, "…") {
			t.Errorf("%q is cut to %q, of width %g", text, got, textWidth(got, textSize))
		}
	}
}
