package txn

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// The model test interleaves the statements of several sessions, and checks them against snapshot isolation. A statement outside a transaction must
// see the latest state. All results of a transaction must come from one committed state that is no older than its first statement.

// modelRows has the values of n by id.
type modelRows = map[int64]int64

// modelStatement is a statement with its meaning. apply returns the result, changes the rows, and adds the keys that it changes or locks to touched.
type modelStatement struct {
	text  string
	apply func(rows modelRows, touched map[int64]bool) string
}

const modelKeys = 6

func randomStatement(rng *rand.Rand) modelStatement {
	key, value := rng.Int64N(modelKeys), rng.Int64N(40)
	byKey := func(id, _ int64) bool { return id == key }
	change := func(verb, text string, matches func(id, n int64) bool) modelStatement {
		return modelStatement{text, func(rows modelRows, touched map[int64]bool) string {
			count := 0
			for id, n := range rows {
				if !matches(id, n) {
					continue
				}
				if count, touched[id], rows[id] = count+1, true, n+1; verb == "DELETE" {
					delete(rows, id)
				}
			}
			return fmt.Sprint(verb, " ", count)
		}}
	}
	query := func(text string, locks bool, matches func(id, n int64) bool) modelStatement {
		return modelStatement{text, func(rows modelRows, touched map[int64]bool) string {
			var found []string
			for _, id := range slices.Sorted(maps.Keys(rows)) {
				if matches(id, rows[id]) {
					found, touched[id] = append(found, fmt.Sprint(id, "=", rows[id])), touched[id] || locks
				}
			}
			return strings.Join(found, " ")
		}}
	}
	switch rng.IntN(11) {
	case 0, 1:
		return query(fmt.Sprintf("SELECT * FROM t WHERE id = %d", key), false, byKey)
	case 2:
		return query(fmt.Sprintf("SELECT * FROM t WHERE id = %d FOR UPDATE", key), true, byKey)
	case 3:
		return query("SELECT * FROM t", false, func(_, _ int64) bool { return true })
	case 4, 5:
		return change("UPDATE", fmt.Sprintf("UPDATE t SET n = n + 1 WHERE id = %d", key), byKey)
	case 6:
		return change("UPDATE", fmt.Sprintf("UPDATE t SET n = n + 1 WHERE id = %d AND n > %d", key, value), func(id, n int64) bool { return id == key && n > value })
	case 7:
		return change("UPDATE", fmt.Sprintf("UPDATE t SET n = n + 1 WHERE n < %d", value), func(_, n int64) bool { return n < value })
	case 8:
		return change("DELETE", fmt.Sprintf("DELETE FROM t WHERE id = %d", key), byKey)
	}
	return modelStatement{fmt.Sprintf("INSERT INTO t VALUES (%d, %d)", key, value), func(rows modelRows, touched map[int64]bool) string {
		if _, exists := rows[key]; exists {
			return "23505"
		}
		rows[key], touched[key] = value, true
		return "INSERT 0 1"
	}}
}

// modelTransaction is the history of an open transaction.
type modelTransaction struct {
	first int // the state that was the latest at its first statement
	steps []modelStep
}

// modelStep is a statement with its result. SAVEPOINT and ROLLBACK TO have no apply.
type modelStep struct {
	modelStatement
	result string
}

// replay runs the transaction on a state. ok reports whether that explains all of its results.
func (tx *modelTransaction) replay(state modelRows) (rows modelRows, touched map[int64]bool, ok bool) {
	rows, touched = maps.Clone(state), map[int64]bool{}
	var savedRows modelRows
	var savedTouched map[int64]bool
	for _, s := range tx.steps {
		switch {
		case s.text == "SAVEPOINT a":
			savedRows, savedTouched = maps.Clone(rows), maps.Clone(touched)
		case s.text == "ROLLBACK TO a":
			rows, touched = maps.Clone(savedRows), maps.Clone(savedTouched)
		case s.apply(rows, touched) != s.result:
			return nil, nil, false
		}
	}
	maps.DeleteFunc(touched, func(_ int64, is bool) bool { return !is })
	return rows, touched, true
}

func (tx *modelTransaction) hasSavepoint() bool {
	return slices.ContainsFunc(tx.steps, func(s modelStep) bool { return s.text == "SAVEPOINT a" })
}

func sameRow(a, b modelRows, id int64) bool {
	x, inA := a[id]
	y, inB := b[id]
	return inA == inB && x == y
}

// model is one run.
type model struct {
	rng      *rand.Rand
	states   []modelRows      // all committed states, in order
	touched  []map[int64]bool // the rows that were written or locked to reach each state
	outcomes map[string]int
}

func (m *model) latest() modelRows { return m.states[len(m.states)-1] }

// touchedAfter reports whether a row was written or locked after a state.
func (m *model) touchedAfter(state int, id int64) bool {
	return slices.ContainsFunc(m.touched[state+1:], func(rows map[int64]bool) bool { return rows[id] })
}

// mayConflict reports whether another session has changed or locked a row that the transaction has touched in a state that explains it.
func (m *model) mayConflict(tx *modelTransaction) bool {
	for i := tx.first; i < len(m.states); i++ {
		_, touched, _ := tx.replay(m.states[i])
		for id := range touched {
			if m.touchedAfter(i, id) {
				return true
			}
		}
	}
	return false
}

