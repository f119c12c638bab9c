package catalog

import (
	"cmp"
	"slices"
	"unicode/utf8"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/internaltable"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// SQLSTATEs of rejected commands, as in PostgreSQL.
const (
	sqlDuplicate       = "42P07"
	sqlUndefined       = "42P01"
	sqlDependents      = "2BP01"
	sqlWrongObjectType = "42809"
	sqlInvalidName     = "42602"
)

// object is an entry in the namespace of relations, which also contains sinks, queues, sequences, types and functions.
type object struct {
	kind internalv1.ObjectKind
	id   uint64 // for a table, the ID of its rows
	log  uint64 // for a table, the ID of its log
	name string
	// For a view, the IDs of the view that it will replace and of the view that has replaced it.
	replaces, replacedBy uint64
}

// hidden reports whether the object is a pending replacement or a replaced view. Neither can be found by name.
func (o object) hidden() bool { return o.replaces != 0 || o.replacedBy != 0 }

const (
	kindStream    = internalv1.ObjectKind_OBJECT_KIND_STREAM
	kindView      = internalv1.ObjectKind_OBJECT_KIND_VIEW
	kindTable     = internalv1.ObjectKind_OBJECT_KIND_TABLE
	kindPlainView = internalv1.ObjectKind_OBJECT_KIND_PLAIN_VIEW
	kindAlert     = internalv1.ObjectKind_OBJECT_KIND_ALERT
	kindSink      = internalv1.ObjectKind_OBJECT_KIND_SINK
	kindSequence  = internalv1.ObjectKind_OBJECT_KIND_SEQUENCE
	kindType      = internalv1.ObjectKind_OBJECT_KIND_TYPE
)

func kindWord(k internalv1.ObjectKind) string {
	switch k {
	case kindStream:
		return "stream"
	case kindView:
		return "materialized view"
	case kindTable:
		return "table"
	case kindPlainView:
		return "view"
	case kindAlert:
		return "alert"
	case kindSink:
		return "sink"
	case kindQueue:
		return "queue"
	case kindSequence:
		return "sequence"
	case kindType:
		return "type"
	case kindFunction:
		return "function"
	}
	return "relation"
}

// aKind is kindWord with its article.
func aKind(k internalv1.ObjectKind) string {
	if k == kindAlert {
		return "an alert"
	}
	return "a " + kindWord(k)
}

// listedBy returns the statement that shows the progress of a replacement.
func listedBy(k internalv1.ObjectKind) string {
	if k == kindAlert {
		return "SHOW ALERTS"
	}
	return "SHOW VIEWS"
}

// viewKind distinguishes alerts from materialized views.
func viewKind(v *internalv1.ViewDef) internalv1.ObjectKind {
	if v.Alert != nil {
		return kindAlert
	}
	return kindView
}

// objects lists all objects in the order of their IDs.
func objects(st *internalv1.ClusterState) []object {
	out := make([]object, 0, len(st.Streams)+len(st.Views))
	eachObject(st, func(o object) { out = append(out, o) })
	slices.SortFunc(out, func(a, b object) int { return cmp.Compare(a.id, b.id) })
	return out
}

// eachObject visits all objects, kind by kind. With thousands of objects it is much cheaper than objects.
func eachObject(st *internalv1.ClusterState, visit func(object)) {
	for _, s := range st.Streams {
		if len(s.Stream.PrimaryKey) > 0 || isLane(s) {
			continue
		}
		visit(object{kind: kindStream, id: s.Stream.Id, name: s.Stream.Name})
	}
	for _, v := range st.Views {
		visit(objectOf(v))
	}
	for _, v := range st.PlainViews {
		if v.Policy == nil {
			visit(object{kind: kindPlainView, id: v.Id, name: v.Name})
		}
	}
	for _, s := range st.Sinks {
		visit(object{kind: kindSink, id: s.Id, name: s.Name})
	}
	for _, q := range st.Queues {
		if q.Name != "" {
			visit(object{kind: kindQueue, id: q.Id, name: q.Name})
		}
	}
	for _, s := range st.Sequences {
		visit(object{kind: kindSequence, id: s.Id, name: s.Name})
	}
	for _, t := range st.Types {
		visit(object{kind: kindType, id: t.Id, name: t.Name})
	}
	for _, f := range st.Functions {
		visit(object{kind: kindFunction, id: f.Id, name: f.Name})
	}
}

func objectOf(v *internalv1.ViewDef) object {
	o := object{kind: viewKind(v), id: v.Id, log: v.Table, name: v.Name, replaces: v.Replaces, replacedBy: v.ReplacedBy}
	if v.Table != 0 {
		o.kind = kindTable
	}
	return o
}

// findObject returns the oldest visible object with the name, and the number of all objects.
func findObject(st *internalv1.ClusterState, name string) (found object, ok bool, count int) {
	visit := func(o object) {
		if o.name == name && !o.hidden() && (!ok || o.id < found.id) {
			found, ok = o, true
		}
	}
	for _, v := range st.Views { // reading only the name is much faster in a large catalog
		if v.Name == name {
			visit(objectOf(v))
		}
	}
	others := fork(st)
	others.Views, count = nil, len(st.Views)
	eachObject(others, func(o object) {
		count++
		visit(o)
	})
	return found, ok, count
}

// objectLimit returns the number of objects that the cluster may have.
func objectLimit(st *internalv1.ClusterState) int {
	if stateHas(st, higherObjectLimit) {
		return maxObjects
	}
	return previousMaxObjects
}

func objectNamed(objs []object, name string) (object, bool) {
	for _, o := range objs {
		if o.name == name && !o.hidden() {
			return o, true
		}
	}
	return object{}, false
}

// newObject checks the name and the limits, and allocates an ID. If done is true, the caller returns err, which is nil if IF NOT EXISTS applies.
func newObject(w *workingState, cmd header, res *internalv1.CommandResult, kind internalv1.ObjectKind, name string, size int, ifNotExists bool) (id uint64, done bool, err error) {
	if err := checkName(w.st, kind, name); err != nil {
		return 0, true, err
	}
	o, exists, count := findObject(w.st, name)
	if exists {
		if !ifNotExists {
			return 0, true, fault.SQL(fault.Exists, sqlDuplicate, "%s %q already exists", kindWord(o.kind), name)
		}
		res.ObjectId = o.id
		res.Notice = kindWord(o.kind) + " " + quote(name) + " already exists, skipping"
		return 0, true, nil
	}
	if indexNamed(w.st, name) != nil || keyNamed(w.st, name) {
		return 0, true, fault.SQL(fault.Exists, sqlDuplicate, "index %q already exists", name)
	}
	if count >= objectLimit(w.st) {
		return 0, true, fault.New(fault.Exhausted, "the limit of %d streams, tables and views has been reached; drop some first", objectLimit(w.st))
	}
	if size > maxDefinition {
		return 0, true, fault.New(fault.TooLarge, "the definition of %q has %d bytes, but the limit is %d", name, size, maxDefinition)
	}
	id = w.ids.take()
	res.ObjectId = id
	w.changed = true
	w.privileges.own(cmd.By, access.Relation, name)
	if internaltable.IsReserved(name) {
		withoutDefaults(w, cmd, name)
	}
	claimName(w, cmd, name, id)
	return id, false, nil
}

// checkName validates the name of an object. The schema prefix does not count towards the length.
func checkName(st *internalv1.ClusterState, kind internalv1.ObjectKind, name string) error {
	switch kind {
	case kindStream:
		return checkNameLength(name, maxStreamName)
	case kindFunction:
		return checkNameLength(name, maxSignature)
	}
	return checkNameLength(name, MaxName+len(schemaPrefix(st, name)))
}

func checkNameLength(name string, most int) error {
	if name == "" || len(name) > most || !utf8.ValidString(name) {
		return fault.SQL(fault.Invalid, sqlInvalidName, "invalid name %q: use 1 to %d bytes of UTF-8", OneLine(name), most)
	}
	return nil
}

// indexByID returns the index of a definition in a list of the state, or -1. The lists are ordered by ID.
func indexByID[T any](defs []T, id uint64, idOf func(T) uint64) int {
	if at, ok := slices.BinarySearchFunc(defs, id, func(def T, id uint64) int { return cmp.Compare(idOf(def), id) }); ok {
		return at
	}
	return -1
}
