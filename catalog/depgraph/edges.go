package depgraph

import (
	"maps"
	"slices"

	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record"
)

// Inputs returns the targets of an object's Input edges, in the order of its definition. The caller must not modify the list. A query also has the
// relations behind the plain views that it reads.
func (g *Graph) Inputs(id uint64) []uint64 { return InputsOf(g.definition(id)) }

// InputsOf is Inputs for a definition, which need not be in any state.
func InputsOf(def any) []uint64 {
	switch d := def.(type) {
	case *internalv1.StreamDef:
		if d.ChangelogOf != 0 {
			return []uint64{d.ChangelogOf}
		}
		if d.Stream.Log != 0 && d.Stream.Topic.GetLaneOf() == 0 {
			return []uint64{d.Stream.Log}
		}
	case *internalv1.SinkDef:
		if len(d.DependsOn) == 0 {
			return []uint64{d.Reads}
		}
		return d.DependsOn
	case *internalv1.QueueDef:
		if d.Name != "" {
			return []uint64{d.Stream, d.DeadLetters}
		}
	case interface{ GetDependsOn() []uint64 }:
		return d.GetDependsOn()
	}
	return nil
}

// Redirect makes the definition of a view, sink or function, which the caller may modify, depend on another input in place of one.
func Redirect(def interface{ GetDependsOn() []uint64 }, from, to uint64) {
	inputs := def.GetDependsOn()
	for i := range inputs {
		if inputs[i] == from {
			inputs[i] = to
		}
	}
	if sink, ok := def.(*internalv1.SinkDef); ok && sink.Reads == from {
		sink.Reads = to
	}
}

// deriver emits the edges of some kinds that leave one object.
type deriver struct {
	*Graph
	id    uint64
	kinds Kind
	emit  func(Edge)
}

func (d deriver) wants(kinds Kind) bool { return d.kinds&kinds != 0 }

// add emits an edge if it is wanted, and if the field that it stands for is set.
func (d deriver) add(e Edge) {
	if d.wants(e.Kind) && (e.Target != 0 || e.Name != "") {
		e.Dependent = d.id
		d.emit(e)
	}
}

func (g *Graph) edgesOf(def any, kinds Kind, emit func(Edge)) {
	d := deriver{g, nodeOf(def).ID, kinds, emit}
	switch def := def.(type) {
	case *internalv1.StreamDef:
		d.stream(def)
	case *internalv1.ViewDef:
		d.view(def)
	case *internalv1.PlainViewDef:
		d.query(def)
		d.columnTypes(def.Columns, false)
		if def.Policy != nil && len(def.DependsOn) > 0 {
			d.add(Edge{Kind: Part, Target: def.DependsOn[0]})
		}
	case *internalv1.SinkDef:
		d.query(def)
		d.connector(def.Connector)
	case *internalv1.FunctionDef:
		d.query(def)
		d.calls(BodyCall, Element{}, def.Body, func(f uint64) bool { return slices.Contains(def.LaterFunctions, f) })
	case *internalv1.SequenceDef:
		d.add(Edge{Kind: Part, Target: def.OwnedBy, Columns: []string{def.OwnedColumn}})
	case *internalv1.ConnectionDef:
		d.options(Secret, slices.Sorted(maps.Values(def.Secrets))...)
	case *internalv1.SilenceDef:
		if d.wants(Part) {
			d.add(Edge{Kind: Part, Target: d.alerts()[def.Alert], Name: def.Alert})
		}
	case *internalv1.QueueDef:
		if d.query(def); def.Name == "" { // as in Kafka, a group does not prevent the deletion of its topic
			d.add(Edge{Kind: Part, Target: def.Stream})
		}
	case *internalv1.DashboardDef:
		d.panels(def)
	}
}

func (d deriver) query(def any) {
	if !d.wants(Query | BoundCall) {
		return
	}
	for _, id := range InputsOf(def) {
		kind := Query
		if _, isFunction := find(d.functionDefs, id); isFunction {
			kind = BoundCall
		}
		d.add(Edge{Kind: kind, Target: id})
	}
}

func (d deriver) stream(def *internalv1.StreamDef) {
	s := def.Stream
	if of := s.Topic.GetLaneOf(); of != 0 { // the rest of its definition is a copy of its owner's
		d.add(Edge{Kind: Part, Target: of})
		return
	}
	d.add(Edge{Kind: Topic, Target: s.Log})
	if def.ChangelogOf != 0 {
		d.add(Edge{Kind: Changes, Target: def.ChangelogOf, Columns: d.sharedColumns(s.Columns, def.ChangelogOf)})
		d.add(Edge{Kind: Part, Target: def.ChangelogOf})
	}
	for _, r := range def.References {
		d.add(Edge{Kind: ForeignKey, Target: r.Table, From: Element{"constraint", r.Name}, Columns: r.Keys})
	}
	d.columnTypes(s.Columns, false)
	d.connector(def.Connector)
	if d.wants(Nextval | StoredCall | DefaultCall) {
		d.expressions(def)
	}
}

