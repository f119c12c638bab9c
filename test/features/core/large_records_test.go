package core

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/millrace/millrace/internal/testsize"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/test/kit/process"
)

// TestLargeBetweenNodes: what is larger than a message between nodes gets from one to the other all the same: rows of queries, of
// views' stages and of subscriptions, and single rows.
func TestLargeBetweenNodes(t *testing.T) {
	testsize.Slow(t)
	t.Parallel()
	first := serve(t, "n1", "--replicas", "1")
	servers := []*process.Node{first, serve(t, "n2", "--join", first.Gossip)}
	at := first.GRPC
	sql(t, at, `CREATE STREAM s (k TEXT, v TEXT) WITH (key = 'k'); CREATE STREAM seeds (k TEXT) WITH (key = 'k');
		CREATE MATERIALIZED VIEW many AS SELECT n, t, r FROM (
			SELECT n, repeat(k, 1000) AS t, row_number() OVER (PARTITION BY length(k) ORDER BY k, n) AS r FROM seeds, generate_series(1, 18000) AS g(n)) x
			WHERE r <= 100000;
		CREATE MATERIALIZED VIEW one AS SELECT length(k) AS n, max(repeat(k, 9000000)) AS a, max(repeat(k, 9000001)) AS b FROM seeds GROUP BY n`)
	x, y := keysApart(t, servers)

	subscribed, cancel := context.WithTimeout(t.Context(), 5*stepTimeout) // the subscriptions span all steps
	defer cancel()
	subs := make([]millracev1.Sql_SubscribeClient, len(servers)) // from before there is anything
	for i, s := range servers {
		var err error
		if subs[i], err = millracev1.NewSqlClient(plainConn(t, s.GRPC)).Subscribe(subscribed, &millracev1.SubscribeRequest{View: "many"}); err != nil {
			t.Fatal(err)
		}
	}

	// One partition has 17 MB, and its rows have no other key. Both views get more than that from a partition on each node, and
	// have it in one.
	var in strings.Builder
	pad := strings.Repeat("x", 1<<19)
	for i := range 34 {
		fmt.Fprintf(&in, "{\"k\":\"x\",\"v\":\"%02d%s\"}\n", i, pad)
	}
	sendText(t, at, "s", in.String())
	sendText(t, at, "seeds", fmt.Sprintf("{\"k\":%q}\n{\"k\":%q}\n", x, y))
	for _, s := range servers {
		for query, want := range map[string]string{
			"SELECT count(*) AS a, sum(length(v)) AS b FROM (SELECT * FROM s LIMIT 1000) x":        "map[a:34 b:17825860]",
			"SELECT count(*) AS a, sum(length(v)) AS b FROM (SELECT DISTINCT v FROM s) x":          "map[a:34 b:17825860]",
			"SELECT count(*) AS a, sum(c) AS b FROM (SELECT v, count(*) AS c FROM s GROUP BY v) x": "map[a:34 b:34]",
			"SELECT count(*) AS a, sum(length(t)) AS b, max(r) AS c FROM (SELECT * FROM many) x":   "map[a:36000 b:36000000 c:36000]",
			"SELECT length(a) AS a, length(b) AS b FROM (SELECT * FROM one) x":                     "map[a:9000000 b:9000001]",
		} {
			if got := fmt.Sprint(one(t, s.GRPC, query)); got != want {
				t.Errorf("%s: %s gives %.200s, want %s", s.Name, query, got, want)
			}
		}
	}
	for i, sub := range subs {
		rows, bytes := int64(0), 0
		for rows < 36000 {
			resp, err := sub.Recv()
			if err != nil {
				t.Fatalf("the subscription at %s after %d rows: %v", servers[i].Name, rows, err)
			}
			for _, r := range resp.Rows {
				rows += r.Weight
				bytes += int(r.Weight) * len(r.Row.Values[1].GetText())
			}
		}
		if rows != 36000 || bytes != 36_000_000 {
			t.Errorf("the subscription at %s has %d rows of %d bytes", servers[i].Name, rows, bytes)
		}
	}

	// A client gets a row in one message, which has its limit, and hears of it.
	for _, s := range servers {
		call, err := millracev1.NewSqlClient(plainConn(t, s.GRPC)).Execute(callContext(t), &millracev1.ExecuteRequest{Sql: "SELECT * FROM one"}, grpc.MaxCallRecvMsgSize(1<<30))
		for err == nil {
			_, err = call.Recv()
		}
		if errors.Is(err, io.EOF) {
			t.Errorf("%s gives a row of 18 MB in a message", s.Name)
			continue
		}
		saysWhy(t, err, codes.InvalidArgument, "ANSWER_TOO_LARGE")
	}
}

// keysApart returns two keys of one letter whose partitions are led by different nodes.
func keysApart(t *testing.T, servers []*process.Node) (x, y string) {
	t.Helper()
	sql(t, servers[0].GRPC, "CREATE STREAM keys (k TEXT) WITH (key = 'k')")
	var in strings.Builder
	for c := 'a'; c <= 'z'; c++ {
		fmt.Fprintf(&in, "{\"k\":\"%c\"}\n", c)
	}
	sendText(t, servers[0].GRPC, "keys", in.String())
	eventually(t, func() string {
		primary := map[string]string{}
		for _, p := range status(t, servers[0].GRPC).Partitions {
			primary[fmt.Sprint(p.Id)] = p.Primary
		}
		x, y = "", ""
		for _, row := range sql(t, servers[0].GRPC, "SELECT k, _partition AS p FROM keys") {
			if k := row["k"].(string); primary[fmt.Sprint(row["p"])] == "n1" {
				x = k
			} else if primary[fmt.Sprint(row["p"])] == "n2" {
				y = k
			}
		}
		if x == "" || y == "" {
			return fmt.Sprintf("one node leads all partitions: %v", primary)
		}
		return ""
	})
	return x, y
}
