package project

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/sql/syntax"
)

const (
	objectRules syntax.ObjectKind = "rules"
	objectRole  syntax.ObjectKind = "role"
	objectGroup syntax.ObjectKind = "resource group"
)

// kinds lists the kinds of objects that a project can define, in the order in which they usually depend on each other.
var kinds = []syntax.ObjectKind{
	syntax.ObjectSchema, syntax.ObjectSecret, syntax.ObjectConnection, syntax.ObjectReceiver, syntax.ObjectType, syntax.ObjectDomain, syntax.ObjectSequence,
	syntax.ObjectFunction, syntax.ObjectStream, syntax.ObjectTable, syntax.ObjectPlainView, syntax.ObjectView, syntax.ObjectAlert, syntax.ObjectIndex,
	syntax.ObjectQueue, syntax.ObjectSink, objectRules, syntax.ObjectDashboard,
}

// key identifies an object across catalogs. space is empty for the namespace of relations.
type key struct {
	space syntax.ObjectKind
	name  string
}

// object is an object of one catalog.
type object struct {
	kind syntax.ObjectKind
	name string
	id   uint64 // 0 for rules
	on   string // the relation of an index, or of the sequence of an identity column
	// implicit marks a stream that is created and dropped with another object: a changelog, or the dead letters of a queue. It also marks
	// the sequence of an identity column, which only securables returns.
	implicit bool
}

func (o object) key() key {
	switch o.kind {
	case syntax.ObjectSchema, syntax.ObjectSecret, syntax.ObjectConnection, syntax.ObjectReceiver, syntax.ObjectDashboard, objectRules, objectRole, objectGroup:
		return key{o.kind, o.name}
	}
	return key{name: o.name}
}

func (o object) String() string { return fmt.Sprintf("%s %q", o.kind, o.name) }

func (o object) isMaterialized() bool {
	return o.kind == syntax.ObjectView || o.kind == syntax.ObjectAlert
}

func (o object) hasLog() bool { return o.kind == syntax.ObjectStream || o.kind == syntax.ObjectTable }

// isQuery reports whether the object can be part of a deployment.
func (o object) isQuery() bool {
	return o.isMaterialized() || o.kind == syntax.ObjectPlainView || o.kind == syntax.ObjectFunction
}

// inventory is the objects of a catalog that a project can define. It lacks internal and temporary ones, and the alerts of rules.
type inventory struct {
	*catalogcache.Snapshot
	objects []object // by ID
	byKey   map[key]object
}

func inventoryOf(c *catalogcache.Snapshot) *inventory {
	in := &inventory{Snapshot: c, byKey: map[key]object{}}
	in.addRelations()
	for _, d := range c.State.Schemas {
		in.add(object{kind: syntax.ObjectSchema, name: d.Name, id: d.Id})
	}
	for _, d := range c.State.RuleFiles {
		in.add(object{kind: objectRules, name: d.Name})
	}
	for _, n := range c.Graph.Nodes() {
		kind := otherKinds[n.Class]
		if kind == syntax.ObjectType && c.Types[n.Name].IsDomain() {
			kind = syntax.ObjectDomain
		}
		if kind != "" && (kind != syntax.ObjectSequence || identityOf(c, c.Sequences[n.Name]) == nil) {
			in.add(object{kind: kind, name: n.Name, id: n.ID})
		}
	}
	slices.SortStableFunc(in.objects, func(a, b object) int { return cmp.Compare(a.id, b.id) })
	return in
}

// identityOf returns the identity column whose definition includes a sequence, or nil.
func identityOf(c *catalogcache.Snapshot, sequence *internalv1.SequenceDef) *millracev1.Column {
	for _, column := range c.Streams[ids.StreamID(sequence.OwnedBy)].GetStream().GetColumns() {
		if column.Name == sequence.OwnedColumn && column.Identity != 0 {
			return column
		}
	}
	return nil
}

var otherKinds = map[depgraph.Class]syntax.ObjectKind{
	depgraph.Secret: syntax.ObjectSecret, depgraph.Connection: syntax.ObjectConnection, depgraph.Receiver: syntax.ObjectReceiver, depgraph.Type: syntax.ObjectType,
	depgraph.Sequence: syntax.ObjectSequence, depgraph.Function: syntax.ObjectFunction, depgraph.Queue: syntax.ObjectQueue, depgraph.Sink: syntax.ObjectSink,
	depgraph.Dashboard: syntax.ObjectDashboard,
}

func (in *inventory) add(o object) {
	if !strings.HasPrefix(o.name, catalogcache.TemporaryPrefix) {
		in.objects, in.byKey[o.key()] = append(in.objects, o), o
	}
}

func (in *inventory) addRelations() {
	deadLetters := map[uint64]bool{}
	for _, q := range in.State.Queues {
		deadLetters[q.DeadLetters] = true
	}
	for _, o := range in.ByName {
		alert, log := in.Views[ids.StreamID(o.ID)].GetAlert(), in.Streams[ids.StreamID(o.ID)]
		if in.Internal(o) || alert.GetBuiltIn() || alert.GetPrometheus() || log.GetForQueue() {
			continue
		}
		in.add(object{kind: o.Kind, name: o.Name, id: o.ID, implicit: log.GetChangelogOf() != 0 || deadLetters[o.ID]})
		for _, ix := range o.Indexes {
			if !servesConstraint(in.Streams[ids.StreamID(o.Stream.GetId())], ix.ID) {
				in.add(object{kind: syntax.ObjectIndex, name: ix.Name, id: ix.ID, on: o.Name})
			}
		}
	}
}

// servesConstraint reports whether an index was created for a constraint of a table, which may be nil.
func servesConstraint(table *internalv1.StreamDef, index uint64) bool {
	return slices.ContainsFunc(table.GetUniques(), func(u *internalv1.UniqueDef) bool { return u.Index == index && !u.Bare })
}

// relation returns the object with the name of a node of the dependency graph.
func (in *inventory) relation(n depgraph.Node) (object, bool) {
	o, ok := in.byKey[key{name: n.Name}]
	return o, ok && n.IsRelation()
}

// covers reports whether a project is responsible for an existing object even if it does not define it.
func (ex *Executor) covers(project *internalv1.Project, c *catalogcache.Snapshot, o object) bool {
	schema := ""
	switch o.key().space {
	case "":
		schema, _ = c.Split(o.name)
	case syntax.ObjectSchema:
		schema = o.name
	}
	return (len(project.Schemas) == 0 || slices.Contains(project.Schemas, schema)) && ex.owns(c, o) == nil
}

func (ex *Executor) owns(c *catalogcache.Snapshot, o object) error {
	on := access.Object{Class: access.Relation, Name: cmp.Or(o.on, o.name), Kind: string(o.kind)}
	switch o.key().space {
	case "":
	case syntax.ObjectSchema:
		on.Class = access.Schema
	case syntax.ObjectDashboard:
		on.Class = access.Dashboard
	default:
		return c.Policy.Superuser(ex.Auth.Current(), "CREATE "+keyword(o.kind))
	}
	return c.Policy.Owns(ex.Auth.Current(), on)
}
