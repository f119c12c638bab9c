package redis

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/gomodule/redigo/redis"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/sinkcheck"
	"github.com/millrace/millrace/test/kit/sourcecheck"
	"github.com/millrace/millrace/test/kit/systems"
)

// server returns the URL of an empty Redis.
func server(t *testing.T) string {
	url := systems.Shared(t, "redis").Get("REDIS_URL")
	if _, err := ask(t.Context(), url, []any{"FLUSHDB"}); err != nil {
		t.Fatal(err)
	}
	return url
}

// ask makes calls on a connection of their own, as the server may have been restarted, and returns the answer to the last one.
func ask(ctx context.Context, url string, calls ...[]any) (any, error) {
	c, err := redis.DialURLContext(ctx, url)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	for _, call := range calls {
		if err := c.Send(call[0].(string), call[1:]...); err != nil {
			return nil, err
		}
	}
	answers, err := redis.Values(c.Do(""))
	if err != nil {
		return nil, err
	}
	for _, a := range answers {
		if err, failed := a.(redis.Error); failed {
			return nil, err
		}
	}
	return answers[len(answers)-1], nil
}

func TestSystemSource(t *testing.T) {
	url := server(t)
	sourcecheck.Run(t, sourcecheck.Origin{
		Connector: Connector(), Options: map[string]string{"url": url, "stream": "numbers", "field": "n"}, Exactly: true,
		Write: func(ctx context.Context, values []string) error {
			calls := make([][]any, len(values))
			for i, v := range values {
				calls[i] = []any{"XADD", "numbers", "*", "n", v}
			}
			_, err := ask(ctx, url, calls...)
			return err
		},
	})
}

func TestSystemEntries(t *testing.T) {
	url := server(t)
	large := strings.Repeat("0123456789", 1_000_000)
	for _, values := range [][]any{{"b", "é\n", "a", "1", "a", "\x00\""}, {"v", "\xff", "key", "k", "x", "1"}, {"v", "", "key", "gone"}, {"v", large}} {
		if _, err := ask(t.Context(), url, append([]any{"XADD", "s", "*"}, values...)); err != nil {
			t.Fatal(err)
		}
	}
	all := sourcecheck.Read(t, sourcecheck.Origin{Connector: Connector(), Options: map[string]string{"url": url, "stream": "s"}}, 4)
	if got := string(all[0].Value); got != `{"a":"\u0000\"","b":"é\n"}` || all[0].Time.IsZero() {
		t.Errorf("all fields: %s", got)
	}
	got := sourcecheck.Read(t, sourcecheck.Origin{Connector: Connector(), Options: map[string]string{"url": url, "stream": "s", "field": "v"}, Table: true}, 4)
	if got[0].Invalid == nil || string(all[1].Value) != `{"key":"k","v":"\\xff","x":"1"}` {
		t.Errorf("an entry without the field is %+v, and bytes are %s", got[0], all[1].Value)
	}
	if !bytes.Equal(got[1].Value, []byte{0xff}) || string(got[1].Key) != "k" || fmt.Sprintf("%s", got[1].Headers) != "[{x 1}]" ||
		got[2].Value != nil || string(got[2].Key) != "gone" || string(got[3].Value) != large {
		t.Errorf("got %.1000v", got)
	}
}

