package sinkcheck

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/proxy"
	"github.com/millrace/millrace/test/kit/systems"
)

// Oracle is a seeded test of a sink on the real binary. It changes tables at random while it pauses the sinks, kills both sides, loses replies, and makes the
// target slow or full. Then it reads both sides itself and requires that each row has arrived exactly or is a visible dead letter. No value may stop a sink.
type Oracle struct {
	// Options returns the options of a table's sink, such as "connector = 'mongodb', url = '...', collection = 't0'". It may create the target. The oracle
	// adds key and commit.
	Options func(t *Table) string
	// Read returns the target's rows as maps from column names to values: nil, numbers, bool, time.Time, slices for arrays, []byte for BYTEA, or any
	// text that SQL can cast to the column's type. Arrays may also be JSON. After an error, Read is called again.
	Read func(t *Table) ([]map[string]any, error)

	// Setup, if set, runs before the sinks are created, for CREATE SECRET and the like. Env has NAME=value settings for the node.
	Setup func(n *process.Node)
	Env   []string
	// Types are those of the value columns. The default is AllTypes.
	Types []string
	// Keys has the key types of additional tables: text, bigint, numeric, bytea or timestamptz. The first table's key is always one text column.
	Keys [][]string
	// NullKeys adds NULL to the values of key columns, as GROUP BY produces it.
	NullKeys bool
	// Rounding has, by type, an SQL expression of %s for a documented loss of precision, such as "date_trunc('milliseconds', %s)". It does not apply to keys.
	Rounding map[string]string
	// KeepsDeleted is set for a target that never deletes rows.
	KeepsDeleted bool

	// Proxy, if set, is between the sinks and the target. Restart, if set, kills the target and starts it again.
	Proxy   *proxy.Proxy
	Restart func() error
	// Fill makes the target stop or resume accepting writes, as when its memory or disk is full. The default is Proxy.Fill.
	Fill func(full bool) error
	// AddColumn, if set, adds a column to the target before ALTER TABLE adds it to the table.
	AddColumn func(t *Table, c Column) error
	// Tamper, if set, enables the tests of VERIFY and RESYNC. In the target of the first table, it must delete the row whose k0 is 'a', set version to -1
	// where k0 is 'b', and insert a row with k0 = 'extra' and id = -1.
	Tamper func(t *Table) error
}

// run is the state of one run of an Oracle.
type run struct {
	*testing.T
	Oracle
	node    *process.Node
	rng     *rand.Rand
	tables  []*Table
	version int64           // of the last row that was written
	extreme map[string]bool // the versions that a target may refuse
	equals  map[string]bool // caches the results of SQL comparisons
}

// Run runs the test. MILLRACE_SEED and MILLRACE_SCALE change its seed and its length.
func (o Oracle) Run(t *testing.T) {
	r := &run{T: t, Oracle: o, node: process.New(t), rng: rand.New(rand.NewPCG(systems.Seed(t), 1)), extreme: map[string]bool{}, equals: map[string]bool{}}
	r.node.Env = o.Env
	r.node.Restart()
	r.create()
	for round := range systems.Steps(t, 1) {
		faults := r.faults(round)
		r.rng.Shuffle(len(faults), func(i, j int) { faults[i], faults[j] = faults[j], faults[i] })
		for _, fault := range faults {
			r.changeAll()
			fault()
			r.changeAll()
			r.catchUp()
		}
		r.check("after the faults")
	}
	r.writeEveryValue()
	r.check("with every key and value")
	r.plantMistakes()
	if o.Tamper != nil {
		r.checkVerify()
	}
}

func (r *run) create() {
	if r.Setup != nil {
		r.Setup(r.node)
	}
	types := r.Types
	if types == nil {
		types = AllTypes()
	}
	r.tables = []*Table{newTable("t0", []string{"text"}, types, r.NullKeys)}
	for _, key := range r.Keys {
		r.tables = append(r.tables, newTable(fmt.Sprint("t", len(r.tables)), key, types[:1], r.NullKeys))
	}
	for _, t := range r.tables {
		r.node.SQL("%s", t.create())
	}
	r.changeAll() // for the initial snapshot
	for _, t := range r.tables {
		r.node.SQL("CREATE SINK %[1]s_sink FROM %[1]s WITH (%[2]s, key = '%[3]s', commit = '100ms')", t.Name, r.Options(t), strings.Join(t.Key, ", "))
	}
}

func (r *run) alterSinks(action string) {
	for _, t := range r.tables {
		r.node.SQL("ALTER SINK %s_sink %s", t.Name, action)
	}
}

