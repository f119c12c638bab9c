package core

import (
	"context"
	"fmt"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/record"
)

// acknowledged is the highest tick that an append of each test was acknowledged with. A session of its own, as each command is,
// sees what others have appended from that tick on. Tests run side by side, and a tick says nothing in another test's cluster.
var acknowledged = struct {
	sync.Mutex
	by map[string]int64 // the test's name
}{by: map[string]int64{}}

// acknowledge notes a tick, and returns the highest so far.
func acknowledge(t *testing.T, tick int64) int64 {
	test, _, _ := strings.Cut(t.Name(), "/")
	acknowledged.Lock()
	defer acknowledged.Unlock()
	acknowledged.by[test] = max(acknowledged.by[test], tick)
	return acknowledged.by[test]
}

// seen makes a session see all that was acknowledged.
func seen(t *testing.T) string { return fmt.Sprintf("SET min_tick = %d; ", acknowledge(t, 0)) }

// overloaded tells errors of nodes that get too little of the machine to answer in time.
var overloaded = regexp.MustCompile(`has not responded for|RST_STREAM`)

// reading tells statements that can be repeated.
var reading = regexp.MustCompile(`(?i)^\s*SELECT\b`)

// changing tells statements that append something.
var changing = regexp.MustCompile(`(?i)\b(INSERT|UPDATE|DELETE|TRUNCATE)\b`)

// session runs statements in a session of their own, which sees all that was acknowledged, and what it appends is seen by the next
// one. Its result is that of "millrace sql --format json", without a process for each; only what that does by itself, it does.
func session(t *testing.T, addr, statements string) result {
	t.Helper()
	if byCommand.MatchString(statements) {
		return cli(t, nil, "sql", "--addr", addr, "--format", "json", "-c", seen(t)+statements)
	}
	ctx, cancel := context.WithTimeout(context.Background(), 2*stepTimeout)
	defer cancel()
	var r result
	c, err := client.Dial(ctx, strings.Split(addr, ","))
	if err == nil {
		defer c.Close()
		c.See(uint64(acknowledge(t, 0)))
		s := c.Session()
		for _, statement := range client.SplitAll(statements) {
			text, before := strings.Repeat("\n", statement.Line-1)+strings.Repeat(" ", statement.Column-1)+statement.Text, r
			err = r.add(s.Query(ctx, text))
			for err != nil && overloaded.MatchString(err.Error()) && reading.MatchString(text) && ctx.Err() == nil { // a busy machine's nodes may be silent for a second
				r = before
				err = r.add(s.Query(ctx, text))
			}
			if err != nil {
				break
			}
		}
		if changing.MatchString(statements) {
			acknowledge(t, int64(c.SeenTick()))
		}
	}
	if ctx.Err() != nil {
		t.Fatalf("%s: not done in time\n%s\n%v", statements, r.out, err)
	}
	if err != nil {
		r.code, r.err = 1, r.err+"millrace: "+strings.Join(strings.Fields(err.Error()), " ")+"\n"
	}
	return r
}

// byCommand tells statements that the command takes together, or has its own way for.
var byCommand = regexp.MustCompile(`(?i)\b(BEGIN|START TRANSACTION|SUBSCRIBE TO)\b`)

// add adds a statement's rows, each as JSON, and its notices.
func (r *result) add(rows *client.Rows, err error) error {
	if err != nil {
		return err
	}
	defer rows.Close()
	var lines []byte
	defer func() { r.out += string(lines) }()
	for {
		for rows.Next() {
			lines = append(lines, '{')
			for i, v := range rows.Values() {
				if i > 0 {
					lines = append(lines, ',')
				}
				column := rows.Columns()[i]
				lines = append(record.AppendJSONValue(lines, record.Value{Type: record.Text, Bytes: []byte(column.Name)}), ':')
				lines = column.AppendJSON(lines, v)
			}
			lines = append(lines, "}\n"...)
		}
		for _, notice := range rows.Notices() {
			r.err += "NOTICE: " + notice + "\n"
		}
		if !rows.NextStatement() {
			return rows.Err()
		}
	}
}

// answer runs statements, which see all that was acknowledged, and returns what was printed; it must be a success.
func answer(t *testing.T, addr, format, statements string) string {
	t.Helper()
	var r result
	switch format {
	case "json":
		r = session(t, addr, statements)
	case "table": // which prints the tag of SET
		r = cli(t, nil, "sql", "--addr", addr, "--format", format, "-c", statements)
	default:
		r = cli(t, nil, "sql", "--addr", addr, "--format", format, "-c", seen(t)+statements)
	}
	if r.code != 0 || r.err != "" {
		t.Errorf("%s\nexit %d: %s", statements, r.code, r.err)
	}
	return r.out
}

// answers checks what statements print in JSON.
func answers(t *testing.T, addr, statements string, want ...string) {
	t.Helper()
	got := answer(t, addr, "json", statements)
	if w := strings.Join(append(want, ""), "\n"); got != w {
		t.Errorf("%s\ngave\n%swant\n%s", statements, got, w)
	}
}

// fails checks that statements are refused by the cluster.
func fails(t *testing.T, addr, statements string, words ...string) {
	t.Helper()
	r := session(t, addr, statements)
	if r.code != 1 {
		t.Errorf("%s", statements)
	}
	refusedInOneLine(t, r, 1, words...)
}

// sends appends lines and returns the tick of the acknowledgement.
func sends(t *testing.T, addr, stream string, lines ...string) int64 {
	t.Helper()
	r := cli(t, strings.NewReader(strings.Join(lines, "\n")+"\n"), "send", stream, "--addr", addr, "--json", "--dead", "accept")
	if r.code != 0 {
		t.Fatalf("send %s: %+v", stream, r)
	}
	var n, k, tick int64
	var s float64
	if _, err := fmt.Sscanf(r.out, `{"acknowledged":%d,"rejected":%d,"seconds":%f,"tick":%d`, &n, &k, &s, &tick); err != nil || n != int64(len(lines)) || k != 0 || tick == 0 {
		t.Fatalf("send %s: %q", stream, r.out)
	}
	acknowledge(t, tick)
	return tick
}

// viewStats is a view's line of SHOW VIEWS.
func viewStats(t *testing.T, addr, view string) map[string]any {
	t.Helper()
	for _, r := range sql(t, addr, "SHOW VIEWS") {
		if r["name"] == view {
			return r
		}
	}
	t.Fatalf("SHOW VIEWS has no %q", view)
	return nil
}
