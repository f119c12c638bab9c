package serving

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/millrace/millrace/test/kit/process"
)

// startCluster returns three nodes once each of them is a primary, so that statements reach both local and remote partitions.
func startCluster(t *testing.T) []*process.Node {
	nodes := process.Start(t).Grow(3)
	nodes[0].SQL("CREATE TABLE placed (id bigint PRIMARY KEY)")
	process.Eventually(t, func() error {
		primaries := map[string]bool{}
		for _, p := range nodes[0].Show("SHOW PARTITIONS placed") {
			if primaries[p["primary"]] = true; strings.Count(p["in_sync"], "n") < len(nodes) {
				return fmt.Errorf("a partition is not in sync: %v", p)
			}
		}
		if len(primaries) < len(nodes) {
			return fmt.Errorf("the primaries are %v", primaries)
		}
		return nil
	})
	return nodes
}

// client is a connection that keeps its prepared statements.
type client struct {
	t        *testing.T
	conn     *pgconn.PgConn
	prepared map[string]string // names by text
}

func connect(t *testing.T, n *process.Node) *client {
	return &client{t, process.Connect(t, n.URL()).PgConn, map[string]string{}}
}

// exec runs statements in the simple protocol, and fails the test after an error.
func (c *client) exec(format string, args ...any) *pgconn.Result {
	c.t.Helper()
	text := fmt.Sprintf(format, args...)
	res := c.simple(text)
	if res.Err != nil {
		c.t.Fatalf("%s: %v", text, res.Err)
	}
	return res
}

func (c *client) simple(text string) *pgconn.Result {
	results, err := c.conn.Exec(c.t.Context(), text).ReadAll()
	if err != nil {
		return &pgconn.Result{Err: err}
	}
	return results[len(results)-1]
}

// run executes a prepared statement. The formats are 0 for text and 1 for binary.
func (c *client) run(text string, args [][]byte, argFormat, resultFormat int16) *pgconn.Result {
	name, ok := c.prepared[text]
	if !ok {
		name = fmt.Sprint("s", len(c.prepared))
		if _, err := c.conn.Prepare(c.t.Context(), name, text, nil); err != nil {
			return &pgconn.Result{Err: err}
		}
		c.prepared[text] = name
	}
	return c.conn.ExecPrepared(c.t.Context(), name, args, []int16{argFormat}, []int16{resultFormat}).Read()
}

// query is run with values in text format.
func (c *client) query(text string, values ...any) string {
	args := make([][]byte, len(values))
	for i, v := range values {
		args[i] = fmt.Append(nil, v)
	}
	return outcome(c.run(text, args, 0, 0))
}

// outcome describes a result as its tag and sorted rows, or as its SQLSTATE.
func outcome(res *pgconn.Result) string {
	if e := (*pgconn.PgError)(nil); errors.As(res.Err, &e) {
		return "error " + e.Code
	} else if res.Err != nil {
		return "error " + res.Err.Error()
	}
	var rows []string
	for _, row := range res.Rows {
		values := make([]string, len(row))
		for i, v := range row {
			if values[i] = string(v); v == nil {
				values[i] = process.Null
			}
		}
		rows = append(rows, strings.Join(values, "|"))
	}
	slices.Sort(rows)
	return strings.Join(append([]string{res.CommandTag.String()}, rows...), "; ")
}