// TestSystemGone: entries that are trimmed before they were read are told, not skipped.
func TestSystemGone(t *testing.T) {
	url := server(t)
	for i := range 20 {
		if _, err := ask(t.Context(), url, []any{"XADD", "s", "MAXLEN", 5, fmt.Sprintf("%d-1", i+1), "n", "1"}); err != nil {
			t.Fatal(err)
		}
	}
	for position, want := range map[string]string{
		"15-1 15":          "",
		"17-1 17 00000000": "stream s was recreated or lost data after its entry 17-1 was read; ALTER STREAM clicks RESUME WITH (start = 'earliest') reads it from the beginning",
		"17-1 17":          "", "9-1": "",
		"30-1 30": "stream s was recreated or lost data after its entry 30-1 was read; ALTER STREAM clicks RESUME WITH (start = 'earliest') reads it from the beginning",
		"9-1 9":   "6 entries after 9-1 of stream s were deleted before they were read; ALTER STREAM clicks RESUME WITH (start = 'earliest') continues with the oldest remaining message",
	} {
		o, err := connect.ParseOptions(append(Connector().Connection, Connector().Source...), map[string]string{"url": url, "stream": "s"})
		if err != nil {
			t.Fatal(err)
		}
		src, err := openSource(t.Context(), connect.SourceSpec{Name: "clicks", Options: o})
		if err != nil {
			t.Fatal(err)
		}
		at, err := parsePosition(position)
		if err != nil {
			t.Fatal(err)
		}
		if _, _, err = src.(*source).next(&at, 10, &sourcecheck.Cluster{}); want == "" && err != nil || want != "" && (fmt.Sprint(err) != want || connect.IsOutage(err)) {
			t.Errorf("%s: %v\nwant %s", position, err, want)
		}
		if err := src.Close(); err != nil {
			t.Error(err)
		}
	}
}

// rowsOf reads all rows in one transaction.
func rowsOf(ctx context.Context, url string, text bool) ([]sinkcheck.Row, error) {
	found, err := redis.Strings(ask(ctx, url, []any{"EVAL", `local out = {}
for _, key in ipairs(redis.call('keys', 'checked:*')) do
  if ARGV[1] == 'true' then table.insert(out, redis.call('get', key)) else
    local h = redis.call('hgetall', key)
    local o = {}
    for i = 1, #h, 2 do o[h[i]] = h[i+1] end
    table.insert(out, cjson.encode(o))
  end
end
return out`, 0, strconv.FormatBool(text)}))
	if err != nil {
		return nil, err
	}
	rows := make([]sinkcheck.Row, len(found))
	for i, f := range found {
		if text {
			if err := json.Unmarshal([]byte(f), &rows[i]); err != nil {
				return nil, err
			}
			continue
		}
		var h struct{ ID, Name, Amount, At string }
		if err := json.Unmarshal([]byte(f), &h); err != nil {
			return nil, err
		}
		r, err, err2, err3 := sinkcheck.Row{Name: h.Name}, error(nil), error(nil), error(nil)
		r.ID, err = strconv.ParseInt(h.ID, 10, 64)
		r.Amount, err2 = strconv.ParseFloat(h.Amount, 64)
		r.At, err3 = time.Parse("2006-01-02 15:04:05.999999-07", h.At)
		if err = errors.Join(err, err2, err3); err != nil {
			return nil, err
		}
		rows[i] = r
	}
	return rows, nil
}

func TestSystemSink(t *testing.T) {
	for _, value := range []string{"hash", "string"} {
		t.Run(value, func(t *testing.T) {
			url := server(t)
			sinkcheck.Run(t, sinkcheck.Target{
				Connector: Connector(), Options: map[string]string{"url": url, "value": value}, Rule: sinkcheck.Atomic,
				Rows: func(ctx context.Context) ([]sinkcheck.Row, error) { return rowsOf(ctx, url, value == "string") },
			})
		})
	}
}

// TestSystemEmptyRow: a row that would be a hash without a field is refused, and spoils nothing.
func TestSystemEmptyRow(t *testing.T) {
	url := server(t)
	for value, want := range map[string]int{"hash": 1, "string": 0} {
		o, err := connect.ParseOptions(append(Connector().Connection, Connector().Sink...), map[string]string{"url": url, "value": value, "key_format": value + ":{a}"})
		if err != nil {
			t.Fatal(err)
		}
		columns := record.Schema{{Name: "a", Type: record.Text}}
		s, err := openSink(t.Context(), connect.SinkSpec{ID: "c/" + value, Name: "s", Epoch: 1, Options: o, Columns: columns, Key: []int{0}})
		if err == nil {
			_, _, err = s.Position(t.Context())
		}
		if err != nil {
			t.Fatal(err)
		}
		refused := 0
		err = s.Write(t.Context(), &connect.Commit{Tick: 5, Changes: func(yield func(*connect.Change, error) bool) {
			_ = yield(&connect.Change{Row: []record.Value{{Type: record.Text, Null: true}}, Number: 1}, nil) &&
				yield(&connect.Change{Row: []record.Value{{Type: record.Text, Bytes: []byte("x")}}, Number: 2}, nil)
		}, Refuse: func(*connect.Change, error) error { refused++; return nil }})
		there, failed := redis.Bool(ask(t.Context(), url, []any{"EXISTS", value + ":x"}))
		if err := errors.Join(err, failed, s.Close()); err != nil || refused != want || !there {
			t.Errorf("%s: %v, %d refused, the other row is there: %v", value, err, refused, there)
		}
	}
}

