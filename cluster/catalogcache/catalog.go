package catalogcache

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/cluster/pgcatalog"
	"github.com/millrace/millrace/dataflow/expr"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
	"github.com/millrace/millrace/views/graph"
)

// Snapshot is one published state, indexed for statements and appends. It never changes.
type Snapshot struct {
	State   *internalv1.ClusterState
	Graph   *depgraph.Graph
	ByName  map[string]*sql.Object
	Streams map[ids.StreamID]*internalv1.StreamDef
	Views   map[ids.StreamID]*internalv1.ViewDef
	Objects map[ids.StreamID]*sql.Object // views and tables by id, those too that have no name now
	Members map[ids.NodeID]*internalv1.Member

	Schemas   map[string]*internalv1.SchemaDef
	Sequences map[string]*internalv1.SequenceDef
	Types     map[string]*syntax.UserType
	typeIDs   map[string]uint64
	functions functions
	indexes   map[string]bool             // by name, which none shares with a relation
	Keys      map[string]string           // tables by the name of the primary key that they were made with
	Referrers map[ids.StreamID][]Referrer // foreign keys, by the log of the table that they refer to

	sharedKeyName bool // an entry of Keys hides that of another table

	Incomplete map[uint64]*internalv1.ViewDef // by the ID of a view whose result may lack keys: the view that sets them aside

	derivedReads map[*internalv1.ViewDef][]*internalv1.CheckedRead // see checkedReads
	subsets      *subsets

	policies    map[string][]*sql.RowPolicy // by relation
	policyViews map[uint64]*sql.Object

	Policy *access.Policy
	Time   func() time.Time // the cluster's, by which silences, passwords and logins end

	Relations func() []pgcatalog.Relation // described once, when somebody asks
}

// New indexes st. Plans never change under their id, so what prev has decoded is taken over; prev may be nil. clock is the cluster's.
func New(st *internalv1.ClusterState, prev *Snapshot, clock func() time.Time) (*Snapshot, error) {
	if prev != nil && sameObjects(st, prev.State) { // most states differ in ticks, members and partitions only
		c := *prev
		c.State, c.Graph, c.Members = st, prev.Graph.Next(st), membersOf(st)
		c.setPolicy(prev)
		if !slices.Equal(st.Jobs, prev.State.Jobs) { // a job may have validated a constraint
			c.Relations = sync.OnceValue(func() []pgcatalog.Relation { return c.Describe(nil) })
		}
		return &c, nil
	}
	if prev == nil {
		return derive(st, nil, clock)
	}
	return prev.withChanges(st, clock)
}

// derive indexes all definitions of a state.
func derive(st *internalv1.ClusterState, prev *Snapshot, clock func() time.Time) (*Snapshot, error) {
	c := &Snapshot{
		State:   st,
		Graph:   depgraph.Of(st),
		ByName:  make(map[string]*sql.Object, len(st.Streams)+len(st.Views)),
		Streams: make(map[ids.StreamID]*internalv1.StreamDef, len(st.Streams)),
		Views:   make(map[ids.StreamID]*internalv1.ViewDef, len(st.Views)),
		Objects: make(map[ids.StreamID]*sql.Object, len(st.Views)),
		Members: membersOf(st),
		Schemas: make(map[string]*internalv1.SchemaDef, len(st.Schemas)), indexes: map[string]bool{}, Keys: map[string]string{}, Time: clock,
		derivedReads: map[*internalv1.ViewDef][]*internalv1.CheckedRead{}, subsets: &subsets{},
	}
	c.Types, c.typeIDs = make(map[string]*syntax.UserType, len(st.Types)), make(map[string]uint64, len(st.Types))
	for _, t := range st.Types {
		c.Types[t.Name], c.typeIDs[t.Name] = userTypeOf(t), t.Id
	}
	c.setFunctions(prev)
	c.Sequences = sequencesOf(st)
	for _, s := range st.Schemas {
		c.Schemas[s.Name] = s
	}
	c.Relations = sync.OnceValue(func() []pgcatalog.Relation { return c.Describe(nil) })
	if err := c.add(definitions{st.Streams, st.Views, st.PlainViews}, prev); err != nil {
		return nil, err
	}
	return c, nil
}