// commit adds the state after a transaction, if a state explains it in which the rows that it writes are as they are now, and have not been
// locked since.
func (m *model) commit(tx *modelTransaction) bool {
	for i, state := range m.states[tx.first:] {
		rows, touched, ok := tx.replay(state)
		next := maps.Clone(m.latest())
		for id := range touched {
			_, was := state[id]
			n, is := rows[id]
			ok = ok && (!was && !is || sameRow(state, m.latest(), id) && !(was && m.touchedAfter(tx.first+i, id)))
			if is {
				next[id] = n
			} else if was {
				delete(next, id)
			}
		}
		if ok {
			m.states, m.touched = append(m.states, next), append(m.touched, touched)
			return true
		}
	}
	return false
}

// step runs one statement of a session, and returns its transaction afterwards. wrong describes a result that the model does not allow.
func (m *model) step(s *fakeSession, tx *modelTransaction) (_ *modelTransaction, wrong string) {
	st, choice := randomStatement(m.rng), m.rng.IntN(10)
	switch {
	case tx == nil && choice < 4:
		s.expect("BEGIN", "BEGIN")
		return &modelTransaction{}, ""
	case tx == nil:
		next, touched := maps.Clone(m.latest()), map[int64]bool{}
		m.states, m.touched = append(m.states, next), append(m.touched, touched)
		got, want := s.run(st.text), st.apply(next, touched)
		if strings.HasPrefix(st.text, "SELECT") { // its locks end at once
			clear(touched)
		}
		if got != want {
			return nil, fmt.Sprintf("%s returned %q, want %q", st.text, got, want)
		}
		return nil, ""
	case len(tx.steps) == 0:
		tx.first = len(m.states) - 1
	}
	switch failed := s.tc.Status() == 'E'; {
	case tx.hasSavepoint() && (failed || choice == 0):
		st = modelStatement{text: "ROLLBACK TO a"}
	case failed:
		s.expect("COMMIT", "ROLLBACK")
		return nil, ""
	case choice == 1:
		st = modelStatement{text: "SAVEPOINT a"}
	case choice < 5:
		got := s.run("COMMIT")
		if m.outcomes[got]++; got == "COMMIT" && m.commit(tx) || (got == "40001" || got == "23505") && m.mayConflict(tx) {
			return nil, ""
		}
		return nil, fmt.Sprintf("COMMIT returned %q after %v", got, tx.steps)
	}
	got := s.run(st.text)
	// A statement that advances the tick fails as the commit would.
	if (got == "40001" || got == "23505") && m.mayConflict(tx) {
		s.expect("ROLLBACK", "ROLLBACK")
		return nil, ""
	}
	tx.steps = append(tx.steps, modelStep{st, got})
	if !slices.ContainsFunc(m.states[tx.first:], func(state modelRows) bool { _, _, ok := tx.replay(state); return ok }) {
		return nil, fmt.Sprintf("no state of %v explains %v", m.states[tx.first:], tx.steps)
	}
	return tx, ""
}

func (s modelStep) String() string { return fmt.Sprintf("%s: %q;", s.text, s.result) }

// runModel returns the first violation, or "". It adds the results of COMMIT to outcomes.
func runModel(n *fakeNode, seed uint64, outcomes map[string]int) string {
	m := &model{rng: rand.New(rand.NewPCG(seed, 0)), states: []modelRows{n.rowsAt(n.open)}, touched: []map[int64]bool{nil}, outcomes: outcomes}
	sessions := []*fakeSession{n.newSession(), n.newSession(), n.newSession()}
	open := make([]*modelTransaction, len(sessions))
	for step := range 400 {
		switch m.rng.IntN(40) {
		case 0:
			n.producedAt = n.open
		case 1, 2, 3, 4, 5, 6, 7, 8:
			n.closeTick()
			n.expireSharedSnapshots()
		}
		i, wrong := m.rng.IntN(len(sessions)), ""
		if open[i], wrong = m.step(sessions[i], open[i]); wrong != "" {
			return fmt.Sprintf("step %d, session %d: %s", step, i, wrong)
		}
		if got := n.rowsAt(n.open); !maps.Equal(got, m.latest()) {
			return fmt.Sprintf("step %d, session %d: the table has the rows %v, want %v", step, i, got, m.latest())
		}
	}
	return ""
}

const modelSeeds = 20

func TestSessionsAgainstModel(t *testing.T) {
	outcomes := map[string]int{}
	for seed := range uint64(modelSeeds) {
		withNode(t, func(t *testing.T, n *fakeNode) {
			if wrong := runModel(n, seed, outcomes); wrong != "" {
				t.Errorf("seed %d, %s", seed, wrong)
			}
		})
	}
	if outcomes["COMMIT"] == 0 || outcomes["40001"] == 0 || outcomes["23505"] == 0 {
		t.Errorf("the commits had only the outcomes %v", outcomes)
	}
}

func TestModelFindsPlantedMistakes(t *testing.T) {
	for name, plant := range map[string]func(*fakeNode){
		"the primary confirms changed rows": func(n *fakeNode) { n.confirmsAll = true },
		"the primary accepts all commits":   func(n *fakeNode) { n.acceptsAll = true },
	} {
		found := false
		for seed := uint64(0); seed < modelSeeds && !found; seed++ {
			withNode(t, func(_ *testing.T, n *fakeNode) {
				plant(n)
				found = runModel(n, seed, map[string]int{}) != ""
			})
		}
		if !found {
			t.Errorf("no run notices that %s", name)
		}
	}
}
