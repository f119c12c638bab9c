package tools

import (
	"context"
	"encoding/json"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/systems"
)

type object = map[string]any

// mcpClient calls an MCP server over its standard input and output.
type mcpClient struct {
	t        *testing.T
	requests *json.Encoder
	replies  *json.Decoder
	id       int
}

func startMCP(t *testing.T, program, url, mode string) *mcpClient {
	ctx, cancel := context.WithTimeout(t.Context(), 5*process.Timeout)
	cmd := exec.CommandContext(ctx, program, "--access-mode="+mode)
	var log strings.Builder
	cmd.Env, cmd.Stderr = append(os.Environ(), "DATABASE_URI="+url), &log
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		cancel()
		if err := cmd.Wait(); t.Failed() {
			t.Logf("the server (%v) has logged:\n%s", err, &log)
		}
	})
	c := &mcpClient{t: t, requests: json.NewEncoder(in), replies: json.NewDecoder(out)}
	c.request("initialize", object{"protocolVersion": "2024-11-05", "capabilities": object{}, "clientInfo": object{"name": "test", "version": "1"}})
	c.send(object{"jsonrpc": "2.0", "method": "notifications/initialized"})
	return c
}

func (c *mcpClient) send(message object) {
	if err := c.requests.Encode(message); err != nil {
		c.t.Fatal(err)
	}
}

// request returns the text of the result.
func (c *mcpClient) request(method string, params object) (text string) {
	c.id++
	c.send(object{"jsonrpc": "2.0", "id": c.id, "method": method, "params": params})
	for {
		var reply struct {
			ID     int
			Error  any
			Result struct{ Content []struct{ Text string } }
		}
		if err := c.replies.Decode(&reply); err != nil || reply.Error != nil {
			c.t.Fatalf("%s %v: %v %v", method, params, err, reply.Error)
		}
		for _, part := range reply.Result.Content {
			text += part.Text
		}
		if reply.ID == c.id {
			return text
		}
	}
}

func (c *mcpClient) expect(tool string, arguments object, patterns ...string) {
	c.t.Helper()
	got := c.request("tools/call", object{"name": tool, "arguments": arguments})
	for _, pattern := range patterns {
		if !regexp.MustCompile("(?s)" + pattern).MatchString(got) {
			c.t.Errorf("%s %v does not match %s:\n%s", tool, arguments, pattern, got)
			return
		}
	}
}

// TestSystemMCP runs postgres-mcp under the role of docs/recipes/mcp.md.
func TestSystemMCP(t *testing.T) {
	program, node := systems.Install(t, "mcp")["POSTGRES_MCP"], process.Start(t)
	recipe, err := os.ReadFile("../../../docs/recipes/mcp.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, statement := range []string{
		"CREATE TABLE customers (id SERIAL PRIMARY KEY, name TEXT, city TEXT)",
		"CREATE INDEX by_city ON customers (city)",
		"CREATE INDEX by_city_and_name ON customers (city, name)",
		"INSERT INTO customers (name, city) SELECT 'c' || i, 'city' || i % 7 FROM generate_series(1, 500) i",
		"SELECT setval('customers_id_seq', 2100000000)",
		"CREATE STREAM orders (customer BIGINT, amount BIGINT)",
		"INSERT INTO orders SELECT i % 500 + 1, i FROM generate_series(1, 2000) i",
		"CREATE MATERIALIZED VIEW revenue AS SELECT customer, sum(amount) AS total FROM orders GROUP BY customer",
		"CREATE TABLE notes (id BIGINT PRIMARY KEY)",
		"INSERT INTO notes SELECT generate_series(1, 77)",
		"CREATE POLICY few ON notes USING (id % 2 = 0)",
		"ALTER TABLE notes ENABLE ROW LEVEL SECURITY",
		string(regexp.MustCompile("(?s)```sql\n(.*?)```").FindSubmatch(recipe)[1]),
	} {
		node.SQL("%s", statement)
	}
	url := "postgresql://assistant:change-me@" + node.PG + "/millrace?sslmode=disable"
	c := startMCP(t, program, url, "restricted")
	c.expect("list_schemas", object{}, "'public'")
	c.expect("list_objects", object{"schema_name": "public"}, "'customers'", "'orders'")
	c.expect("list_objects", object{"schema_name": "public", "object_type": "view"}, "'revenue'")
	c.expect("list_objects", object{"schema_name": "public", "object_type": "sequence"}, "'customers_id_seq'")
	c.expect("get_object_details", object{"schema_name": "public", "object_name": "customers"}, "'city', 'data_type': 'text'", "PRIMARY KEY", "by_city")
	c.expect("execute_sql", object{"sql": "SELECT sum(total) AS total FROM revenue"}, "2001000")
	c.expect("explain_query", object{"sql": "SELECT name, sum(amount) FROM customers LEFT JOIN orders ON customer = id GROUP BY name"},
		`→ Aggregate.*→ Join`, `→ Scan \(Cost: 0.00..2000.00\) on orders \[Rows: 2000\]`)
	c.expect("explain_query", object{"sql": "SELECT * FROM customers WHERE id = 7"}, `→ Key Scan \S+ \S+ on customers \[Rows: 1\]`)
	c.expect("explain_query", object{"sql": "SELECT * FROM notes"}, `on notes \[Rows: 1000\]`) // not the number of hidden rows
	c.expect("analyze_db_health", object{}, "No invalid indexes", "'by_city' on table 'customers' is covered by index 'by_city_and_name'",
		"No bloated indexes", "No unused indexes", "Connections healthy", "No tables found with transaction ID wraparound",
		"customers_id_seq.* has used 97.8%", "This is a primary", "No table cache statistics", "No invalid constraints")

	// The role prevents writes even if the server does not.
	c = startMCP(t, program, url, "unrestricted")
	c.expect("explain_query", object{"sql": "SELECT * FROM orders WHERE amount > 1990", "analyze": true}, `Execution Time: \d`, `ms, Rows: 10, Loops: 1`)
	c.expect("execute_sql", object{"sql": "DELETE FROM customers"}, "permission denied")
	c.expect("execute_sql", object{"sql": "CREATE TABLE mine (id BIGINT PRIMARY KEY)"}, "permission denied")
	c.expect("execute_sql", object{"sql": "SELECT count(*) FROM customers"}, "500")
}
