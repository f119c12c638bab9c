package push

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"strconv"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/millrace/millrace/test/kit/process"
)

// bag is a multiset of rows. A row is its values in text, joined by |.
type bag map[string]int

func (b bag) add(row string, weight int) {
	if b[row] += weight; b[row] == 0 {
		delete(b, row)
	}
}

func (b bag) apply(changes bag) {
	for row, weight := range changes {
		b.add(row, weight)
	}
}

func queryBag(n *process.Node, query string) bag {
	b := bag{}
	for _, row := range n.SQL(query) {
		b.add(strings.Join(row, "|"), 1)
	}
	return b
}

func expectBag(t testing.TB, what string, got, want bag) {
	t.Helper()
	if !maps.Equal(got, want) {
		t.Fatalf("%s: got %v, want %v", what, got, want)
	}
}

// tick is the snapshot or the net change of one tick.
type tick struct {
	number  uint64
	changes bag
	reset   bool // a reset event preceded it
}

// subscriber returns ticks until an error occurs.
type subscriber interface {
	next() (tick, error)
}

func mustNext(t testing.TB, s subscriber) tick {
	t.Helper()
	got, err := s.next()
	if err != nil {
		t.Fatal(err)
	}
	return got
}

// expectEnd checks that a subscription ends with a SQLSTATE and delivers nothing before that.
func expectEnd(t testing.TB, s subscriber, state string) {
	t.Helper()
	if got, err := s.next(); process.SQLState(err) != state {
		t.Fatalf("got %v and error %v, want SQLSTATE %s", got, err, state)
	}
}

func bounded(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), process.Timeout)
	t.Cleanup(cancel)
	return ctx
}

// sqlSubscriber reads SUBSCRIBE ... WITH (progress = true) over PostgreSQL's protocol.
type sqlSubscriber struct{ rows *pgconn.ResultReader }

func subscribeSQL(t testing.TB, url, statement string, params ...string) sqlSubscriber {
	t.Helper()
	ctx := bounded(t)
	conn, err := pgconn.Connect(ctx, url)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Conn().Close() })
	var values [][]byte
	for _, p := range params {
		values = append(values, []byte(p))
	}
	return sqlSubscriber{conn.ExecParams(ctx, statement, values, nil, nil, nil)}
}

func (s sqlSubscriber) next() (tick, error) {
	got := tick{changes: bag{}}
	for s.rows.NextRow() {
		var row []string
		for _, v := range s.rows.Values() {
			if v == nil {
				v = []byte(process.Null)
			}
			row = append(row, string(v))
		}
		number, _ := strconv.ParseUint(row[0], 10, 64)
		weight, _ := strconv.Atoi(row[1])
		if got.number != 0 && number != got.number {
			return got, fmt.Errorf("tick %d has no progress row", got.number)
		}
		if got.number = number; weight != 0 {
			got.changes.add(strings.Join(row[2:], "|"), weight)
		} else if strings.Join(row[2:], "") != strings.Repeat(process.Null, len(row)-2) {
			return got, fmt.Errorf("a progress row has values: %v", row)
		} else {
			return got, nil
		}
	}
	_, err := s.rows.Close()
	return got, errors.Join(err, io.EOF)
}

// send makes a request. headers are pairs of a name and a value.
func send(ctx context.Context, n *process.Node, method, path, body string, headers ...string) (*http.Response, error) {
	r, err := http.NewRequestWithContext(ctx, method, "http://"+n.HTTP+path, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	if body != "" {
		r.Header.Set("Content-Type", "application/json")
	}
	for i := 0; i < len(headers); i += 2 {
		if r.Header.Set(headers[i], headers[i+1]); headers[i] == "Host" {
			r.Host = headers[i+1]
		}
	}
	if password, ok := r.URL.User.Password(); ok {
		r.SetBasicAuth(r.URL.User.Username(), password)
	}
	return http.DefaultTransport.RoundTrip(r)
}

// answer is a complete response. Of an event stream, it has only the status and the header.
type answer struct {
	status int
	header http.Header
	body   string
}

func ask(t testing.TB, n *process.Node, method, path, body string, headers ...string) answer {
	t.Helper()
	resp, err := send(bounded(t), n, method, path, body, headers...)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	var text []byte
	if resp.Header.Get("Content-Type") != "text/event-stream" {
		if text, err = io.ReadAll(resp.Body); err != nil {
			t.Fatal(err)
		}
	}
	return answer{resp.StatusCode, resp.Header, string(text)}
}

func (a answer) expect(t testing.TB, what string, status int, part string) {
	t.Helper()
	if a.status != status || !strings.Contains(a.body, part) {
		t.Errorf("%.200s: got %d %.500s, want %d with %s", what, a.status, a.body, status, part)
	}
}

// eventSubscriber reads server-sent events.
type eventSubscriber struct {
	lines  *bufio.Reader
	body   io.Closer
	lastID string
}

func subscribeHTTP(t testing.TB, n *process.Node, path string, headers ...string) *eventSubscriber {
	t.Helper()
	s, err := openEvents(bounded(t), n, path, headers...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.body.Close() })
	return s
}

func openEvents(ctx context.Context, n *process.Node, path string, headers ...string) (*eventSubscriber, error) {
	resp, err := send(ctx, n, "GET", "/subscribe/"+path, "", headers...)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode != http.StatusOK || resp.Header.Get("Content-Type") != "text/event-stream" {
		defer resp.Body.Close()
		text, _ := io.ReadAll(resp.Body)
		return nil, fmt.Errorf("%s: %s %s", path, resp.Status, text)
	}
	return &eventSubscriber{lines: bufio.NewReader(resp.Body), body: resp.Body}, nil
}

// event returns the name and data of the next event.
func (s *eventSubscriber) event() (name, data string, err error) {
	for id := s.lastID; ; {
		line, err := s.lines.ReadString('\n')
		if err != nil {
			return "", "", err
		}
		switch field, value, _ := strings.Cut(strings.TrimSuffix(line, "\n"), ": "); field {
		case "id":
			id = value
		case "event":
			name = value
		case "data":
			data = value
		case "":
			if s.lastID = id; data != "" {
				return name, data, nil
			}
		default:
			return "", "", fmt.Errorf("unexpected line %q", line)
		}
	}
}

func (s *eventSubscriber) next() (tick, error) {
	got := tick{changes: bag{}}
	name, data, err := s.event()
	if got.reset = name == "reset"; got.reset {
		_, data, err = s.event()
	}
	var event struct {
		Tick    uint64
		Error   *pgconn.PgError
		Changes []struct {
			Weight int
			Row    json.RawMessage
		}
	}
	if err == nil {
		err = json.Unmarshal([]byte(data), &event)
	}
	switch {
	case err != nil:
		return got, err
	case name == "error":
		return got, event.Error
	case s.lastID != fmt.Sprint(event.Tick):
		return got, fmt.Errorf("the event of tick %d has the id %s", event.Tick, s.lastID)
	}
	got.number = event.Tick
	for _, c := range event.Changes {
		got.changes.add(rowText(c.Row), c.Weight)
	}
	return got, nil
}

// rowText joins the values of a flat JSON object as a bag has them.
func rowText(object json.RawMessage) string {
	decoder := json.NewDecoder(strings.NewReader(string(object)))
	decoder.UseNumber()
	var values []string
	for i := 0; ; i++ {
		token, err := decoder.Token()
		if err != nil {
			return strings.Join(values, "|")
		}
		if token == nil {
			token = process.Null
		}
		if i > 0 && i%2 == 0 {
			values = append(values, fmt.Sprint(token))
		}
	}
}
