package simulation

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// row is a row of any relation. All relations have these columns and a unique id, so that any view can read any relation.
type row struct{ id, k, v int64 }

// null stands for NULL. The workload's values are never negative, except for those that are meant to violate a constraint.
const null = -1 << 63

func (r row) String() string { return fmt.Sprintf("(%d, %d, %d)", r.id, r.k, r.v) }

func compareRows(a, b row) int {
	return cmp.Or(cmp.Compare(a.id, b.id), cmp.Compare(a.k, b.k), cmp.Compare(a.v, b.v))
}

func sorted(rows []row) []row { return slices.SortedFunc(slices.Values(rows), compareRows) }

func where(rows []row, keep func(row) bool) []row {
	return slices.DeleteFunc(slices.Clone(rows), func(r row) bool { return !keep(r) })
}

func after(rows []row, id int64) []row { return where(rows, func(r row) bool { return r.id > id }) }

// minus returns the difference of two multisets.
func minus(a, b []row) []row {
	counts := map[row]int{}
	for _, r := range b {
		counts[r]++
	}
	return where(a, func(r row) bool { counts[r]--; return counts[r] < 0 })
}

// compare describes how got fails to contain all rows of must, and only rows of may. It returns "" if it does not fail.
func compare(got, must, may []row) string {
	missing, extra := sorted(minus(must, got)), sorted(minus(got, may))
	if len(missing)+len(extra) == 0 {
		return ""
	}
	const shown = 8
	return fmt.Sprintf("of %d rows, %d are missing %v and %d are unexpected or repeated %v",
		len(must), len(missing), missing[:min(shown, len(missing))], len(extra), extra[:min(shown, len(extra))])
}

// kind is the kind of an object in the model, and the prefix of its handle. It is finer than the product's kinds.
type kind string

const (
	table        kind = "table"
	stream       kind = "stream"
	source       kind = "source" // a stream that reads the simulated upstream system
	view         kind = "view"   // a materialized view
	total        kind = "total"  // a materialized view with the key id, which a temporal join needs
	plain        kind = "plain"  // a plain view
	recent       kind = "recent" // a materialized view of a stream whose retention may be set and changed
	opaque       kind = "opaque" // a materialized view whose rows depend on timing, so that only its readers and restores are checked
	alert        kind = "alert"
	changelog    kind = "changelog" // a materialized view that sums up a changelog
	sink         kind = "sink"
	queue        kind = "queue"
	subscription kind = "subscription"
	column       kind = "column"
	constraint   kind = "constraint"
	index        kind = "index"
	sequence     kind = "sequence"
	function     kind = "function"
	enum         kind = "enum"
	domain       kind = "domain"
	schema       kind = "schema"
	role         kind = "role"
	dashboard    kind = "dashboard"
	receiver     kind = "receiver"
	secret       kind = "secret"
	connection   kind = "connection"
)

var (
	// inputKinds may be read by a view. Their rows are known exactly.
	inputKinds = []kind{table, stream, source, view, total, plain}
	// storedKinds may have sinks and subscriptions.
	storedKinds   = []kind{table, stream, source, view, total, recent, opaque}
	relationKinds = append(slices.Clone(storedKinds), plain)
)

// object is the model of one object. Its slices are replaced, never modified, so a shallow copy is a snapshot.
type object struct {
	handle string
	kind   kind
	name   string   // the current name in SQL, without the schema
	schema string   // the handle of its schema; empty: public
	uses   []string // the handles of the objects with which it is dropped
	how    string   // the variant of its kind, such as a view's template or a column's default

	visibleEvery int64 // its policy admits the rows whose id is a multiple of this; 0 without a policy

	// Tables, streams and sources.
	rows      []row // a stream's include those that were truncated
	truncated int64 // a stream's rows up to this id are removed
	narrow    bool  // v is an INTEGER
	widened   bool  // v was an INTEGER, and new rows would not fit one
	watched   bool  // it has had a view, a changelog or a sink, which may block changes of its columns

	// Views and alerts.
	inputs    []string
	function  string
	condition string // for {true} in its template
	parameter int64  // of a view's template, or the number that a function adds
	plan      *plan  // what a materialized view computes
	expiring  bool   // it has or had a retention

	// Sinks and changelogs.
	since  int64 // rows up to this id may have been removed before it began
	paused bool
	loose  bool // it cannot delete rows, and its view was replaced
	doomed bool // TRUNCATE has removed records that it had not written

	// Queues.
	erased   bool  // ERASE may have removed unfinished jobs
	skipped  []row // with start = 'now', the rows from before its creation
	canceled []row // the jobs that CANCEL has removed

	// Columns.
	sqlType string
	needs   string // the handle of a type or sequence, which cannot be dropped while the column exists

	drawn []string // the values that a sequence has returned
	group consumerGroup
}

