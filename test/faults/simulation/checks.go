package simulation

import (
	"fmt"
	"slices"
	"strings"
)

// checkAll compares every object with the model.
func (w *world) checkAll() {
	w.checkCatalog()
	for _, o := range slices.Clone(w.objects) {
		w.check(o)
	}
	for _, s := range w.subscribers {
		w.checkSubscriber(s)
	}
	w.checkMetrics()
	w.checkConversions()
	w.checkProtobuf()
	w.checkPlainGRPC()
	w.checkProject()
}

func (w *world) check(o *object) {
	w.checkPolicy(o)
	switch o.kind {
	case table, stream:
		w.checkRows(o, w.read(o))
		w.checkShape(o)
	case source, view, total, plain, recent, alert:
		w.checkRows(o, w.read(o))
	case changelog:
		w.checkChangelog(o)
	case sink:
		w.checkSink(o)
	case queue:
		w.checkQueue(o)
	}
}

func (w *world) selectStatement(o *object) string {
	if o.kind == alert {
		return "SELECT id, k, v FROM " + w.qualified(o) + " WHERE _state = 'firing'"
	}
	return "SELECT id, k, v FROM " + w.qualified(o)
}

func (w *world) read(o *object) []row { return w.query(w.selectStatement(o)).rows() }

// predictable reports whether the model knows a relation's rows.
func predictable(o *object) bool { return len(o.inputs) == 0 || templates[o.how].evaluate != nil }

// checkRows compares the result of a query with the model. There is no second chance: every query is at a tick that includes all writes.
func (w *world) checkRows(o *object, got []row) {
	if !predictable(o) {
		return
	}
	may := w.current(o)
	must := may
	if o.expiring {
		must = nil
	}
	if text := compare(got, must, may); text != "" {
		w.fail("rows", "%s: %s", o.handle, text)
	}
}

// deliveries returns the rows that a reader of a relation must and may have accumulated. A reader keeps the rows that expire or are
// truncated, but may have missed those up to the id since.
func (w *world) deliveries(o *object, since int64) (must, may []row) {
	switch {
	case !predictable(o):
		may = w.read(o)
		return may, may
	case o.expiring:
		return after(w.history(o), since), w.history(o)
	case o.kind == stream:
		return after(o.rows, min(since, o.truncated)), o.rows
	}
	return w.history(o), w.history(o)
}

// missable returns the id up to which a new reader of a relation may miss rows.
func (w *world) missable(o *object) int64 {
	if o.expiring {
		return w.lastID.Load()
	}
	return o.truncated
}

// listings are the statements that list the objects of some kinds, in a column "name".
var listings = []struct {
	sql   string
	kinds []kind
}{
	{"SHOW TABLES", []kind{table}},
	{"SHOW STREAMS", []kind{stream, source}},
	{"SHOW VIEWS", []kind{view, total, plain, recent, opaque, changelog}},
	{"SHOW ALERTS", []kind{alert}},
	{"SHOW SINKS", []kind{sink}},
	{"SHOW QUEUES", []kind{queue}},
	{"SELECT relname AS name FROM pg_class WHERE relkind = 'i'", []kind{index}},
	{"SELECT conname AS name FROM pg_constraint", []kind{constraint}},
	{"SELECT relname AS name FROM pg_class WHERE relkind = 'S'", []kind{sequence}},
	{"SELECT proname AS name FROM pg_proc WHERE proname LIKE 'function%'", []kind{function}},
	{"SELECT typname AS name FROM pg_type WHERE typtype IN ('e', 'd')", []kind{enum, domain}},
	{"SELECT nspname AS name FROM pg_namespace", []kind{schema}},
	{"SHOW ROLES", []kind{role}},
	{"SHOW DASHBOARDS", []kind{dashboard}},
	{"SHOW RECEIVERS", []kind{receiver}},
	{"SHOW SECRETS", []kind{secret}},
	{"SHOW CONNECTIONS", []kind{connection}},
}

// listed returns the names, without schemas, of the objects that the cluster lists together with those of kind k. It omits the objects that
// the product has named.
func (w *world) listed(k kind) (names []string) {
	for _, l := range listings {
		if !slices.Contains(l.kinds, k) {
			continue
		}
		for _, name := range w.query(l.sql).column("name") {
			name = name[strings.LastIndexByte(name, '.')+1:]
			if handle, _, _ := strings.Cut(name, renameMark); slices.Contains(l.kinds, kindOf(handle)) && !strings.Contains(name, "_") {
				names = append(names, name)
			}
		}
	}
	slices.Sort(names)
	return names
}

func (w *world) exists(o *object) bool { return slices.Contains(w.listed(o.kind), o.name) }

// checkCatalog checks that the cluster has exactly the model's objects.
func (w *world) checkCatalog() {
	for _, l := range listings {
		var want []string
		for _, o := range w.all(l.kinds...) {
			if o.how != notNull { // which has no name
				want = append(want, o.name)
			}
		}
		slices.Sort(want)
		if got := w.listed(l.kinds[0]); !slices.Equal(got, want) {
			w.fail("catalog", "%s lists %v, want %v", l.sql, got, want)
		}
	}
}

// checkHealth checks that every object has recovered from the faults.
func (w *world) checkHealth() {
	for sql, healthy := range map[string][]string{
		"SHOW VIEWS": {"live", "plain"}, "SHOW INDEXES": {"ready"}, "SHOW SINKS": {"running", "paused"}, "SHOW SOURCES": {"running", "paused"},
	} {
		w.eventually("health", func() string {
			for _, fields := range w.query(sql) {
				if !slices.Contains(healthy, fields["state"]) {
					return fmt.Sprintf("%s reports %v", sql, fields)
				}
			}
			return ""
		})
	}
}

// awaitJobs waits until no change is under way.
func (w *world) awaitJobs() {
	w.eventually("health", func() string {
		for _, job := range w.query("SHOW JOBS") {
			if job["finished"] == "" {
				return fmt.Sprintf("a job has not ended: %v", job)
			}
		}
		return ""
	})
}
