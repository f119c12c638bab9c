package catalog

import (
	"cmp"
	"slices"
	"strings"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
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

// viewObject returns the view, alert or table with an ID, which must exist.
func (a *application) viewObject(id uint64) object { return objectOf(a.st.Views[a.view(id)]) }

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

// objectLimit returns the number of objects that the cluster may have. Commands of earlier releases are replayed with their lower limit.
func (a *application) objectLimit() int {
	if ReachedVersion17(a.st) {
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
func (a *application) newObject(kind internalv1.ObjectKind, name string, size int, ifNotExists bool) (id uint64, done bool, err error) {
	if err := a.checkName(kind, name); err != nil {
		return 0, true, err
	}
	o, exists, count := findObject(a.st, name)
	if exists {
		if !ifNotExists {
			return 0, true, fault.SQL(fault.Exists, sqlDuplicate, "%s %q already exists", kindWord(o.kind), name)
		}
		a.res.ObjectId = o.id
		a.res.Notice = kindWord(o.kind) + " " + quote(name) + " already exists, skipping"
		return 0, true, nil
	}
	if a.indexNamed(name) != nil || a.keyNamed(name) {
		return 0, true, fault.SQL(fault.Exists, sqlDuplicate, "index %q already exists", name)
	}
	if count >= a.objectLimit() {
		return 0, true, fault.New(fault.Exhausted, "the limit of %d streams, tables and views has been reached; drop some first", a.objectLimit())
	}
	if size > maxDefinition {
		return 0, true, fault.New(fault.TooLarge, "the definition of %q has %d bytes, but the limit is %d", name, size, maxDefinition)
	}
	id = a.st.NextObjectId
	a.st.NextObjectId++
	a.res.ObjectId = id
	a.changed = true
	a.own(access.Relation, name)
	a.claimName(name, id)
	return id, false, nil
}

// checkName validates the name of an object. The schema prefix does not count towards the length.
func (a *application) checkName(kind internalv1.ObjectKind, name string) error {
	switch kind {
	case kindStream:
		return checkNameLength(name, maxStreamName)
	case kindFunction:
		return checkNameLength(name, maxSignature)
	}
	return checkNameLength(name, MaxName+len(a.schemaPrefix(name)))
}

func checkNameLength(name string, most int) error {
	if name == "" || len(name) > most || !utf8.ValidString(name) {
		return fault.SQL(fault.Invalid, sqlInvalidName, "invalid name %q: use 1 to %d bytes of UTF-8", OneLine(name), most)
	}
	return nil
}

func quote(name string) string { return `"` + name + `"` }

func (a *application) createStream(c *internalv1.CreateStream) error {
	if c.Def == nil || c.Def.Stream == nil {
		return fault.New(fault.Invalid, "the stream has no definition")
	}
	if c.Def.ChangelogOf != 0 {
		if done, err := a.checkChangeStream(c.Def); done {
			return err
		}
	}
	if a.view(c.Def.ChangelogOf) < 0 || a.viewObject(c.Def.ChangelogOf).name != c.Def.Stream.Name { // a changelog must not displace its own relation
		a.displaceBuiltInAlert(c.Def.Stream.Name)
	}
	id, done, err := a.newObject(kindStream, c.Def.Stream.Name, proto.Size(c.Def), c.IfNotExists)
	if done {
		return err
	}
	a.withholdExposing(c.Def.Stream.Name, cmp.Or(c.Def.ChangelogOf, c.Def.Stream.Log))
	def := proto.CloneOf(c.Def)
	def.Stream.Id, def.CreatedTick = id, a.cmd.Tick
	a.allowAltitudes(def.Stream.Reading, def.Stream.Columns)
	if err := a.checkConnector(def.Stream.Name, def.Connector); err != nil {
		return err
	}
	if def.ChangelogOf != 0 && !def.ForQueue {
		a.ownChangeStream(def)
	}
	before := a.graph()
	if err := a.addStream(def); err != nil {
		return err
	}
	return a.checkNamesResolve(before, id)
}

// createTable creates a table's log and its rows.
func (a *application) createTable(c *internalv1.CreateTable) error {
	if c.Log == nil || c.Log.Stream == nil || len(c.Log.Stream.PrimaryKey) == 0 {
		return fault.New(fault.Invalid, "the table has no definition or no primary key")
	}
	a.displaceBuiltInAlert(c.Log.Stream.Name)
	log, done, err := a.newObject(kindTable, c.Log.Stream.Name, proto.Size(c.Log), c.IfNotExists)
	if done {
		return err
	}
	a.withholdDefaults(c.Log.Stream.Name)
	rows := a.st.NextObjectId
	a.st.NextObjectId++
	a.res.ObjectId = rows
	def := proto.CloneOf(c.Log)
	def.Stream.Id, def.CreatedTick = log, a.cmd.Tick
	a.allowAltitudes(def.Stream.Reading, def.Stream.Columns)
	def.Uniques, def.References = nil, nil // added below
	width := a.newWidth(def)
	if err := CheckWidth(a.st, def.Stream.Name, width); err != nil {
		return err
	}
	def.Stream.Topic = DirectTopic(a.st, width)
	if err := a.checkConnector(def.Stream.Name, def.Connector); err != nil {
		return err
	}
	if by := def.Connector; by.GetCapture() != "" {
		by.Capture = a.captureID(by.Capture, log)
	}
	if name := def.KeyName; name != "" {
		if def.KeyName = ""; a.relationNamed(a.schemaPrefix(def.Stream.Name) + name) {
			return fault.SQL(fault.Exists, sqlDuplicate, "relation %q already exists", OneLine(name))
		}
		def.KeyName = name
	}
	before := a.graph()
	a.st.Streams = append(slices.Clip(a.st.Streams), def)
	a.st.Views = append(slices.Clip(a.st.Views), &internalv1.ViewDef{
		Id: rows, Name: def.Stream.Name, Sql: def.Sql, Columns: def.Stream.Columns, CreatedTick: a.cmd.Tick, Table: log, Partitions: StoredWidth(a.st, width),
	})
	if err := a.addKeys(log, c.Log.Uniques, c.Log.References); err != nil {
		return err
	}
	a.res.ObjectId = rows
	return cmp.Or(a.addColumnSequences(log, c.Sequences), a.checkNamesResolve(before, log))
}

func (a *application) createView(c *internalv1.CreateView) error {
	if c.Def == nil {
		return fault.New(fault.Invalid, "the view has no definition")
	}
	if err := CheckWidth(a.st, c.Def.Name, int(c.Def.Partitions)); err != nil {
		return err
	}
	if done, err := a.checkAlert(c.Def); done || err != nil {
		return err
	}
	if c.Def.Alert == nil {
		a.displaceBuiltInAlert(c.Def.Name)
	}
	if c.Replace {
		if done, err := a.replaceView(c); done {
			return err
		}
	}
	id, done, err := a.newObject(kindView, c.Def.Name, proto.Size(c.Def), c.IfNotExists)
	if done {
		return err
	}
	a.withholdDefaults(c.Def.Name, depgraph.InputsOf(c.Def)...)
	if err := a.checkReads(viewKind(c.Def), c.Def.Name, nil, depgraph.InputsOf(c.Def)); err != nil {
		return err
	}
	def := proto.CloneOf(c.Def)
	def.Id, def.CreatedTick = id, a.cmd.Tick
	if a.cmd.Version >= release03 {
		def.KeylessPartition = uint32(id % uint64(ViewWidth(a.st, def)))
	}
	a.st.Views = append(slices.Clip(a.st.Views), def)
	a.st.HadBuiltIn = a.st.HadBuiltIn || def.Alert.GetBuiltIn()
	return nil
}

// restartView makes a view start again from its inputs, unless it has restarted since the proposer looked.
func (a *application) restartView(c *internalv1.RestartView) error {
	at := slices.IndexFunc(a.st.Views, func(v *internalv1.ViewDef) bool { return v.Id == c.Id })
	if at < 0 || a.st.Views[at].CreatedTick != c.CreatedTick || a.cmd.Tick <= c.CreatedTick {
		return nil
	}
	if err := a.checkRowsComputable(a.st.Views[at].Table); err != nil {
		return err
	}
	def := proto.CloneOf(a.st.Views[at])
	def.CreatedTick, def.Incomplete, def.AsideKeys = a.cmd.Tick, "", nil
	a.st.Views = slices.Clone(a.st.Views)
	a.st.Views[at] = def
	a.changed = true
	return nil
}

// setNotices returns notices about skipped objects to the client.
func (a *application) setNotices(notices []string) {
	if a.res.Notice = strings.Join(notices, "; "); len(notices) > 1 {
		a.res.Notices = notices
	}
}

// indexByID returns the index of a definition in a list of the state, or -1. The lists are ordered by ID.
func indexByID[T any](defs []T, id uint64, idOf func(T) uint64) int {
	if at, ok := slices.BinarySearchFunc(defs, id, func(def T, id uint64) int { return cmp.Compare(idOf(def), id) }); ok {
		return at
	}
	return -1
}

func streamID(s *internalv1.StreamDef) uint64 { return s.Stream.Id }