// add derives the objects of some definitions that the maps lack, and then whatever depends on all objects. prev may be nil.
func (c *Snapshot) add(defs definitions, prev *Snapshot) error {
	c.Referrers, c.Incomplete = referrersOf(c.referring()), c.indexIncomplete()
	for _, s := range defs.streams {
		c.addStream(s, prev)
	}
	changelogs := map[uint64]string{}
	for _, s := range c.ChangeStreams() {
		if !s.ForQueue {
			changelogs[s.ChangelogOf] = s.Stream.Name
		}
	}
	for _, v := range defs.views {
		if err := c.addView(v, changelogs[v.Id], prev); err != nil {
			return err
		}
	}
	for _, v := range defs.plainViews {
		if v.Policy != nil {
			c.addPolicy(v)
			continue
		}
		c.ByName[v.Name] = &sql.Object{Kind: syntax.ObjectPlainView, ID: v.Id, Name: v.Name, Schema: c.schema(v.Name), Columns: SchemaOf(v.Columns), Text: v.Sql, DependsOn: v.DependsOn,
			Invoker: parser.ViewOptionsOf(v.Sql).Invoker}
	}
	c.remember(defs)
	c.rememberCalls(defs)
	c.addDerivedReads(defs.views, prev)
	if len(c.State.Access.GetRoles()) > 0 { // the policy then depends on the definitions too; see derived
		prev = nil
	}
	c.setPolicy(prev)
	return nil
}

func sequencesOf(st *internalv1.ClusterState) map[string]*internalv1.SequenceDef {
	out := make(map[string]*internalv1.SequenceDef, len(st.Sequences))
	for _, s := range st.Sequences {
		out[s.Name] = s
	}
	return out
}

// isNamedStream reports whether statements find a stream by its name. A table is found through its rows.
func isNamedStream(s *internalv1.StreamDef) bool { return len(s.Stream.PrimaryKey) == 0 && !IsLane(s) }

// addStream adds a stream. It shares the object with prev, which may be nil, if nothing that it is derived from has changed.
func (c *Snapshot) addStream(s *internalv1.StreamDef, prev *Snapshot) {
	if c.Streams[ids.StreamID(s.Stream.Id)] = s; !isNamedStream(s) {
		return
	}
	if prev != nil && prev.Streams[ids.StreamID(s.Stream.Id)] == s && s.Stream.Log == 0 {
		if o := prev.ByName[s.Stream.Name]; o != nil && o.Stream == s.Stream && o.Functions == c.functions.all && o.Schema == c.schema(s.Stream.Name) {
			c.ByName[s.Stream.Name] = o
			return
		}
	}
	o := &sql.Object{Kind: syntax.ObjectStream, ID: s.Stream.Id, Name: s.Stream.Name, Schema: c.schema(s.Stream.Name), Columns: SchemaOf(s.Stream.Columns), Stream: s.Stream, Configs: s.Configs, Connector: ConnectorOf(s.Connector), Functions: c.functions.all}
	o.LaterFunctions = laterFunctions(s)
	if t := c.Streams[ids.StreamID(s.Stream.Log)]; t != nil { // topics have lower ids than what reads them
		o.Topic = t.Stream.Name
	}
	c.ByName[s.Stream.Name] = o
}

// addView adds a view or a table's rows. changelog is the name of its change stream, if it has one.
func (c *Snapshot) addView(v *internalv1.ViewDef, changelog string, prev *Snapshot) error {
	c.Views[ids.StreamID(v.Id)] = v
	o, err := c.object(v, prev)
	if err != nil {
		return err
	}
	narrower := c.Objects[ids.StreamID(v.Widening.GetFrom())] // it has a lower ID
	if o.Changelog != changelog || o.Narrower != narrower || narrower != nil && o.WidenedAt != v.FirstTick {
		changed := *o // earlier snapshots may share o
		changed.Changelog, changed.Narrower, changed.WidenedAt, o = changelog, narrower, v.FirstTick, &changed
	}
	if c.Objects[ids.StreamID(v.Id)] = o; Hidden(v) {
		return nil
	}
	c.ByName[v.Name] = o
	if key, ok := keyNameOf(o); ok {
		c.sharedKeyName = c.sharedKeyName || c.Keys[key] != ""
		c.Keys[key] = v.Name
	}
	for _, ix := range v.Indexes {
		c.indexes[ix.Name] = true
	}
	return nil
}

// keyNameOf returns a table's entry in Snapshot.Keys.
func keyNameOf(o *sql.Object) (string, bool) {
	key, name := o.PrimaryKey()
	return syntax.StoredName(o.Schema, name), key != nil && !slices.ContainsFunc(o.Uniques, func(u sql.Unique) bool { return u.Primary })
}

// sameObjects tells whether two states have the same definitions, which never change.
func sameObjects(a, b *internalv1.ClusterState) bool {
	return slices.Equal(a.Streams, b.Streams) && slices.Equal(a.Views, b.Views) && slices.Equal(a.PlainViews, b.PlainViews) &&
		slices.Equal(a.Schemas, b.Schemas) && slices.Equal(a.Sequences, b.Sequences) && slices.Equal(a.Types, b.Types) && slices.Equal(a.Functions, b.Functions)
}