// TestSystemStreamSink: each change is in the stream once, whatever happens to the writers.
func TestSystemStreamSink(t *testing.T) {
	url := server(t)
	sinkcheck.Run(t, sinkcheck.Target{
		Connector: Connector(), Options: map[string]string{"url": url, "stream": "changes"}, Rule: sinkcheck.Atomic,
		Rows: func(ctx context.Context) ([]sinkcheck.Row, error) {
			entries, err := redis.Values(ask(ctx, url, []any{"XRANGE", "changes", "-", "+"}))
			if err != nil {
				return nil, err
			}
			rows, ticks := map[string]sinkcheck.Row{}, map[string]string{}
			for _, e := range entries {
				fields, err := redis.StringMap(e.([]any)[1], nil)
				if err != nil {
					return nil, err
				}
				key, tick := fields["key"], fields["tick"]
				if ticks[key] >= tick {
					return nil, fmt.Errorf("key %s: tick %s comes behind %s", key, tick, ticks[key])
				}
				ticks[key] = tick
				if delete(rows, key); fields["value"] != "" {
					var r sinkcheck.Row
					if err := json.Unmarshal([]byte(fields["value"]), &r); err != nil {
						return nil, err
					}
					rows[key] = r
				}
			}
			out := make([]sinkcheck.Row, 0, len(rows))
			for _, r := range rows {
				out = append(out, r)
			}
			return out, nil
		},
	})
}

// TestSystemIdle: a connection that the server has ended, as it was idle for long, isn't seen as an outage.
func TestSystemIdle(t *testing.T) {
	url := server(t)
	o, err := connect.ParseOptions(append(Connector().Connection, Connector().Sink...), map[string]string{"url": url, "stream": "s"})
	if err != nil {
		t.Fatal(err)
	}
	s, err := openSink(t.Context(), connect.SinkSpec{ID: "c/1", Name: "s", Epoch: 1, Options: o})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if _, err := ask(t.Context(), url, []any{"CLIENT", "KILL", "TYPE", "normal"}); err != nil {
		t.Fatal(err)
	}
	s.(*sink).client.used = time.Now().Add(-2 * idle)
	if _, _, err := s.Position(t.Context()); err != nil {
		t.Error(err)
	}
}

func do(t *testing.T, url string, call ...any) string {
	t.Helper()
	answer, err := ask(t.Context(), url, call)
	if err != nil {
		t.Fatal(err)
	}
	if n, ok := answer.(int64); ok {
		return fmt.Sprint(n)
	}
	return fmt.Sprintf("%s", answer)
}

// TestSystemDeletedEntries checks that XDEL neither hides later trimming nor removes an unread entry silently.
func TestSystemDeletedEntries(t *testing.T) {
	url := server(t)
	for i := range 6 {
		do(t, url, "XADD", "s", fmt.Sprintf("%d-1", i+1), "n", "1")
	}
	c := &sourcecheck.Cluster{Origin: sourcecheck.Origin{Connector: Connector(), Options: map[string]string{"url": url, "stream": "s"}}}
	src, err := openSource(t.Context(), c.Spec(t))
	if err != nil {
		t.Fatal(err)
	}
	defer src.Close()
	readAfterSecond := func() (int, error) {
		entries, _, err := src.(*source).next(&position{last: id{2, 1}, count: 2}, 10, c)
		return len(entries), err
	}
	do(t, url, "XDEL", "s", "2-1")
	if n, err := readAfterSecond(); n != 4 || err != nil || len(c.Warnings) > 0 {
		t.Errorf("after deleting an entry that was read: %d entries, %v, %q", n, err, c.Warnings)
	}
	do(t, url, "XDEL", "s", "4-1")
	if n, err := readAfterSecond(); n != 3 || err != nil || len(c.Warnings) != 1 {
		t.Errorf("after deleting an unread entry: %d entries, %v, %q", n, err, c.Warnings)
	}
	do(t, url, "XTRIM", "s", "MAXLEN", 1)
	if _, err := readAfterSecond(); !strings.Contains(fmt.Sprint(err), "3 entries after 2-1") {
		t.Errorf("after trimming: %v", err)
	}
}

