package simulation

import (
	"fmt"
	"io"
	"regexp"
	"strings"
	"time"
)

// verifyInterval is how often each view is verified in the background.
const verifyInterval = 3 * time.Second

// verifyOperations have the product check its own views.
var verifyOperations = []operation{{
	name: "verify-view", weight: 3, concurrent: true, run: verifyView,
	draw: func(g *generator) string {
		return fmt.Sprintf("of=%s p=%d resync=%v", g.pick(view, total, recent), g.IntN(4), g.chance(20))
	},
}}

// Verifications counts the comparisons that found no difference. Those of a node that has restarted since are not included.
type Verifications struct{ Rows, Replicas int64 }

// reportsDifference reports whether a node's log line is about a difference, confirmed or not.
func reportsDifference(line string) bool {
	return strings.Contains(line, "part=verifier") && strings.Contains(line, "differ")
}

// verifyView runs VERIFY VIEW during the step's fault. The node logs any difference, which ends the run.
func verifyView(w *world, s Step) {
	o := w.arg("of")
	sql := "VERIFY VIEW " + w.qualified(o)
	if p := s.number("p"); p > 0 {
		sql += fmt.Sprintf(" WHERE k = %d", p)
	}
	w.do("%s", sql)
	if s.flag("resync") {
		w.do("ALTER MATERIALIZED VIEW %s RESYNC", w.qualified(o))
	}
}

var equalVerifications = regexp.MustCompile(`(?m)^millrace_view_verifications_total\{of="(\w+)",result="equal"\} (\d+)$`)

// verifyAll verifies every view, and counts the verifications of the run.
func (w *world) verifyAll() {
	for _, fields := range w.query("SHOW VIEWS") {
		if fields["state"] != "live" {
			continue
		}
		if found := w.query("VERIFY VIEW " + fields["name"])[0]; found["missing"]+found["extra"]+found["different"] != "000" {
			w.fail("verification", "VERIFY VIEW %s reports %v", fields["name"], found)
		}
	}
	for _, address := range w.addresses(httpPort) {
		resp, err := w.httpClient().Get("http://" + address + "/metrics")
		if err != nil {
			continue // the node has left
		}
		text, err := io.ReadAll(resp.Body)
		resp.Body.Close()
		w.must(err)
		for _, match := range equalVerifications.FindAllStringSubmatch(string(text), -1) {
			if match[1] == "rows" {
				w.verified.Rows += integer(match[2])
			} else {
				w.verified.Replicas += integer(match[2])
			}
		}
	}
}