// sharedColumns returns the names of the columns that a view or table has too.
func (d deriver) sharedColumns(columns []*millracev1.Column, view uint64) (names []string) {
	at, ok := find(d.views, view)
	if !ok {
		return nil
	}
	for _, c := range columns {
		if slices.ContainsFunc(d.views[at].Columns, func(own *millracev1.Column) bool { return own.Name == c.Name }) {
			names = append(names, c.Name)
		}
	}
	return names
}

func (d deriver) view(def *internalv1.ViewDef) {
	d.query(def)
	d.add(Edge{Kind: Log, Target: def.Table})
	d.add(Edge{Kind: Part, Target: def.Table})
	if def.Replaces != def.Id {
		d.add(Edge{Kind: Version, Target: def.Replaces})
	}
	// Replaced views are dropped in any order once nothing reads them, so the successor may be gone.
	if _, exists := find(d.views, def.ReplacedBy); exists {
		d.add(Edge{Kind: Version, Target: def.ReplacedBy})
	}
	d.columnTypes(def.Columns, def.ReplacedBy != 0)
	d.options(Receiver, def.Alert.GetNotify()...)
}

// columnTypes emits an edge for each column with an enum or a domain. The columns of replaced rows are frozen, and may have a type's former name.
func (d deriver) columnTypes(columns []*millracev1.Column, frozen bool) {
	if !d.wants(ColumnType) {
		return
	}
	for _, c := range columns {
		if c.UserType == "" && c.Declared == "" {
			continue
		}
		from, named := Element{"column", c.Name}, d.names().ids[name{Type, c.UserType}]
		if named != 0 || !frozen {
			d.add(Edge{Kind: ColumnType, Target: named, From: from, Name: c.UserType})
		}
		if enum := d.names().enums[c.Declared]; enum != named {
			d.add(Edge{Kind: ColumnType, Target: enum, From: from})
		}
	}
}

func (d deriver) connector(c *internalv1.Connector) {
	if c != nil && d.wants(Option) {
		d.options(Connection, c.Connection)
		d.options(Secret, slices.Sorted(maps.Values(c.Secrets))...)
	}
}

func (d deriver) options(class Class, values ...string) {
	if !d.wants(Option) {
		return
	}
	for _, value := range values {
		d.add(Edge{Kind: Option, Target: d.names().ids[name{class, value}], Name: value})
	}
}

func (d deriver) panels(def *internalv1.DashboardDef) {
	if !d.wants(Panel) {
		return
	}
	for _, p := range def.Panels {
		for _, relation := range slices.Sorted(maps.Values(p.Reads)) {
			d.add(Edge{Kind: Panel, Target: d.relations()[relation], From: Element{"panel", p.Name}, Name: relation})
		}
	}
}

// name is the name of an object within its class.
type name struct {
	class Class
	text  string
}

// names resolves the references to sequences, types, secrets, connections and receivers.
type names struct {
	ids   map[name]uint64
	enums map[string]uint64 // by the declaration that their columns have
}

func (g *Graph) indexNames() *names {
	out := &names{map[name]uint64{}, map[string]uint64{}}
	add := func(def any) {
		n := nodeOf(def)
		out.ids[name{n.Class, n.Name}] = n.ID
	}
	each(g.sequences, add)
	each(g.types, add)
	each(g.secrets, add)
	each(g.connections, add)
	each(g.receivers, add)
	for _, t := range g.types {
		if t.Base == "" {
			out.enums[(&record.Enum{ID: t.Id, Name: t.Name, Labels: t.Labels}).Declared().String()] = t.Id
		}
	}
	return out
}

func (g *Graph) indexRelations() map[string]uint64 {
	out := make(map[string]uint64, len(g.streams)+len(g.views))
	g.eachDefinition(func(def any) {
		if n := nodeOf(def); n.IsRelation() {
			out[n.Name] = n.ID
		}
	})
	return out
}

// indexAlerts is much cheaper than indexRelations. Every DROP needs it while there is a silence.
func (g *Graph) indexAlerts() map[string]uint64 {
	out := map[string]uint64{}
	for _, v := range g.views {
		if v.Alert != nil && !nodeOf(v).Hidden() {
			out[v.Name] = v.Id
		}
	}
	return out
}

// ForgetMissing removes from the definition of a view or function, which the caller may modify, its references to objects that a graph lacks.
func ForgetMissing(def any, g *Graph) {
	missing := func(id uint64) bool { return id != 0 && g.Node(id).Class == Missing }
	pinned := func(f *internalv1.Former) bool { return missing(f.Object) }
	switch d := def.(type) {
	case *internalv1.ViewDef:
		d.DependsOn, d.Reads = slices.DeleteFunc(d.DependsOn, missing), slices.DeleteFunc(d.Reads, pinned)
		d.CheckedReads = slices.DeleteFunc(d.CheckedReads, func(r *internalv1.CheckedRead) bool { return missing(r.Object) || missing(r.Through) })
	case *internalv1.PlainViewDef:
		d.DependsOn, d.Reads = slices.DeleteFunc(d.DependsOn, missing), slices.DeleteFunc(d.Reads, pinned)
	case *internalv1.FunctionDef:
		d.DependsOn, d.Reads = slices.DeleteFunc(d.DependsOn, missing), slices.DeleteFunc(d.Reads, pinned)
	}
}