func membersOf(st *internalv1.ClusterState) map[ids.NodeID]*internalv1.Member {
	out := make(map[ids.NodeID]*internalv1.Member, len(st.Members))
	for _, m := range st.Members {
		out[ids.NodeID(m.Id)] = m
	}
	return out
}

// setPolicy makes the policy of c's state, unless prev has it.
func (c *Snapshot) setPolicy(prev *Snapshot) {
	if prev != nil && prev.State.Access == c.State.Access && slices.Equal(prev.State.Schemas, c.State.Schemas) && slices.Equal(prev.State.Queues, c.State.Queues) {
		c.Policy = prev.Policy
		return
	}
	c.Policy = access.NewPolicy(c.State.Access, c.State.Schemas...).By(c.Time).Deriving(c.derived())
}

// remember tells views what the names in their texts mean that mean something else by now.
func (c *Snapshot) remember(defs definitions) {
	reads := func(o *sql.Object, then []*internalv1.Former) {
		if o == nil || len(then) == 0 {
			return
		}
		o.Reads = make(map[string]sql.Former, len(then))
		for _, f := range then {
			if read := c.named(f.Object); read != nil {
				o.Reads[f.Name] = sql.Former{Object: read, Columns: int(f.Columns)}
			}
		}
	}
	for _, v := range defs.views {
		reads(c.Objects[ids.StreamID(v.Id)], v.Reads)
	}
	for _, v := range defs.plainViews {
		reads(c.PlainView(v), v.Reads)
	}
}

// named returns the relation with an ID, or nil if there is none or it has no name.
func (c *Snapshot) named(id uint64) *sql.Object {
	if o := c.ByName[c.Graph.Node(id).Name]; o != nil && o.ID == id {
		return o
	}
	return nil
}

// Hidden tells whether a view has no name now: it is to replace another one, or was replaced.
func Hidden(v *internalv1.ViewDef) bool { return v.Replaces != 0 || v.ReplacedBy != 0 }

// object decodes a view or table, unless it was before.
func (c *Snapshot) object(v *internalv1.ViewDef, prev *Snapshot) (*sql.Object, error) {
	var o *sql.Object
	if prev != nil {
		o = prev.Objects[ids.StreamID(v.Id)]
	}
	if len(v.Inputs) > 0 && o != nil && prev.Views[ids.StreamID(v.Id)] != v { // its scans may have been redirected
		o = nil
	}
	from := uint64(0)
	if v.StartNow {
		from = cmp.Or(v.StartTick, v.CreatedTick)
	}
	altered := prev != nil && v.Table != 0 && prev.Streams[ids.StreamID(v.Table)] != c.Streams[ids.StreamID(v.Table)]
	altered = altered || prev != nil && prev.Views[ids.StreamID(v.Id)] != v // its columns may have other declarations
	altered = altered || v.Table != 0 && o != nil && o.Functions != c.functions.all || len(v.Calls) > 0
	if o != nil && !altered && v.Alert == nil && len(o.Indexes) == 0 && len(v.Indexes) == 0 && len(o.References) == 0 && len(v.Reads) == 0 && o.From == from && o.Name == v.Name && o.Schema == c.schema(v.Name) {
		return o, nil
	}
	if o != nil {
		copied := *o
		o = &copied
	} else {
		p, err := graph.PlanOf(v, c.Streams)
		if err != nil {
			return nil, err
		}
		o = &sql.Object{Kind: syntax.ObjectView, ID: v.Id, Name: v.Name, Columns: SchemaOf(v.Columns), Key: p.Key, Plan: p, Width: catalog.ViewWidth(c.State, v)}
	}
	o.Name, o.Schema, o.Text, o.From = v.Name, c.schema(v.Name), v.Sql, from
	o.Columns, o.DependsOn, o.Reads = SchemaOf(v.Columns), v.DependsOn, nil
	if v.Alert != nil {
		o.Kind = syntax.ObjectAlert
		o.Alert = AlertSettings(v.Alert)
	}
	if v.Table != 0 {
		o.Kind, o.Columns = syntax.ObjectTable, SchemaOf(v.Columns)
		o.Functions, o.LaterFunctions = c.functions.all, laterFunctions(c.Streams[ids.StreamID(v.Table)])
		o.Unmigrated = catalog.IsUnmigrated(c.State, c.Streams[ids.StreamID(v.Table)])
		o.Stream = formats.SchemaAt(c.Streams[ids.StreamID(v.Table)].Stream, v.Schema)
		o.Connector = ConnectorOf(c.Streams[ids.StreamID(v.Table)].Connector)
		c.setKeys(o, c.Streams[ids.StreamID(v.Table)])
	}
	o.Indexes = nil
	for _, d := range v.Indexes {
		ix := tree.Index{ID: d.Id, Name: d.Name, Order: d.Order}
		for _, name := range d.Columns {
			ix.Columns = append(ix.Columns, o.Columns.Index(name))
		}
		o.Indexes = append(o.Indexes, ix)
	}
	return o, nil
}