// TestSystemForeignKeys checks that a sink changes only keys that hold its own rows.
func TestSystemForeignKeys(t *testing.T) {
	for _, value := range []string{"hash", "string"} {
		url := server(t)
		do(t, url, "SET", "k:text:", "foreign")
		do(t, url, "HSET", "k:hash:", "a", "hash", "b", "", "password", "foreign")
		do(t, url, "RPUSH", "k:list:", "foreign")
		options := map[string]string{"url": url, "key_format": "k:{a}:{b}", "value": value}
		first, second := sourcecheck.OpenWriter(t, Connector(), "c/1", options), sourcecheck.OpenWriter(t, Connector(), "c/2", options)
		expect := func(w *sourcecheck.Writer, refused string, rows ...string) {
			t.Helper()
			if got := strings.Join(w.Write(rows...), " "); got != refused {
				t.Errorf("%s: of %q the sink refuses %q, want %q", value, rows, got, refused)
			}
		}
		expect(first, "text hash list x", "text,,1", "hash,,1", "list,,1", "own,,1", "x:y,z,1", "x,y:z,1")
		expect(first, "x", "x,y:z,2")
		expect(first, "", "text,", "hash,", "list,", "x,y:z")
		expect(second, "own", "own,,2")
		expect(second, "", "own,")
		got := do(t, url, "GET", "k:text:") + do(t, url, "HGET", "k:hash:", "password") + do(t, url, "LINDEX", "k:list:", 0) + do(t, url, "EXISTS", "k:own:", "k:x:y:z")
		if got != "foreignforeignforeign2" {
			t.Errorf("%s: other writers' keys hold %s", value, got)
		}
		expect(first, "", "x:y,z", "x,y:z,3") // the deletion frees the name
		if err := first.Sink.(connect.Dropper).Drop(t.Context()); err != nil {
			t.Fatal(err)
		}
		var listed []string
		err := second.Sink.(connect.Comparer).Keys(t.Context(), func(key string) error { listed = append(listed, key); return nil })
		if slices.Sort(listed); err != nil || fmt.Sprint(listed) != "[k:own: k:x:y:z]" {
			t.Errorf("%s: the successor lists %q: %v", value, listed, err)
		}
		expect(second, "", "own,,3", "x,y:z") // a successor adopts the keys of a dropped sink
		if got := do(t, url, "EXISTS", "k:own:") + do(t, url, "EXISTS", "k:x:y:z"); got != "10" {
			t.Errorf("%s: after the successor's changes the keys exist: %s", value, got)
		}
	}
}

func TestSystemEvictionsAreReported(t *testing.T) {
	url := systems.Start(t, "redis").Get("REDIS_URL")
	n := process.Start(t)
	n.SQL("CREATE TABLE t (id BIGINT PRIMARY KEY); INSERT INTO t VALUES (1)")
	do(t, url, "SET", "other", strings.Repeat("x", 1<<20))
	do(t, url, "CONFIG", "SET", "maxmemory-policy", "allkeys-lru")
	do(t, url, "CONFIG", "SET", "maxmemory", "1")
	do(t, url, "CONFIG", "SET", "maxmemory", "100mb")
	n.SQL("CREATE SINK s FROM t WITH (connector = 'redis', url = '%s')", url)
	process.Eventually(t, func() error {
		if s := n.Show("SHOW SINKS")[0]; s["state"] != "running" || !strings.Contains(s["last_error"], "has evicted 1 keys") {
			return fmt.Errorf("the sink is %s: %s", s["state"], s["last_error"])
		}
		return nil
	})
}
