package brokers

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/proxy"
	"github.com/millrace/millrace/test/kit/sinkcheck"
	"github.com/millrace/millrace/test/kit/systems"
)

// message is a message in a broker. An empty body deletes the row with the key.
type message struct{ key, body string }

// endpoint is one way to use a broker. A topic stands for its queue, stream or subject. The functions fail the test if the server does.
type endpoint struct {
	name       string // starts the names of its objects and topics
	connection string // the options of CREATE CONNECTION, with the proxy's address
	// source and sink return the options for a topic. source is nil for a target that cannot be a source, and that stores no rows without a key.
	source, sink           func(topic string) string
	exactSource, exactSink bool

	create  func(topic string)
	publish func(topic string, messages ...message)
	// watch is called before a sink is created. Its result returns all messages that the topic has received, in the order of each key.
	watch func(topic string) func() []message

	remove     func(topic string) // set for a log, which a source reads by position
	trim       func(topic string) // deletes all messages so far of a topic whose name ends with "_trimmed"
	refills    bool               // a sink writes all rows again into a recreated topic
	comparable bool               // VERIFY SINK is supported
}

type oracle struct {
	t         *testing.T
	rng       *rand.Rand
	node      *process.Node
	proxy     *proxy.Proxy
	restart   func() error
	endpoints []*endpoint
	targets   map[string]func() []message
	model     model
	rows      int
}

// runOracle checks endpoints that share one server, which restart kills and starts again.
func runOracle(t *testing.T, faults *proxy.Proxy, restart func() error, endpoints ...*endpoint) {
	o := &oracle{
		t: t, rng: rand.New(rand.NewPCG(systems.Seed(t), 36)), node: process.Start(t), proxy: faults, restart: restart, endpoints: endpoints,
		targets: map[string]func() []message{}, model: model{table: map[string]row{}},
	}
	defer func() {
		if t.Failed() {
			sources, _ := o.node.Try("SHOW SOURCES")
			sinks, _ := o.node.Try("SHOW SINKS")
			t.Logf("sources: %q\nsinks: %q", sources, sinks)
		}
	}()
	began := time.Now()
	o.setUp()
	for range systems.Steps(t, 1) {
		faults := []func(){o.node.Restart, o.killServer, o.pause, o.proxy.Cut, o.congest, o.loseReply, o.loseReply}
		o.rng.Shuffle(len(faults), func(i, j int) { faults[i], faults[j] = faults[j], faults[i] })
		for _, fault := range faults {
			o.write()
			fault()
		}
		o.write()
		process.Eventually(t, o.check)
	}
	o.awaitRunning()
	o.t.Logf("%d rows agree after %v", o.rows, time.Since(began).Round(time.Second))
	for _, e := range endpoints {
		if e.remove != nil {
			o.checkLosses(e)
		}
		if e.refills {
			o.recreateTarget(e)
		}
	}
	process.Eventually(t, o.check)
	for _, e := range endpoints {
		o.plantMistakes(e)
	}
}

func (o *oracle) setUp() {
	o.node.SQL("CREATE TABLE original (%s); CREATE STREAM events (%s)", definition(true), definition(false))
	for _, e := range o.endpoints {
		o.node.SQL("CREATE CONNECTION %s WITH (%s)", e.name, withStandby(o.t, e.connection))
		o.createSink(e, "_rows", "original")
		if e.source == nil {
			continue
		}
		o.createSink(e, "_events", "events")
		for suffix, kind := range map[string]string{"_stream": "STREAM", "_table": "TABLE"} {
			name := e.name + suffix
			e.create(name)
			o.node.SQL("CREATE %s %s (%s) WITH (connection = %s, %s)", kind, name, definition(kind == "TABLE"), e.name, e.source(name))
		}
	}
	o.awaitRunning() // a subscription receives nothing that was published before it
}

func (o *oracle) createSink(e *endpoint, suffix, from string) {
	name := e.name + suffix
	e.create(name)
	o.targets[name] = e.watch(name)
	o.node.SQL("CREATE SINK %s FROM %s WITH (connection = %s, commit = '50ms', %s)", name, from, e.name, e.sink(name))
}

