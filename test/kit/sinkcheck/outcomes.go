package sinkcheck

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/test/kit/process"
)

// outcome is the result of comparing a table with its target.
type outcome struct {
	rows, missing, extra, different int      // as VERIFY counts them
	violations                      []string // differences that no dead letter explains
}

// check waits for the sinks, and fails the test unless every row has arrived exactly or has been set aside visibly.
func (r *run) check(when string) {
	r.Helper()
	r.catchUp()
	for _, t := range r.tables {
		o := r.compare(t, r.read(t))
		if len(o.violations) > 0 {
			r.Errorf("%s, %s has %d wrong rows:\n%s", when, t.Name, len(o.violations), strings.Join(o.violations[:min(len(o.violations), 20)], "\n"))
		}
		r.Logf("%s, %s has %d rows, of which %d did not arrive", when, t.Name, o.rows, o.missing+o.different)
		r.checkVisible(t)
	}
	if r.Failed() {
		r.FailNow()
	}
}

func (r *run) read(t *Table) (rows []map[string]any) {
	r.Helper()
	process.Eventually(r.T, func() (err error) {
		rows, err = r.Read(t)
		return err
	})
	return rows
}

// compare compares rows of the target with the table.
func (r *run) compare(t *Table, target []map[string]any) (o outcome) {
	violation := func(format string, args ...any) { o.violations = append(o.violations, fmt.Sprintf(format, args...)) }
	dead := map[string]string{}
	for _, letter := range r.node.SQL(`SELECT "row"->>'version', error FROM dead_letters('%s_sink')`, t.Name) {
		if dead[letter[0]] = letter[1]; letter[0] != process.Null && !r.extreme[letter[0]] {
			violation("the ordinary row with version %s was set aside: %s", letter[0], letter[1])
		}
	}
	byID := map[string]map[string]any{}
	for _, row := range target {
		id := textOf(row["id"], "bigint")
		if byID[id] != nil {
			o.extra++
			violation("the target has row %s twice", id)
		}
		byID[id] = row
	}
	for _, want := range r.node.Show("SELECT * FROM " + t.Name) {
		got, difference := byID[want["id"]], "is missing"
		delete(byID, want["id"])
		if o.rows++; got == nil {
			o.missing++
		} else if difference = r.difference(t, want, got); difference != "" {
			o.different++
		}
		if difference != "" && dead[want["version"]] == "" {
			violation("row %s with k0 = %.40q %s", want["id"], want["k0"], difference)
		}
	}
	for id, row := range byID {
		if o.extra++; !r.KeepsDeleted {
			violation("the target has row %s with k0 = %.40q, which the table does not have", id, textOf(row["k0"], "text"))
		}
	}
	return o
}

// difference describes the first column in which two rows differ, or returns an empty string.
func (r *run) difference(t *Table, want map[string]string, got map[string]any) string {
	for _, c := range t.Columns {
		a, b, expression := want[c.Name], textOf(got[c.Name], c.Type), "%s"
		if rounding := r.Rounding[c.Type]; rounding != "" && !slices.Contains(t.Key, c.Name) {
			expression = rounding
		}
		if a == b {
			continue
		}
		query := fmt.Sprintf("SELECT "+expression+" IS NOT DISTINCT FROM "+expression, quote(a)+"::"+c.Type, quote(b)+"::"+c.Type)
		if _, known := r.equals[query]; !known {
			result, err := r.node.Try(query) // fails if the target's text is not of the type
			r.equals[query] = err == nil && result[0][0] == "t"
		}
		if !r.equals[query] {
			return fmt.Sprintf("has %s = %.80q instead of %.80q", c.Name, b, a)
		}
	}
	return ""
}

// checkVisible requires that dead letters appear in last_error and in SHOW PROBLEMS.
func (r *run) checkVisible(t *Table) {
	r.Helper()
	name := t.Name + "_sink"
	if r.node.SQL("SELECT count(*) FROM dead_letters('%s')", name)[0][0] == "0" {
		return
	}
	process.Eventually(r.T, func() error {
		if !slices.ContainsFunc(r.node.Show("SHOW SINKS"), func(s map[string]string) bool { return s["name"] == name && s["last_error"] != process.Null }) {
			return fmt.Errorf("%s has dead letters but no last_error", name)
		}
		if !slices.ContainsFunc(r.node.Show("SHOW PROBLEMS"), func(p map[string]string) bool { return p["object"] == name && p["problem"] == "dead_letters" }) {
			return fmt.Errorf("%s has dead letters, but SHOW PROBLEMS does not list them", name)
		}
		return nil
	})
}

// plantMistakes corrupts what was read from the target, to prove that the comparison can fail.
func (r *run) plantMistakes() {
	t := r.tables[0]
	rows := r.read(t)
	i := slices.IndexFunc(rows, func(row map[string]any) bool { return textOf(row["k0"], "text") == "a" })
	with := func(column string, value any) []map[string]any {
		changed := slices.Clone(rows)
		changed[i] = maps.Clone(rows[i])
		changed[i][column] = value
		return changed
	}
	for mistake, corrupted := range map[string][]map[string]any{
		"a lost row":       slices.Delete(slices.Clone(rows), i, i+1),
		"a duplicated row": append(slices.Clone(rows), rows[i]),
		"a stale row":      with("version", 0),
		"a changed key":    with("k0", "a "),
	} {
		if len(r.compare(t, corrupted).violations) == 0 {
			r.Errorf("the oracle does not notice %s", mistake)
		}
	}
}

// checkVerify tests VERIFY and RESYNC against the oracle's own comparison.
func (r *run) checkVerify() {
	for _, t := range r.tables {
		r.verify(t, r.compare(t, r.read(t)))
	}
	t := r.tables[0]
	r.must(r.Tamper(t))
	tampered := r.compare(t, r.read(t))
	if len(tampered.violations) != 3 {
		r.Fatalf("Tamper made three changes, but the oracle found %q", tampered.violations)
	}
	stop := r.keepChanging(t)
	if result := r.verify(t, tampered); !strings.Contains(result["extra_keys"], "extra") {
		r.Errorf("the sample keys lack the extra row: %v", result)
	}
	r.node.SQL("ALTER SINK %s_sink RESYNC", t.Name)
	stop()
	r.check("after RESYNC")
	r.verify(t, r.compare(t, r.read(t)))
}

func (r *run) verify(t *Table, want outcome) map[string]string {
	r.Helper()
	result := r.node.Show("VERIFY SINK " + t.Name + "_sink")[0]
	got := strings.Join([]string{result["rows"], result["missing"], result["extra"], result["different"]}, " ")
	if got != fmt.Sprint(want.rows, want.missing, want.extra, want.different) {
		r.Errorf("VERIFY SINK %s_sink returned %v, but the oracle found %+v", t.Name, result, want)
	}
	return result
}

// keepChanging updates an ordinary row continuously until stop is called.
func (r *run) keepChanging(t *Table) (stop func()) {
	quit, done := make(chan struct{}), make(chan error, 1)
	go func() {
		var err error
		for err == nil {
			select {
			case <-quit:
				done <- nil
				return
			default:
				_, err = r.node.Try("UPDATE " + t.Name + " SET version = version + 1000000 WHERE k0 = 'c'")
			}
		}
		done <- err
	}()
	return func() {
		close(quit)
		r.must(<-done)
	}
}
