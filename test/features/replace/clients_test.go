package replace

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/millrace/millrace/test/kit/process"
)

// league is the chain scores, points, standings.
const league = `CREATE STREAM scores (team TEXT, won BOOLEAN);
	CREATE MATERIALIZED VIEW points AS SELECT team, sum(CASE WHEN won THEN 2 ELSE 0 END) AS points FROM scores GROUP BY team;
	CREATE MATERIALIZED VIEW standings AS SELECT team, sum(points)::bigint AS total FROM points GROUP BY team;
	INSERT INTO scores VALUES ('ants', true), ('bees', false)`

// perWin returns the statement that replaces points.
func perWin(points any) string {
	return fmt.Sprintf("CREATE OR REPLACE MATERIALIZED VIEW points AS SELECT team, sum(CASE WHEN won THEN %v ELSE 0 END) AS points FROM scores GROUP BY team", points)
}

const wait = "; ALTER MATERIALIZED VIEW points WAIT FOR REPLACEMENT"

func start(t *testing.T, args ...string) *process.Node {
	t.Helper()
	t.Parallel()
	n := process.Start(t, append([]string{"--partitions", "4"}, args...)...)
	n.SQL(league)
	n.Expect("SELECT * FROM standings ORDER BY 1", "[[ants 2] [bees 0]]")
	return n
}

func urlOf(n *process.Node, role string) string {
	return "postgres://" + role + ":secret@" + n.PG + "/millrace?sslmode=disable"
}

// as runs statements as a role, and returns the rows of the last one.
func as(t *testing.T, n *process.Node, role, statements string) string {
	t.Helper()
	rows, err := process.Query(urlOf(n, role), statements)
	if err != nil {
		t.Fatalf("%s: %v", statements, err)
	}
	return fmt.Sprint(rows)
}

func bounded(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), 2*process.Timeout)
	t.Cleanup(cancel)
	return ctx
}

// warnings runs statements and returns their warnings.
func warnings(t *testing.T, n *process.Node, statements string) (out string) {
	t.Helper()
	config, err := pgconn.ParseConfig(n.URL())
	if err != nil {
		t.Fatal(err)
	}
	config.OnNotice = func(_ *pgconn.PgConn, notice *pgconn.Notice) {
		if notice.Code == "01000" {
			out += notice.Message + "\n"
		}
	}
	ctx := bounded(t)
	conn, err := pgconn.ConnectConfig(ctx, config)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close(ctx)
	if _, err := conn.Exec(ctx, statements).ReadAll(); err != nil {
		t.Fatalf("%s: %v", statements, err)
	}
	return out
}

// subscriber returns the next tick, and its changes in a canonical order.
type subscriber func() (tick, changes string)

func (next subscriber) expect(t *testing.T, want string) (tick string) {
	t.Helper()
	tick, got := next()
	if got != want {
		t.Fatalf("tick %s: got %s, want %s", tick, got, want)
	}
	return tick
}

// subscribe runs a SUBSCRIBE statement, which must ask for progress rows.
func subscribe(t *testing.T, n *process.Node, statement string) subscriber {
	t.Helper()
	ctx := bounded(t)
	conn, err := pgconn.Connect(ctx, n.URL())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Conn().Close() })
	rows := conn.ExecParams(ctx, statement, nil, nil, nil, nil)
	return func() (string, string) {
		t.Helper()
		var changes []string
		for rows.NextRow() {
			row := rows.Values()
			if string(row[1]) == "0" {
				slices.Sort(changes)
				return string(row[0]), strings.Join(changes, " ")
			}
			changes = append(changes, fmt.Sprintf("%s", row[1:]))
		}
		_, err := rows.Close()
		t.Fatalf("%s has ended: %v", statement, err)
		return "", ""
	}
}

// events follows standings by server-sent events.
func events(t *testing.T, n *process.Node) subscriber {
	t.Helper()
	req, _ := http.NewRequestWithContext(bounded(t), "GET", "http://"+n.HTTP+"/subscribe/standings", nil)
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { resp.Body.Close() })
	lines := bufio.NewScanner(resp.Body)
	return func() (string, string) {
		t.Helper()
		for lines.Scan() {
			var event struct {
				Tick    json.Number
				Changes []struct {
					Weight int
					Row    map[string]any
				}
			}
			if data, ok := strings.CutPrefix(lines.Text(), "data: "); !ok || json.Unmarshal([]byte(data), &event) != nil {
				continue
			}
			var changes []string
			for _, c := range event.Changes {
				changes = append(changes, fmt.Sprint([]any{c.Weight, c.Row["team"], c.Row["total"]}))
			}
			slices.Sort(changes)
			return event.Tick.String(), strings.Join(changes, " ")
		}
		t.Fatalf("the events have ended: %v", lines.Err())
		return "", ""
	}
}

// webhook records the messages of a sink. A message that is delivered again is recorded once.
type webhook struct {
	url      string
	mu       sync.Mutex
	messages []string
	lastTick string
	ids      map[string]bool
}

func newWebhook(t *testing.T) *webhook {
	h := &webhook{ids: map[string]bool{}}
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var m struct {
			ID, Op string
			Tick   json.Number
			Row    json.RawMessage
		}
		err := json.NewDecoder(r.Body).Decode(&m)
		h.mu.Lock()
		defer h.mu.Unlock()
		if err == nil && !h.ids[m.ID] {
			h.ids[m.ID], h.lastTick = true, m.Tick.String()
			h.messages = append(h.messages, m.Op+" "+string(m.Row))
		}
	}))
	t.Cleanup(server.Close)
	h.url = server.URL
	return h
}

// expect waits until exactly the given messages have arrived since the last call, and returns the tick of the last one.
func (h *webhook) expect(t *testing.T, want ...string) (tick string) {
	t.Helper()
	process.Eventually(t, func() error {
		h.mu.Lock()
		defer h.mu.Unlock()
		if slices.Sort(h.messages); !slices.Equal(h.messages, want) {
			return fmt.Errorf("the webhook got %q, want %q", h.messages, want)
		}
		h.messages, tick = nil, h.lastTick
		return nil
	})
	return tick
}
