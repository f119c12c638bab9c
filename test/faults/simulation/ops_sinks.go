package simulation

import (
	"fmt"
	"slices"
	"time"
)

// sinkOperations write relations to the external system.
var sinkOperations = []operation{
	{
		name: "create-sink", weight: 5, concurrent: true, run: createSink,
		draw: func(g *generator) string {
			how, of := oneOf(g, "id", "id", "id", "keyless", "k"), g.pick(storedKinds...)
			if how != "id" {
				of = g.pick(stream, recent, view)
			}
			return fmt.Sprintf("new=%s of=%s how=%s transactional=%v", g.fresh(sink), of, how, g.chance(50))
		},
	},
	{name: "pause-sink", weight: 1, run: pauseSink, draw: func(g *generator) string { return "of=" + g.pick(sink) }},
	{name: "resume-sink", weight: 2, run: resumeSink, draw: func(g *generator) string { return "of=" + g.pick(sink) }},
	{
		name: "verify-sink", weight: 1, run: verifySink,
		draw: func(g *generator) string { return fmt.Sprintf("of=%s resync=%v", g.pick(sink), g.chance(50)) },
	},
	{
		name: "outage", weight: 1, calm: true,
		draw: func(g *generator) string {
			return fmt.Sprintf("for=%v", g.between(100*time.Millisecond, 20*time.Second))
		},
		run: func(w *world, s Step) {
			w.external.mu.Lock()
			defer w.external.mu.Unlock()
			w.external.downTill = time.Now().Add(s.duration("for"))
		},
	},
}

// createSink creates a sink whose key is the column that the argument "how" names, or one without a key.
func createSink(w *world, s Step) {
	o := w.arg("of")
	k := w.fresh(o)
	k.inputs, k.since = k.uses, w.missable(o)
	key, delivery := fmt.Sprintf(", key = '%s'", k.how), "idempotent"
	switch k.how {
	case "keyless":
		w.skipIf(!w.appendOnly(o))
		key = ""
	case "k": // the last row of each k wins, and rows are in order only if k selects their partition
		log := o
		if o.kind == recent {
			log = w.find(o.inputs[0])
		}
		w.skipIf(log.kind != stream || log.how != "key")
	}
	if s.flag("transactional") || k.how == "keyless" {
		delivery = "transactional"
	}
	w.do("CREATE SINK %s FROM %s WITH (connector = '%s', table = '%[1]s', delivery = '%[4]s'%s)", k.name, w.qualified(o), connectorType, delivery, key)
	w.add(k)
}

func pauseSink(w *world, _ Step) {
	k := w.arg("of")
	w.checkSink(k) // so that the model knows what the target has
	w.skipIf(w.find(k.handle) == nil)
	w.do("ALTER SINK %s PAUSE", k.name)
	k.paused = true
	time.Sleep(settleTime) // for the node that runs it to notice
	w.heal()
}

func resumeSink(w *world, _ Step) {
	k := w.arg("of")
	w.do("ALTER SINK %s RESUME", k.name)
	k.paused = false
	w.checkSink(k)
}

// verifySink checks that the product, too, finds no difference between a relation and its target.
func verifySink(w *world, s Step) {
	k := w.arg("of")
	o := w.find(k.inputs[0])
	w.skipIf(k.how != "id" || k.paused || o.kind == stream || o.kind == source || o.expiring)
	time.Sleep(w.external.outageLeft())
	if s.flag("resync") {
		w.do("ALTER SINK %s RESYNC", k.name)
	}
	w.checkSink(k)
	if found := w.query("VERIFY SINK " + k.name)[0]; found["missing"]+found["extra"]+found["different"] != "000" {
		w.fail("sink", "VERIFY SINK %s reports %v", k.handle, found)
	}
}

// sinkComplaint compares a sink's target with its relation.
func (w *world) sinkComplaint(k *object) string {
	o := w.find(k.inputs[0])
	must, may := w.deliveries(o, k.since)
	got := w.external.rowsOf(k.handle)
	if o.expiring { // a row that the lost cluster delivered may have expired there, and then nothing retracts it
		got = where(got, func(r row) bool {
			return !slices.ContainsFunc(w.lost, func(ids [2]int64) bool { return ids[0] < r.id && r.id <= ids[1] })
		})
	}
	if k.how == "k" {
		must, may = newest(must, 1), newest(may, 1)
	}
	if k.loose {
		may = got
	}
	return compare(got, must, may)
}

// checkSink waits until a sink has caught up.
func (w *world) checkSink(k *object) {
	switch {
	case k.paused:
	case k.doomed:
		w.eventually("sink", func() string {
			for _, fields := range w.query("SHOW SINKS") {
				if fields["name"] == k.name && fields["state"] == "failed" {
					return ""
				}
			}
			return k.handle + " has not failed, although TRUNCATE removed records that it had not written"
		})
		w.dropSink(k)
	default:
		w.eventually("sink", func() string {
			if text := w.sinkComplaint(k); text != "" {
				return fmt.Sprintf("%s: %s; %v", k.handle, text, slices.DeleteFunc(w.query("SHOW SINKS"), func(f map[string]string) bool { return f["name"] != k.name }))
			}
			return ""
		})
	}
}

func (w *world) dropSink(k *object) {
	w.do("DROP SINK %s", k.name)
	w.remove(k)
}
