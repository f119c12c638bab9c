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

// TestIngestRules checks that the objects of 0.2.0, which accepted more over HTTP, follow the current rules.
func TestIngestRules(t *testing.T) {
	n := openBehavior(t, "bf9dab99")
	post(t, n, "/_bulk", weeklyIndex)
	n.Await("SELECT (SELECT count(*) FROM web), count(*) FROM web_2026_41", "[[1 1]]")
	post(t, n, "/ingest/ex", `{"day":"2026-01-31T10:00:00Z"}`)
	n.Await("SELECT day IS NULL, extra ->> 'day' FROM ex", "[[t 2026-01-31T10:00:00Z]]")
	for path, want := range map[string]string{"t": "400 Bad Request", "csv": "400 Bad Request", "t?unknown_fields=ignore": "200 OK"} {
		if got := post(t, n, "/ingest/"+path, `{"id":1,"note":"x"}`); !strings.HasPrefix(got, want) {
			t.Errorf("%s: got %s, want %q", path, got, want)
		}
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

	// The view had a rounded ID, and NULL for the point with an altitude.
	n.SQL("UPDATE docs SET id = 2")
	awaitUpgrade(t, n)
	n.Await("SELECT * FROM converted", `[[1234567890123456789 1 2]]`)

	post(t, n, "/ingest/feed", `{"g":`+highPoint+`}`)
	n.Await("SELECT count(*), (SELECT count(*) FROM dead_letters('feed')) FROM feed", "[[1 1]]")

	n.SQL("CREATE OR REPLACE MATERIALIZED VIEW total AS SELECT sum(n) FROM truncated; ALTER MATERIALIZED VIEW total WAIT FOR REPLACEMENT")
	n.Await("SELECT * FROM total", "[[5]]")
}
