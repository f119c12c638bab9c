package catalog

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/internal/testsize"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
)

// brokenDependency describes a reference that a command has broken, or returns "".
func brokenDependency(before, after *internalv1.ClusterState) string {
	if dangling := depgraph.Dangling(after); len(dangling) > 0 {
		return dangling[0]
	}
	// A reference by name must not pass to another object or vanish silently, even if it still resolves.
	was, is := depgraph.Of(before), depgraph.Of(after)
	for _, n := range is.Nodes() {
		for _, e := range was.From(n.ID, depgraph.StoredCall|depgraph.DefaultCall|depgraph.Panel) {
			now := is.From(n.ID, e.Kind)
			switch target := is.Node(e.Target); {
			case e.Kind != depgraph.Panel && target.ID == 0:
				return fmt.Sprintf("%v calls the dropped %v", n, was.Node(e.Target))
			case e.Kind == depgraph.Panel && target.IsRelation() && target.Name != e.Name && now[0].Target != e.Target:
				return fmt.Sprintf("%v has not followed the rename of %v", n, target)
			}
		}
	}
	for _, v := range after.Views {
		old := slices.IndexFunc(before.Views, func(o *internalv1.ViewDef) bool { return o.Id == v.Id })
		if old >= 0 && !slices.EqualFunc(before.Views[old].Columns, v.Columns, func(a, b *millracev1.Column) bool { return a.Name == b.Name }) {
			return fmt.Sprintf("the stored rows of %q have got other columns", v.Name)
		}
	}
	return ""
}

func TestNoCommandBreaksADependency(t *testing.T) {
	t.Parallel()
	var seen depgraph.Kind
	for seed := range uint64(testsize.Pick(60, 3000)) {
		st := applyRandomCommands(seed, CurrentVersion, func(before, after *internalv1.ClusterState, cmd *internalv1.Command) {
			if broken := brokenDependency(before, after); broken != "" {
				t.Fatalf("seed %d: %s\nafter %v\non %s", seed, broken, cmd, showState(before))
			}
		})
		g := depgraph.Of(st)
		for _, n := range g.Nodes() {
			for _, e := range g.From(n.ID, depgraph.All) {
				seen |= e.Kind
				if e.Target != 0 && !slices.ContainsFunc(g.To(e.Target, e.Kind), func(back depgraph.Edge) bool { return back.Dependent == n.ID }) {
					t.Fatalf("seed %d: %+v is missing from the reverse index", seed, e)
				}
			}
		}
	}
	if seen != depgraph.All {
		t.Errorf("the histories lack the kinds of edges %b", depgraph.All&^seen)
	}
}

// The rules of the previous release serve as planted mistakes: the same check must find their dangling sequences and types, and their changed rows.
func TestPreviousRulesBreakDependencies(t *testing.T) {
	t.Parallel()
	missing := []string{"Name:nextval(", fmt.Sprint("Kind:", depgraph.ColumnType, " "), "other columns"}
	for seed := uint64(0); len(missing) > 0; seed++ {
		if seed == 2000 {
			t.Fatalf("not found: %q", missing)
		}
		applyRandomCommands(seed, release03, func(before, after *internalv1.ClusterState, _ *internalv1.Command) {
			broken := brokenDependency(before, after)
			missing = slices.DeleteFunc(missing, func(defect string) bool { return strings.Contains(broken, defect) })
		})
	}
}

// BenchmarkApply measures commands in a catalog of 3,000 each of streams, tables and views.
func BenchmarkApply(b *testing.B) {
	st := &internalv1.ClusterState{Version: CurrentVersion, ClusterId: "c", PartitionCount: 1, NextObjectId: 1}
	columns := []*millracev1.Column{{Name: "k", Type: "bigint"}, {Name: "n", Type: "bigint", Declared: "integer"}}
	for i := range 3000 {
		id, table := st.NextObjectId, fmt.Sprint("t", i)
		st.NextObjectId += 4
		st.Streams = append(st.Streams, &internalv1.StreamDef{Stream: &streamv1.Stream{Id: id, Name: fmt.Sprint("s", i), Columns: columns}},
			&internalv1.StreamDef{Stream: &streamv1.Stream{Id: id + 1, Name: table, Columns: columns, PrimaryKey: []string{"k"}}})
		st.Views = append(st.Views, &internalv1.ViewDef{Id: id + 2, Name: table, Table: id + 1, Columns: columns},
			&internalv1.ViewDef{Id: id + 3, Name: fmt.Sprint("v", i), DependsOn: []uint64{id, id + 2}, Columns: columns})
	}
	for name, op := range map[string]proto.Message{
		"create view": &internalv1.CreateView{Def: &internalv1.ViewDef{Name: "new", DependsOn: []uint64{1, 3}}},
		"drop view":   &internalv1.DropObjects{Names: []string{"v7"}},
		"drop table":  &internalv1.DropObjects{Names: []string{"t7"}, Cascade: true},
		"rename":      &internalv1.RenameObject{Name: "t7", To: "new"},
		"add column": &internalv1.AlterColumns{Name: "s7", Changes: []*internalv1.ColumnChange{
			{Column: "c", What: &internalv1.ColumnChange_Add{Add: &millracev1.Column{Name: "c", Type: "text"}}},
		}},
	} {
		cmd := commandOf(op)
		cmd.Version = CurrentVersion
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				if _, _, err := Apply(st, 1, cmd); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