func (o *oracle) awaitRunning() {
	process.Eventually(o.t, func() error {
		for _, status := range slices.Concat(o.node.Show("SHOW SOURCES"), o.node.Show("SHOW SINKS")) {
			if status["state"] != "running" {
				return fmt.Errorf("not running: %v", status)
			}
		}
		return nil
	})
}

// write applies the same random changes to the sources' topics and to the sinks' inputs.
func (o *oracle) write() {
	var events, changes []message
	var inserted, statements []string
	for range 20 + o.rng.IntN(40) {
		o.rows++
		r := newRow(o.rng, o.rows)
		o.model.events, inserted = append(o.model.events, r), append(inserted, r.sql())
		events = append(events, message{r.key(), r.json()})
		statements = append(statements, "DELETE FROM original WHERE k = "+literal(r.key()))
		if o.rng.IntN(4) == 0 {
			delete(o.model.table, r.key())
			changes = append(changes, message{key: r.key()})
			continue
		}
		o.model.table[r.key()] = r
		changes, statements = append(changes, message{r.key(), r.json()}), append(statements, "INSERT INTO original VALUES "+r.sql())
	}
	o.model.malformed++
	events = slices.Insert(events, o.rng.IntN(len(events)), message{"malformed", fmt.Sprintf(`{"n":"x%d"}`, o.model.malformed)})
	o.node.SQL("%s", "BEGIN; "+strings.Join(statements, "; ")+"; COMMIT")
	o.node.SQL("%s", "INSERT INTO events VALUES "+strings.Join(inserted, ", "))
	for _, e := range o.endpoints {
		if e.source != nil {
			e.publish(e.name+"_stream", events...)
			e.publish(e.name+"_table", changes...)
		}
	}
}

func (o *oracle) killServer() {
	if err := o.restart(); err != nil {
		o.t.Fatal(err)
	}
}

func (o *oracle) pause() {
	alter := func(action string) {
		for _, e := range o.endpoints {
			o.node.SQL("ALTER SINK %s_rows %s", e.name, action)
			if e.source != nil {
				o.node.SQL("ALTER SINK %[1]s_events %[2]s; ALTER STREAM %[1]s_stream %[2]s; ALTER TABLE %[1]s_table %[2]s", e.name, action)
			}
		}
	}
	alter("PAUSE")
	o.write()
	alter("RESUME")
}

// congest lets a backlog build up while the broker reads nothing, and interrupts its delivery while the broker is slow.
func (o *oracle) congest() {
	o.proxy.Fill(true)
	o.write()
	sinkcheck.AwaitLag(o.t, o.node)
	o.proxy.Throttle(500_000)
	o.proxy.Fill(false)
	o.pause()
	sinkcheck.CatchUp(o.t, o.node)
	o.proxy.Throttle(0)
}

// loseReply loses the reply to one of the next requests, which may be a write, a commit or an acknowledgment.
func (o *oracle) loseReply() {
	lost := o.proxy.Lost()
	skip := atomic.Int64{}
	skip.Store(o.rng.Int64N(6))
	o.proxy.LoseReply(func([]byte) bool { return skip.Add(-1) < 0 })
	o.write()
	process.Eventually(o.t, func() error {
		if o.proxy.Lost() > lost {
			return nil
		}
		if skip.Load() < 0 { // a request without a reply was chosen
			o.proxy.LoseReply(nil)
		}
		o.write()
		return errors.New("no reply was lost")
	})
}

func (o *oracle) check() error {
	for _, e := range o.endpoints {
		for _, check := range []func(*endpoint) error{o.checkStream, o.checkTable, o.checkEvents, o.checkRows} {
			if err := check(e); err != nil {
				return err
			}
		}
	}
	return nil
}

func joined(texts []string) string { return strings.Join(texts, " | ") }