// model is what the cluster should contain. A restore replaces it with the copy that the backup took.
type model struct {
	objects     []*object // in the order of their creation, so an object follows those that it reads
	partitions  int
	metrics     metricsModel
	conversions conversionModel
	protobuf    protobufModel
	grpc        grpcModel
	project     int // the seed of the applied project; 0: none
}

func (m *model) clone() *model {
	c := &model{partitions: m.partitions, metrics: m.metrics, conversions: m.conversions, protobuf: m.protobuf, grpc: m.grpc, project: m.project}
	for _, o := range m.objects {
		copied := *o
		c.objects = append(c.objects, &copied)
	}
	return c
}

// find returns nil if the object does not exist.
func (m *model) find(handle string) *object {
	if i := slices.IndexFunc(m.objects, func(o *object) bool { return o.handle == handle }); i >= 0 {
		return m.objects[i]
	}
	return nil
}

func (m *model) all(kinds ...kind) []*object {
	return slices.DeleteFunc(slices.Clone(m.objects), func(o *object) bool { return !slices.Contains(kinds, o.kind) })
}

// users returns the objects of the given kinds that use o directly.
func (m *model) users(o *object, kinds ...kind) []*object {
	return slices.DeleteFunc(m.all(kinds...), func(u *object) bool { return !slices.Contains(u.uses, o.handle) })
}

// dependents returns the objects that are dropped with o.
func (m *model) dependents(o *object) (found []*object) {
	reached := map[string]bool{o.handle: true}
	for _, d := range m.objects {
		if reached[d.schema] || slices.ContainsFunc(d.uses, func(h string) bool { return reached[h] }) {
			reached[d.handle], found = true, append(found, d)
		}
	}
	return found
}

func (m *model) add(o *object) {
	m.objects = append(m.objects, o)
	for _, h := range o.inputs {
		m.find(h).watched = true
	}
}

// remove drops o and its dependents.
func (m *model) remove(o *object) {
	gone := append(m.dependents(o), o)
	m.objects = slices.DeleteFunc(m.objects, func(d *object) bool { return slices.Contains(gone, d) })
}

// qualified returns an object's name in SQL, which is also a stream's topic.
func (m *model) qualified(o *object) string {
	if o.schema == "" {
		return o.name
	}
	return m.find(o.schema).name + "." + o.name
}

// plan is a view's query with the definitions that were current when it was planned: later changes of plain views and functions do not
// affect a materialized view, and neither does TRUNCATE of a stream.
type plan struct {
	template  *template // nil for a leaf
	parameter int64
	added     int64 // by the function that it calls
	inputs    []*plan

	leaf      string // the handle of a stored relation
	truncated int64
}

// planned plans a view's current definition.
func (m *model) planned(o *object) *plan {
	p := &plan{template: templates[o.how], parameter: o.parameter}
	if o.function != "" {
		p.added = m.find(o.function).parameter
	}
	for _, h := range o.inputs {
		if in := m.find(h); in.kind == plain {
			p.inputs = append(p.inputs, m.planned(in))
		} else {
			p.inputs = append(p.inputs, &plan{leaf: h, truncated: in.truncated})
		}
	}
	return p
}

// history returns a relation's rows, including those that were truncated or have expired.
func (m *model) history(o *object) []row {
	switch {
	case o.kind == plain:
		return m.evaluate(m.planned(o))
	case o.plan != nil:
		return m.evaluate(o.plan)
	}
	return o.rows
}

// current returns the rows that a query of a relation returns, unless they expire.
func (m *model) current(o *object) []row {
	return m.evaluate(&plan{leaf: o.handle, truncated: o.truncated})
}

func (m *model) evaluate(p *plan) []row {
	if p.template == nil {
		rows := m.history(m.find(p.leaf))
		if p.truncated > 0 {
			rows = after(rows, p.truncated)
		}
		return rows
	}
	var inputs [][]row
	for _, in := range p.inputs {
		inputs = append(inputs, m.evaluate(in))
	}
	return p.template.evaluate(inputs, p)
}

// appendOnly reports whether a relation is a stream, or a view over streams that no row ever leaves, apart from expiry and replacement.
func (m *model) appendOnly(o *object) bool {
	if len(o.inputs) == 0 {
		return o.kind != table
	}
	return templates[o.how].appendOnly && !slices.ContainsFunc(o.inputs, func(h string) bool {
		in := m.find(h)
		return len(in.inputs) > 0 && in.kind != plain || !m.appendOnly(in)
	})
}

// valuesList returns rows as the list of a VALUES clause.
func valuesList(rows []row) string {
	var texts []string
	for _, r := range rows {
		texts = append(texts, r.String())
	}
	return strings.Join(texts, ", ")
}
