package elasticsearch

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/connect/web"
	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/proxy"
	"github.com/millrace/millrace/test/kit/sinkcheck"
	"github.com/millrace/millrace/test/kit/systems"
)

// sources returns the _source of each document of an index by its ID.
func sources(t *testing.T, client *web.Client, index string) (map[string]json.RawMessage, error) {
	if _, err := client.Send(t.Context(), "POST", "/"+index+"/_refresh", nil, nil); err != nil {
		return nil, err
	}
	data, err := client.Send(t.Context(), "GET", "/"+index+"/_search?size=10000&allow_partial_search_results=false", nil, nil)
	if err != nil {
		return nil, err
	}
	var found struct {
		Hits struct {
			Hits []struct {
				ID     string          `json:"_id"`
				Source json.RawMessage `json:"_source"`
			}
		}
	}
	err = json.Unmarshal(data, &found)
	all := map[string]json.RawMessage{}
	for _, h := range found.Hits.Hits {
		all[h.ID] = h.Source
	}
	return all, err
}

func TestSystemOracle(t *testing.T) {
	systems.RequireAll(t)
	server := systems.Start(t, "opensearch")
	o, err := connect.ParseOptions(Connector().Connection, map[string]string{"url": server.Get("OPENSEARCH_URL")})
	if err != nil {
		t.Fatal(err)
	}
	client, err := newClient(o)
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	p := proxy.Start(t, strings.TrimPrefix(server.Get("OPENSEARCH_URL"), "http://"))
	sinkcheck.Oracle{
		Options: func(table *sinkcheck.Table) string {
			return fmt.Sprintf("connector = 'opensearch', url = 'http://%s', index = '%s'", p.Addr, table.Name)
		},
		Read: func(table *sinkcheck.Table) (rows []map[string]any, err error) {
			all, err := sources(t, client, table.Name)
			for _, source := range all {
				row, err := table.DecodeJSON(source)
				if err != nil {
					return nil, err
				}
				rows = append(rows, row)
			}
			return rows, err
		},
		Keys: [][]string{{"text", "text"}, {"numeric"}, {"timestamptz"}}, NullKeys: true,
		Proxy: p, Restart: server.Restart, AddColumn: func(*sinkcheck.Table, sinkcheck.Column) error { return nil },
		Fill: func(full bool) error { // the server sets this block when its disk is full
			ask(t, client, "PUT", "/t0/_settings", fmt.Sprintf(`{"index.blocks.read_only_allow_delete": %t}`, full))
			return nil
		},
		Tamper: func(table *sinkcheck.Table) error {
			ask(t, client, "DELETE", "/"+table.Name+"/_doc/a", "")
			ask(t, client, "POST", "/"+table.Name+"/_update/b", `{"doc": {"version": -1}}`)
			ask(t, client, "PUT", "/"+table.Name+"/_doc/extra", `{"id": -1, "k0": "extra"}`)
			return nil
		},
	}.Run(t)
}

func TestSystemSharedIndex(t *testing.T) {
	url, index, client := server(t)
	ask(t, client, "PUT", "/"+index, `{"mappings": {"_meta": {"team": "search"}}}`)
	ask(t, client, "PUT", "/"+index+"/_doc/foreign", `{"v": "foreign"}`)
	ask(t, client, "PUT", "/"+index+"/_doc/9?version_type=external&version=4000000000000000000", `{"v": "foreign"}`)
	n := process.Start(t)
	expect := func(ids ...string) {
		t.Helper()
		sinkcheck.CatchUp(t, n)
		all, err := sources(t, client, index)
		for _, id := range ids {
			if all[id] == nil || len(all) != len(ids) {
				t.Fatalf("the index has %s (%v), want the IDs %q", all, err, ids)
			}
		}
	}
	create := func(name, table, url string) error {
		_, err := n.Try(fmt.Sprintf("CREATE SINK %s FROM %s WITH (connector = 'opensearch', url = '%s', index = '%s', commit = '50ms')", name, table, url, index))
		return err
	}
	n.SQL("CREATE TABLE a (k bigint PRIMARY KEY, v text); CREATE TABLE b (k bigint PRIMARY KEY, v text); INSERT INTO a VALUES (1, 'a'), (9, 'a'); INSERT INTO b VALUES (2, 'b')")
	if err := create("first", "a", url); err != nil {
		t.Fatal(err)
	}
	if err := create("second", "b", url); err == nil || !strings.Contains(err.Error(), `sink "first" already writes to this index`) {
		t.Fatalf("a second sink: %v", err)
	}
	expect("foreign", "9", "1")
	if dead := n.SQL("SELECT error FROM dead_letters('first')"); len(dead) != 1 || !strings.Contains(dead[0][0], "version conflict") {
		t.Errorf("the dead letters are %q, want the row that conflicts with a foreign version", dead)
	}
	// Under another address, only the mapping reveals the first sink.
	ask(t, client, "POST", "/"+index+"/_refresh", "")
	if err := create("second", "b", "http://"+proxy.Start(t, strings.TrimPrefix(url, "http://")).Addr); err == nil || !strings.Contains(err.Error(), `sink "first" also writes`) {
		t.Fatalf("a second sink under another address: %v", err)
	}

	n.SQL("DROP SINK first")
	if mapping := ask(t, client, "GET", "/"+index+"/_mapping", ""); !strings.Contains(mapping, `"_meta":{"team":"search"}`) {
		t.Errorf("the mapping after DROP SINK is %s", mapping)
	}
	if err := create("second", "b", url); err != nil {
		t.Fatal(err)
	}
	expect("foreign", "9", "1", "2")
	n.SQL("ALTER SINK second RESYNC")
	expect("foreign", "9", "2")

	// A closed index stops the sink instead of turning every row into a dead letter.
	ask(t, client, "POST", "/"+index+"/_close", "")
	n.SQL("INSERT INTO b VALUES (3, 'b')")
	process.Eventually(t, func() error {
		if sink := n.Show("SHOW SINKS")[0]; sink["state"] != "failed" || !strings.Contains(sink["last_error"], "closed") {
			return fmt.Errorf("the sink is %v", sink)
		}
		return nil
	})
	ask(t, client, "POST", "/"+index+"/_open", "")
	n.SQL("ALTER SINK second RESYNC")
	expect("foreign", "9", "2", "3")
}
