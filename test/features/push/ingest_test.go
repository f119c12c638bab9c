package push

import (
	"encoding/json"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

func TestIdempotencyKey(t *testing.T) {
	n := start(t)
	n.SQL("CREATE STREAM s (id BIGINT) WITH (key = 'id', partitions = 1)")
	const records = `{"id":1} {"id":2} {"id":3}`
	// A query is certain to see another client's records only at their tick. The clock is no substitute: ticks are ahead of it after a restart.
	var written uint64
	acknowledge := func(a answer) {
		var reply struct{ Tick uint64 }
		if err := json.Unmarshal([]byte(a.body), &reply); err != nil {
			t.Fatal(err, a.body)
		}
		written = max(written, reply.Tick)
	}
	post := func(as *process.Node, to, key, body string, repeated bool, headers ...string) {
		t.Helper()
		a := ask(t, as, "POST", "/ingest/"+to, body, append(headers, "Idempotency-Key", key)...)
		if a.status != 200 || strings.Contains(a.body, `"repeated":true`) != repeated {
			t.Errorf("%s with key %s: %d %s", to, key, a.status, a.body)
		}
		acknowledge(a)
	}
	expectCount := func(want string) {
		t.Helper()
		if got := n.SQL("SET min_tick = %d; SELECT count(*) FROM s", written)[0][0]; got != want {
			t.Errorf("the stream has %s records, want %s", got, want)
		}
	}
	var senders sync.WaitGroup
	answers := make([]answer, 24)
	for i := range answers {
		senders.Go(func() { answers[i] = ask(t, n, "POST", "/ingest/s", records, "Idempotency-Key", fmt.Sprint(i%4)) })
	}
	senders.Wait()
	for _, a := range answers {
		a.expect(t, "a concurrent request", 200, `"records":3`)
		acknowledge(a)
	}
	expectCount("12")

	n.SQL("ALTER STREAM s SET (partitions = 4)")
	n.Kill()
	n.Restart()
	post(n, "s", "0", records, true)
	post(n, "s", "0", `{"id":4}`, false)
	for _, repeated := range []bool{false, true} {
		post(n, "s", "file", "id\n5\n", repeated, "Content-Type", "text/csv")
		post(n, "created", "0", records, repeated)
	}
	expectCount("14")
	n.SQL("DROP STREAM s; CREATE STREAM s (id BIGINT)")
	post(n, "s", "0", records, false)
	expectCount("3")
	if strings.Contains(n.Log(), "idempotency keys") {
		t.Error(n.Log())
	}

	n.SQL("CREATE ROLE app LOGIN PASSWORD 'secret'; GRANT INSERT ON s, posts TO app")
	app := &process.Node{HTTP: "app:secret@" + n.HTTP}
	post(app, "s", "0", records, false)
	for i := range 6 { // either conflict may be found first
		post(app, "posts", "0", records, i > 0)
	}
	ask(t, app, "POST", "/ingest/posts", records, "Idempotency-Key", "1").expect(t, "overwriting without UPDATE", 403, "overwrites")
	ask(t, app, "POST", "/ingest/created", records, "Idempotency-Key", "0").expect(t, "no privilege", 403, "")
}

func TestIngestFromOtherSites(t *testing.T) {
	n := start(t, "--http-origin", "https://app.example")
	for origin, status := range map[string]int{"https://app.example": 200, "https://other.example": 403} {
		a := ask(t, n, "POST", "/ingest/clicks", `{"reader":1}`, "Origin", origin, "Sec-Fetch-Site", "cross-site")
		if a.status != status || (a.header.Get("Access-Control-Allow-Origin") == origin) != (status == 200) {
			t.Errorf("%s: %d %v", origin, a.status, a.header)
		}
	}
}
