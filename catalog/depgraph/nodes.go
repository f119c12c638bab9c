package depgraph

import (
	"cmp"
	"slices"

	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// Class is the sort of object that a node stands for.
type Class uint8

// The classes of nodes.
const (
	Missing Class = iota
	View
	Alert
	PlainView
	Sink
	Stream
	ChangeStream
	Lane     // a further log of a stream, or the log of a view's Kafka topic
	TableLog // has the table's constraints and defaults
	TableRows
	Sequence
	Type
	Function
	Secret
	Connection
	Receiver
	Silence
	Dashboard
	Queue
	Subscription // of a share group to a topic
	Policy       // of row-level security
)

var classNames = [...]string{
	Missing: "object", View: "materialized view", Alert: "alert", PlainView: "view", Sink: "sink", Stream: "stream", ChangeStream: "stream", Lane: "lane",
	TableLog: "table", TableRows: "table", Sequence: "sequence", Type: "type", Function: "function", Secret: "secret", Connection: "connection",
	Receiver: "receiver", Silence: "silence", Dashboard: "dashboard", Queue: "queue", Subscription: "share group", Policy: "policy",
}

// String returns the word that messages use for the class.
func (c Class) String() string { return classNames[c] }

// Node is an object of the catalog. The zero value stands for one that does not exist.
type Node struct {
	ID    uint64
	Class Class
	Name  string // a silence has none
	Log   uint64 // of TableRows
	// For a view or a table's rows, the IDs of the one that it will replace and of the one that has replaced it.
	Replaces, ReplacedBy uint64
}

// Hidden reports whether the object is a pending replacement or has been replaced.
func (n Node) Hidden() bool { return n.Replaces != 0 || n.ReplacedBy != 0 }

// IsRelation reports whether the object can be found by its name in the namespace of relations.
func (n Node) IsRelation() bool {
	switch n.Class {
	case View, Alert, PlainView, Sink, Stream, ChangeStream, TableRows, Sequence, Type, Function, Queue:
		return !n.Hidden()
	}
	return false
}

// IsMaterialized reports whether the object is a materialized view or an alert.
func (n Node) IsMaterialized() bool { return n.Class == View || n.Class == Alert }

// String describes the object for a message.
func (n Node) String() string { return n.Class.String() + ` "` + n.Name + `"` }

// definitions are the lists of a state that have objects. Each is ordered by ID.
type definitions struct {
	streams      []*internalv1.StreamDef
	views        []*internalv1.ViewDef
	plainViews   []*internalv1.PlainViewDef
	sinks        []*internalv1.SinkDef
	sequences    []*internalv1.SequenceDef
	types        []*internalv1.TypeDef
	functionDefs []*internalv1.FunctionDef
	secrets      []*internalv1.SecretDef
	connections  []*internalv1.ConnectionDef
	receivers    []*internalv1.ReceiverDef
	silences     []*internalv1.SilenceDef
	dashboards   []*internalv1.DashboardDef
	queues       []*internalv1.QueueDef
	schemas      []*internalv1.SchemaDef // not nodes, but they determine how a function's name is written
}

func definitionsOf(st *internalv1.ClusterState) definitions {
	return definitions{st.Streams, st.Views, st.PlainViews, st.Sinks, st.Sequences, st.Types, st.Functions, st.Secrets, st.Connections, st.Receivers,
		st.Silences, st.Dashboards, st.Queues, st.Schemas}
}

func (d definitions) equal(o definitions) bool {
	return slices.Equal(d.streams, o.streams) && slices.Equal(d.views, o.views) && slices.Equal(d.plainViews, o.plainViews) && slices.Equal(d.sinks, o.sinks) &&
		slices.Equal(d.sequences, o.sequences) && slices.Equal(d.types, o.types) && slices.Equal(d.functionDefs, o.functionDefs) &&
		slices.Equal(d.secrets, o.secrets) && slices.Equal(d.connections, o.connections) && slices.Equal(d.receivers, o.receivers) &&
		slices.Equal(d.silences, o.silences) && slices.Equal(d.dashboards, o.dashboards) && slices.Equal(d.queues, o.queues) && slices.Equal(d.schemas, o.schemas)
}

func (d *definitions) eachDefinition(visit func(def any)) {
	each(d.streams, visit)
	each(d.views, visit)
	each(d.plainViews, visit)
	each(d.sinks, visit)
	each(d.sequences, visit)
	each(d.types, visit)
	each(d.functionDefs, visit)
	each(d.secrets, visit)
	each(d.connections, visit)
	each(d.receivers, visit)
	each(d.silences, visit)
	each(d.dashboards, visit)
	each(d.queues, visit)
}

func each[T any](list []T, visit func(any)) {
	for _, def := range list {
		visit(def)
	}
}

// definition returns the definition with an ID, or nil.
func (d *definitions) definition(id uint64) (def any) {
	if at, ok := slices.BinarySearchFunc(d.streams, id, func(s *internalv1.StreamDef, id uint64) int { return cmp.Compare(s.Stream.Id, id) }); ok {
		return d.streams[at]
	}
	_ = pick(d.views, id, &def) || pick(d.plainViews, id, &def) || pick(d.sinks, id, &def) || pick(d.sequences, id, &def) || pick(d.types, id, &def) ||
		pick(d.functionDefs, id, &def) || pick(d.secrets, id, &def) || pick(d.connections, id, &def) || pick(d.receivers, id, &def) ||
		pick(d.silences, id, &def) || pick(d.dashboards, id, &def) || pick(d.queues, id, &def)
	return def
}

type identified interface{ GetId() uint64 }

func find[T identified](list []T, id uint64) (at int, ok bool) {
	return slices.BinarySearchFunc(list, id, func(def T, id uint64) int { return cmp.Compare(def.GetId(), id) })
}

func pick[T identified](list []T, id uint64, into *any) bool {
	at, ok := find(list, id)
	if ok {
		*into = list[at]
	}
	return ok
}

// Node returns the object with an ID, or the zero value.
func (g *Graph) Node(id uint64) Node { return nodeOf(g.definition(id)) }

// Nodes returns all objects in the order of their IDs.
func (g *Graph) Nodes() (out []Node) {
	g.eachDefinition(func(def any) { out = append(out, nodeOf(def)) })
	slices.SortFunc(out, func(a, b Node) int { return cmp.Compare(a.ID, b.ID) })
	return out
}

func nodeOf(def any) Node {
	switch d := def.(type) {
	case *internalv1.StreamDef:
		n := Node{ID: d.Stream.Id, Class: Stream, Name: d.Stream.Name}
		switch {
		case d.Stream.Topic.GetLaneOf() != 0:
			n.Class = Lane
		case len(d.Stream.PrimaryKey) > 0:
			n.Class = TableLog
		case d.ChangelogOf != 0:
			n.Class = ChangeStream
		}
		return n
	case *internalv1.ViewDef:
		n := Node{ID: d.Id, Class: View, Name: d.Name, Log: d.Table, Replaces: d.Replaces, ReplacedBy: d.ReplacedBy}
		if d.Table != 0 {
			n.Class = TableRows
		} else if d.Alert != nil {
			n.Class = Alert
		}
		return n
	case *internalv1.PlainViewDef:
		if d.Policy != nil {
			return Node{ID: d.Id, Class: Policy, Name: d.Policy.Name}
		}
		return Node{ID: d.Id, Class: PlainView, Name: d.Name}
	case *internalv1.SinkDef:
		return Node{ID: d.Id, Class: Sink, Name: d.Name}
	case *internalv1.SequenceDef:
		return Node{ID: d.Id, Class: Sequence, Name: d.Name}
	case *internalv1.TypeDef:
		return Node{ID: d.Id, Class: Type, Name: d.Name}
	case *internalv1.FunctionDef:
		return Node{ID: d.Id, Class: Function, Name: d.Name}
	case *internalv1.SecretDef:
		return Node{ID: d.Id, Class: Secret, Name: d.Name}
	case *internalv1.ConnectionDef:
		return Node{ID: d.Id, Class: Connection, Name: d.Name}
	case *internalv1.ReceiverDef:
		return Node{ID: d.Id, Class: Receiver, Name: d.Name}
	case *internalv1.SilenceDef:
		return Node{ID: d.Id, Class: Silence}
	case *internalv1.QueueDef:
		if d.Name == "" {
			return Node{ID: d.Id, Class: Subscription, Name: d.ShareGroup}
		}
		return Node{ID: d.Id, Class: Queue, Name: d.Name}
	case *internalv1.DashboardDef:
		return Node{ID: d.Id, Class: Dashboard, Name: d.Name}
	}
	return Node{}
}
