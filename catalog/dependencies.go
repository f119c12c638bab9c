package catalog

import (
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// describe names objects for a message. A view and its hidden versions appear once.
func describe(nodes []depgraph.Node) (out []string) {
	seen := map[string]bool{}
	for _, n := range nodes {
		if text := n.String(); !seen[text] {
			seen[text], out = true, append(out, text)
		}
	}
	return out
}

// reaches reports whether any of the inputs is the object id, or depends on it directly or indirectly.
func reaches(g *depgraph.Graph, inputs []uint64, id uint64) bool {
	return slices.ContainsFunc(g.Required(depgraph.Input, inputs...), func(n depgraph.Node) bool { return n.ID == id })
}

// checkReads rejects inputs that do not exist, are being replaced, or are temporary objects of another session. session is nil for a permanent
// object.
func checkReads(st *internalv1.ClusterState, kind internalv1.ObjectKind, name string, session *internalv1.Session, inputs []uint64) error {
	g := depgraph.Of(st)
	for _, id := range inputs {
		n := g.Node(id)
		if n.ReplacedBy != 0 {
			return fault.SQL(fault.Conflict, sqlInUse, "%s %q uses an object that was replaced concurrently; run the statement again", kindWord(kind), name).WithReason(ReasonBeingReplaced)
		}
		if !n.IsRelation() || n.Class == depgraph.Sink || n.Class == depgraph.Queue {
			return fault.SQL(fault.NotFound, sqlUndefined,
				"%s %q uses an object that was dropped concurrently; run the statement again", kindWord(kind), name)
		}
		if of := sessionOf(st, n); of != nil && !proto.Equal(of, session) {
			_, bare, _ := strings.Cut(n.Name, ".") // hide the internal name of the temporary schema
			return fault.SQL(fault.Unsupported, "0A000", "%s %q cannot use the temporary %s %q, which is dropped at the end of its session; use a permanent table, or create a TEMPORARY VIEW", kindWord(kind), name,
				n.Class, bare)
		}
		if Pending(st, id) != nil {
			return beingReplaced(viewObject(st, id), "create views over it")
		}
	}
	return nil
}

// sessionOf returns the session of a temporary table or view, or nil for a permanent object.
func sessionOf(st *internalv1.ClusterState, n depgraph.Node) *internalv1.Session {
	if at := streamIndex(st, n.Log); at >= 0 {
		return st.Streams[at].Temporary
	}
	if at := plainViewIndex(st, n.ID); at >= 0 {
		return st.PlainViews[at].Temporary
	}
	return nil
}

// checkNamesResolve rejects a command after which the columns of a stream or table name a sequence or type that does not exist. Such names that
// they already had in the state before do not count, so that they can be repaired one at a time.
func checkNamesResolve(st *internalv1.ClusterState, cmd header, before *depgraph.Graph, id uint64) error {
	const kinds = depgraph.Nextval | depgraph.ColumnType
	if !cmd.has(columnNamesMustResolve) {
		return nil
	}
	g := depgraph.Of(st)
	for _, e := range g.From(id, kinds) {
		if e.Target != 0 || slices.ContainsFunc(before.From(id, kinds), func(old depgraph.Edge) bool { return old.Target == 0 && old.Name == e.Name }) {
			continue
		}
		if e.Kind == depgraph.ColumnType {
			return fault.SQL(fault.NotFound, sqlNoObject, "type %q of column %q was dropped or renamed concurrently; run the statement again", e.Name, e.From.Name)
		}
		return fault.SQL(fault.Conflict, sqlDependents, "the default value of column %q of %v calls %s, but that sequence has been dropped or belongs to a dropped column; change the default",
			e.From.Name, g.Node(id), e.Name).WithReason(ReasonDependents)
	}
	return nil
}
