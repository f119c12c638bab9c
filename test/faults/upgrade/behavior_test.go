package upgrade

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

// post sends a body to an ingest endpoint, and returns the status and the response.
func post(t *testing.T, n *process.Node, path, body string) string {
	t.Helper()
	resp, err := http.Post("http://"+n.HTTP+path, "application/json", strings.NewReader(body))
	must(t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	must(t, err)
	return resp.Status + " " + string(text)
}

const (
	weeklyIndex = `{"index":{"_index":"web-2026.41"}}` + "\n" + `{"a":1}` + "\n"
	highPoint   = `{"type":"Point","coordinates":[1,2,3]}`
)

// openBehavior starts a node on the directory that writeBehavior has written.
func openBehavior(t *testing.T, release string) *process.Node {
	t.Parallel()
	n := process.New(t)
	unpack(t, fixture(release, "behavior.tar.gz"), n.Dir)
	n.Restart()
	return n
}

// TestIngestRules checks that each object keeps the rules of the release that created it.
func TestIngestRules(t *testing.T) {
	for release, want := range map[string]struct{ weekly, extraField, times string }{
		"bf9dab99": {"web", "were dropped: note", "[[2026-01-31 2026-01-31 10:00:00]]"},
		"20086f11": {"web_2026_41", "400 Bad Request", "[[" + process.Null + " " + process.Null + "]]"},
	} {
		t.Run(release, func(t *testing.T) {
			n := openBehavior(t, release)
			n.Restart()
			post(t, n, "/_bulk", weeklyIndex)
			n.Await("SELECT count(*) FROM "+want.weekly, "[[2]]")
			post(t, n, "/ingest/ex", `{"day":"2026-01-31T10:00:00Z","at":"2026-01-31T10:00:00+01:00"}`)
			n.Await("SELECT day, at FROM ex", want.times)
			n.SQL("CREATE TABLE fresh (id BIGINT PRIMARY KEY)")
			for target, want := range map[string]string{"t": want.extraField, "csv": want.extraField, "fresh": "400 Bad Request"} {
				if got := post(t, n, "/ingest/"+target, `{"id":1,"note":"x"}`); !strings.Contains(got, want) {
					t.Errorf("%s: got %s, want %q", target, got, want)
				}
			}
		})
	}
}

func TestTypeNamedGeometry(t *testing.T) {
	n := openBehavior(t, "bf9dab99")
	n.Await("SELECT shape, 'square'::public.geometry FROM round WHERE shape = 'round'::geometry", "[[round square]]")
}

// TestCorrectionsOfExistingObjects checks that privilege holes close for existing objects, and that these stay consistent with their stored state.
func TestCorrectionsOfExistingObjects(t *testing.T) {
	n := openBehavior(t, "20086f11")
	n.Await("SELECT length(name) FROM staff", "[[32]]")
	for _, statement := range []string{"SELECT * FROM salaries", "ALTER STREAM cards_changelog PAUSE"} {
		if _, err := n.Try("SET ROLE analyst; " + statement); !strings.Contains(fmt.Sprint(err), "42501") {
			t.Errorf("%s: got %v, want a denial", statement, err)
		}
	}

	// The view retracts the rounded ID and the NULL that it had computed.
	n.SQL("UPDATE docs SET id = 2")
	n.Await("SELECT * FROM converted", `[[1234567890123456800 `+process.Null+` 2]]`)
	n.SQL("ALTER MATERIALIZED VIEW converted REBUILD")
	n.Await("SELECT * FROM converted", `[[1234567890123456789 1 2]]`)

	n.SQL("ALTER STREAM feed SET (reading = 3)")
	post(t, n, "/ingest/feed", `{"g":`+highPoint+`}`)
	n.Await("SELECT count(*), (SELECT count(*) FROM dead_letters('feed')) FROM feed", "[[1 1]]")

	n.SQL("CREATE OR REPLACE MATERIALIZED VIEW total AS SELECT sum(n) FROM truncated; ALTER MATERIALIZED VIEW total WAIT FOR REPLACEMENT")
	n.Await("SELECT * FROM total", "[[5]]")
}