// faults returns each fault that the target supports.
func (r *run) faults(round int) []func() {
	faults := []func(){
		func() {
			r.alterSinks("PAUSE")
			r.changeAll()
			r.changeAll()
			r.alterSinks("RESUME")
		},
		r.node.Restart,
		r.fullTarget,
	}
	if r.Proxy != nil {
		faults = append(faults, r.Proxy.Cut, r.slowTarget, r.loseReply, r.loseReply, r.loseReply)
	}
	if r.Restart != nil {
		faults = append(faults, func() {
			// The kill follows an acknowledgment closely, so that it exposes writes that are not durable.
			r.catchUp()
			r.must(r.Restart())
		})
	}
	if r.AddColumn != nil {
		faults = append(faults, func() {
			t, c := r.tables[0], Column{fmt.Sprint("added", round), "bigint"}
			r.must(r.AddColumn(t, c))
			r.node.SQL("ALTER TABLE %s ADD COLUMN %s %s", t.Name, c.Name, c.Type)
			t.Columns = append(t.Columns, c)
		})
	}
	return faults
}

// loseReply loses the reply to one of the next few requests, and changes rows until that has happened.
func (r *run) loseReply() {
	lost, skip := r.Proxy.Lost(), make(chan struct{}, r.rng.IntN(12))
	r.Proxy.LoseReply(func([]byte) bool {
		select {
		case skip <- struct{}{}:
			return false
		default:
			return true
		}
	})
	// The chosen request may be one that has no reply, so the attempts are limited.
	for range 20 {
		r.changeAll()
		if r.catchUp(); r.Proxy.Lost() > lost {
			return
		}
	}
}

func (r *run) must(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

// changeAll runs a transaction with random changes of every table.
func (r *run) changeAll() {
	statements := []string{"BEGIN"}
	for _, t := range r.tables {
		ids := r.rng.Perm(len(t.keys))
		var rows []string
		for _, id := range ids[:1+r.rng.IntN(len(ids)/2)] {
			odd, value := r.rng.IntN(2*len(t.valueColumns())), ""
			if odd < len(t.valueColumns()) {
				pool := values[t.valueColumns()[odd].Type]
				value = pool[r.rng.IntN(len(pool))]
			}
			rows = append(rows, r.newRow(t, id, odd, value))
		}
		statements = append(statements, fmt.Sprintf("DELETE FROM %s WHERE id %% 5 = %d", t.Name, r.rng.IntN(7)), t.upsert(rows))
	}
	r.node.SQL("%s; COMMIT", strings.Join(statements, "; "))
}

// newRow returns a new version of a row; see Table.row.
func (r *run) newRow(t *Table, id, odd int, value string) string {
	r.version++
	r.extreme[fmt.Sprint(r.version)] = !t.ordinary[id] || odd >= 0 && odd < len(t.valueColumns()) && value != values[t.valueColumns()[odd].Type][0]
	return t.row(r.rng, id, r.version, odd, value)
}

// writeEveryValue writes all keys at once, and each value in a row of its own.
func (r *run) writeEveryValue() {
	for _, t := range r.tables {
		var rows []string
		for id := range t.keys {
			rows = append(rows, r.newRow(t, id, -1, ""))
		}
		r.node.SQL("%s", t.upsert(rows))
	}
	t := r.tables[0]
	var rows []string
	for i, c := range t.valueColumns() {
		for _, value := range values[c.Type] {
			rows = append(rows, r.newRow(t, t.addKey(), i, value))
		}
	}
	r.node.SQL("%s", t.upsert(rows))
}

func (r *run) catchUp() {
	r.Helper()
	CatchUp(r.T, r.node)
}

// CatchUp waits until every sink of a node that is not paused has written the changes that were made before the call.
func CatchUp(t testing.TB, n *process.Node) {
	t.Helper()
	now, err := strconv.ParseInt(n.SQL("SELECT current_tick()")[0][0], 10, 64)
	if err != nil {
		t.Fatal(err)
	}
	process.Eventually(t, func() error {
		for _, sink := range n.Show("SHOW SINKS") {
			if tick, _ := strconv.ParseInt(sink["tick"], 10, 64); sink["state"] == "paused" || sink["state"] == "running" && tick >= now {
				continue
			}
			if sink["state"] == "failed" {
				t.Fatalf("sink %s has failed: %s", sink["name"], sink["last_error"])
			}
			if sink["state"] == "away" {
				n.SQL("ALTER SINK %s RESUME", sink["name"]) // ends the backoff
			}
			return fmt.Errorf("a sink has not caught up: %v", sink)
		}
		return nil
	})
}