// Lookup implements sql.Catalog.
func (c *Snapshot) Lookup(name string) (*sql.Object, bool) {
	o, ok := c.ByName[name]
	return o, ok
}

// Known tells whether a relation has the name.
func (c *Snapshot) Known(name string) bool { return c.ByName[name] != nil }

// Fold implements sql.Folder.
func (c *Snapshot) Fold(e *plan.Expr) (record.Value, error) {
	return expr.Evaluate(e)
}

// Names implements sql.Catalog.
func (c *Snapshot) Names() []string {
	out := make([]string, 0, len(c.ByName))
	for _, s := range c.State.Streams {
		if len(s.Stream.PrimaryKey) == 0 && !IsLane(s) && !s.Internal {
			out = append(out, s.Stream.Name)
		}
	}
	for _, v := range c.State.Views {
		if !Hidden(v) && !c.Internal(c.ByName[v.Name]) {
			out = append(out, v.Name)
		}
	}
	for _, v := range c.State.PlainViews {
		if v.Temporary == nil && v.Policy == nil {
			out = append(out, v.Name)
		}
	}
	return out
}

// Partitions returns the number of partitions.
func (c *Snapshot) Partitions() int { return int(c.State.PartitionCount) }

// Primary returns the member that holds partition p as its primary.
func (c *Snapshot) Primary(p ids.PartitionID) (ids.NodeID, bool) {
	if int(p) >= len(c.State.Partitions) {
		return "", false
	}
	id := c.State.Partitions[p].Primary
	return ids.NodeID(id), id != ""
}

// Name returns a member's label, or its id where the member is unknown.
func (c *Snapshot) Name(id string) string {
	if m := c.Members[ids.NodeID(id)]; m != nil {
		return m.Name
	}
	return id
}

// SchemaOf returns columns as rows have them.
func SchemaOf(cols []*millracev1.Column) record.Schema {
	s := make(record.Schema, len(cols))
	for i, c := range cols {
		t, _ := record.ParseType(c.Type) // unknown types don't pass CREATE
		limit, _ := record.ParseDeclared(c.Declared)
		s[i] = record.Field{Name: c.Name, Type: t, Declared: limit}
	}
	return s
}

// ColumnsOf is SchemaOf the other way round.
func ColumnsOf(s record.Schema) []*millracev1.Column {
	out := make([]*millracev1.Column, len(s))
	for i, f := range s {
		out[i] = &millracev1.Column{Name: f.Name, Type: f.Type.String(), Declared: f.Declared.String()}
	}
	return out
}

// Primaries returns the nodes that lead partitions.
func (c *Snapshot) Primaries() (nodes []ids.NodeID) {
	for _, p := range c.State.Partitions {
		if node := ids.NodeID(p.Primary); node != "" && !slices.Contains(nodes, node) {
			nodes = append(nodes, node)
		}
	}
	return nodes
}

// Internal tells whether an object is an internal table or stream.
func (c *Snapshot) Internal(o *sql.Object) bool {
	return o != nil && (o.Kind == syntax.ObjectTable || o.Kind == syntax.ObjectStream) && c.Streams[ids.StreamID(o.Stream.Id)].GetInternal()
}

// IsTemporary tells whether o is a temporary table, of any session.
func (c *Snapshot) IsTemporary(o *sql.Object) bool {
	return o != nil && o.Kind == syntax.ObjectTable && c.Streams[ids.StreamID(o.Stream.Id)].GetTemporary() != nil
}

// UserType implements sql.TypeCatalog for stored texts, which have the full names.
func (c *Snapshot) UserType(name string) *syntax.UserType { return c.Types[name] }

// AlertSettings returns the options of an alert that ALTER ALERT can change.
func AlertSettings(a *internalv1.AlertDef) *syntax.AlertSettings {
	return &syntax.AlertSettings{NotifyAll: a.NotifyAll, Notify: a.Notify, Severity: a.Severity, Summary: a.Summary, Records: int(a.Records)}
}