func (o *oracle) checkRelation(name string, want []row, exact bool) error {
	got := o.node.SQL("SELECT * FROM %s", name)
	return compare(name, mapped(got, joined), mapped(want, func(r row) string { return joined(r.texts()) }), exact)
}

func (o *oracle) checkStream(e *endpoint) error {
	if e.source == nil {
		return nil
	}
	count := "count(*)"
	if !e.exactSource {
		count = "count(DISTINCT error)"
	}
	if dead := o.node.SQL("SELECT %s FROM dead_letters('%s_stream')", count, e.name)[0][0]; dead != fmt.Sprint(o.model.malformed) {
		return fmt.Errorf("%s_stream has %s dead letters, want %d", e.name, dead, o.model.malformed)
	}
	return o.checkRelation(e.name+"_stream", o.model.events, e.exactSource)
}

func (o *oracle) checkTable(e *endpoint) error {
	if e.source == nil {
		return nil
	}
	return o.checkRelation(e.name+"_table", slices.Collect(maps.Values(o.model.table)), true)
}

func (o *oracle) checkEvents(e *endpoint) error {
	if e.source == nil {
		return nil
	}
	got := mapped(o.targets[e.name+"_events"](), func(m message) string { return canonical(m.body) })
	return compare(e.name+"_events", got, mapped(o.model.events, func(r row) string { return canonical(r.json()) }), e.exactSink)
}

func (o *oracle) checkRows(e *endpoint) error {
	latest := map[string]string{}
	for _, m := range o.targets[e.name+"_rows"]() {
		if delete(latest, m.key); m.body != "" {
			latest[m.key] = m.key + " = " + canonical(m.body)
		}
	}
	want := mapped(slices.Collect(maps.Values(o.model.table)), func(r row) string { return r.key() + " = " + canonical(r.json()) })
	return compare(e.name+"_rows", slices.Collect(maps.Values(latest)), want, true)
}

func (o *oracle) recreateTarget(e *endpoint) {
	name := e.name + "_rows"
	e.remove(name)
	e.create(name)
	o.targets[name] = e.watch(name)
	o.write()
}

// plantMistakes changes each topic behind the model's back. Every check must notice.
func (o *oracle) plantMistakes(e *endpoint) {
	victim := o.model.table[slices.Max(slices.Collect(maps.Keys(o.model.table)))]
	wrong := slices.Clone(victim)
	wrong[1] = number("-1")
	caught := func(suffix string, m message, check func(*endpoint) error) {
		e.publish(e.name+suffix, m)
		process.Eventually(o.t, func() error {
			if check(e) == nil {
				return fmt.Errorf("the oracle misses a mistake in %s", e.name+suffix)
			}
			return nil
		})
	}
	caught("_rows", message{wrong.key(), wrong.json()}, o.checkRows)
	if e.comparable {
		o.repair(e)
	}
	if e.source == nil {
		return
	}
	event := wrong
	if e.exactSource {
		event = o.model.events[0] // a duplicate
	}
	caught("_stream", message{event.key(), event.json()}, o.checkStream)
	caught("_table", message{key: victim.key()}, o.checkTable)
	caught("_events", message{wrong.key(), wrong.json()}, o.checkEvents)
}

// repair checks that VERIFY SINK finds the planted mistake, and that RESYNC repairs it.
func (o *oracle) repair(e *endpoint) {
	verify := func(different int) error {
		result := o.node.Show("VERIFY SINK " + e.name + "_rows")[0]
		if got, want := fmt.Sprint(result["rows"], " ", result["missing"], " ", result["extra"], " ", result["different"]), fmt.Sprint(len(o.model.table), 0, 0, different); got != want {
			return fmt.Errorf("VERIFY SINK %s_rows returns %v, want %s", e.name, result, want)
		}
		return nil
	}
	if err := verify(1); err != nil {
		o.t.Fatal(err)
	}
	o.node.SQL("ALTER SINK %s_rows RESYNC", e.name)
	process.Eventually(o.t, func() error { return errors.Join(o.checkRows(e), verify(0)) })
}
