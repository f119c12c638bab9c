package browser

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/test/kit/process"
)

// pagesTest is the state that the parts of TestPages share.
type pagesTest struct {
	node *process.Node
	axe  string
}

// check checks the accessibility of the open page.
func (p *pagesTest) check(b *tab) {
	b.t.Helper()
	b.accessible(p.axe)
}

// TestPages uses the pages for operators on the real binary. The parts run in order, and the last one turns authentication on.
func TestPages(t *testing.T) {
	t.Parallel()
	browser := browse(t)
	p := &pagesTest{node: process.Start(t, "--partitions", "2"), axe: axeSource(t)}
	p.node.SQL(`CREATE STREAM orders (id bigint, item text, price numeric(10,2) DEFAULT 1) WITH (partitions = 2, retention = '7 days');
		CREATE MATERIALIZED VIEW revenue AS SELECT item, sum(price) AS total FROM orders GROUP BY item`)
	produceOrders(t, p.node, 0, 0, 120)
	for _, part := range []struct {
		name string
		run  func(*testing.T, *tab)
	}{
		{"groups", p.groups}, {"schemas", p.schemas}, {"stream", p.stream}, {"many groups", p.manyGroups}, {"seek", p.seek}, {"dead letters", p.deadLetters},
		{"queues", p.queues}, {"connectors", p.connectors}, {"receivers", p.receivers}, {"statements", p.statements}, {"backups", p.backups}, {"guards", p.guards},
		{"access", p.access},
	} {
		t.Run(part.name, func(t *testing.T) { part.run(t, siteOf(p.node).tab(t, browser)) })
	}
}

func (p *pagesTest) stream(t *testing.T, b *tab) {
	b.open("/streams/orders")
	p.check(b)
	b.follow("Partitions")
	b.awaitRow("0", "0", "120", "*", "n1", "n1")
	p.check(b)
	b.follow("Readers")
	b.awaitRow("revenue", "materialized view", "< 1 ms") // an idle view has no lag
	b.awaitRow("billing", "consumer group", "77 records")
	p.check(b)
	b.follow("Columns and retention")
	b.awaitRow("price", "numeric(10,2)", "default 1")
	b.shows("7 days")
	p.check(b)
	b.follow("Change retention")
	b.fill("time", "36 hours", "size", "1 GB")
	b.follow("Review")
	b.follow("Change retention")
	b.ran("ALTER STREAM orders SET (retention = '36 hours', retention_bytes = '1 GB')")
	b.await(`document.querySelector(".facts").innerText.includes("36 hours")`)

	p.node.SQL(`CREATE SCHEMA shop; CREATE STREAM shop."No'tes" (id int, "the ""text" text, at date DEFAULT '2020-01-01'); CREATE STREAM bytes (value bytea) WITH (format = 'raw')`)
	b.open("/streams/shop.No'tes")
	b.follow("Produce a record")
	b.fill("column.id", "seven", `column.the "text`, `it's \ <b>`)
	b.follow("Produce record")
	b.shows(`"seven"`)
	b.expected("400")
	p.check(b)
	b.fill("column.id", "7")
	b.follow("Produce record")
	b.ran(`INSERT INTO "shop.No'tes" (id, "the ""text") VALUES ('7', 'it''s \ <b>')`)
	wantSQL(t, p.node.URL(), `SELECT concat_ws('|', id, "the ""text", at) FROM shop."No'tes"`, `7|it's \ <b>|2020-01-01`)
	b.open("/do/produce?name=bytes")
	b.fill("column.value", `{"a":"\n"}`)
	b.follow("Produce record")
	wantSQL(t, p.node.URL(), "SELECT convert_from(value, 'UTF8') FROM bytes", `{"a":"\n"}`)
}

// seek pages through all records by offset and by time. Most of them have the same time.
func (p *pagesTest) seek(t *testing.T, b *tab) {
	produceOrders(t, p.node, 1, 120, 10)
	ids := func() (all []string) {
		for {
			all = append(all, b.texts("main tbody td:nth-child(4)")...)
			if len(b.texts("a[rel=next]")) == 0 {
				return all
			}
			b.follow("Next records")
		}
	}
	want := func(from, to int) (all []string) {
		for id := from; id < to; id++ {
			all = append(all, fmt.Sprint(id))
		}
		return all
	}
	b.open("/streams/orders/seek")
	b.follow("Show records") // since 15 minutes ago
	p.check(b)
	if got := ids(); !slices.Equal(got, want(0, 130)) {
		t.Errorf("by time, the IDs are %v", got)
	}
	b.fill("from", "offset", "offset", "17")
	b.follow("Show records")
	b.shows("enter a partition")
	b.fill("partition", "0")
	b.follow("Show records")
	if got := ids(); !slices.Equal(got, want(17, 120)) {
		t.Errorf("by offset, the IDs are %v", got)
	}
	b.open("/streams/orders/seek?from=time&time=2999-01-01T00:00")
	b.shows("no records from this position")
}

func (p *pagesTest) deadLetters(t *testing.T, b *tab) {
	p.node.SQL("CREATE STREAM strict (n int) WITH (partitions = 2)")
	c := kafkaClient(t, p.node)
	var want []string
	for i := range int32(6) {
		value := fmt.Sprintf(`{"n":"bad %d"}`, i)
		if err := c.ProduceSync(t.Context(), &kgo.Record{Topic: "strict", Partition: i % 2, Value: []byte(value)}).FirstErr(); err != nil {
			t.Fatal(err)
		}
		want = slices.Insert(want, 0, value)
	}
	process.Eventually(t, func() error {
		b.open("/streams/strict/dead")
		if got := b.texts("main tbody code"); !slices.Equal(got, want) {
			return fmt.Errorf("the dead letters are %q", got)
		}
		return nil
	})
}

// connectors reads from and writes to the node's own Kafka port.
func (p *pagesTest) connectors(t *testing.T, b *tab) {
	p.node.SQL(`CREATE CONNECTION broker WITH (type = 'kafka', url = '%s');
		CREATE STREAM mirrored (id bigint) WITH (connection = broker, topic = 'orders', format = 'json');
		CREATE SINK revenue_out FROM revenue WITH (connection = broker, topic = 'revenue_rows', envelope = 'upsert')`, p.node.Kafka)
	b.open("/connectors")
	b.awaitRow("mirrored kafka", "running")
	b.awaitRow("revenue_out kafka", "running", "revenue")
	p.check(b)
	b.follow("Pause mirrored")
	b.follow("Pause")
	b.ran("ALTER STREAM mirrored PAUSE")
	b.awaitRow("mirrored kafka", "paused")
	b.follow("Resume mirrored")
	b.follow("Resume")
	b.awaitRow("mirrored kafka", "running")

	b.follow("Verify revenue_out")
	b.follow("Verify")
	b.ran("VERIFY SINK revenue_out")
	b.shows("No differences were found")
	extra := &kgo.Record{Topic: "revenue_rows", Key: []byte(`{"item":"extra"}`), Value: []byte(`{"item":"extra","total":1}`)}
	if err := kafkaClient(t, p.node).ProduceSync(t.Context(), extra).FirstErr(); err != nil {
		t.Fatal(err)
	}
	b.follow("Verify revenue_out")
	b.follow("Verify")
	b.shows("Differences were found")
	p.check(b)

	b.open("/streams?q=mirrored")
	b.shows("markers that end transactions")
	p.node.SQL("DROP SINK revenue_out; DROP STREAM mirrored")
}

func (p *pagesTest) receivers(t *testing.T, b *tab) {
	received := make(chan string, 10)
	slack := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		if strings.HasPrefix(r.URL.Path, "/gone") {
			http.Error(w, "<b>no such channel", http.StatusNotFound)
		} else if strings.Contains(string(body), "test notification") {
			received <- string(body)
		}
	}))
	defer slack.Close()
	p.node.SQL(`CREATE RECEIVER "On call" WITH (type = 'slack', url = '%s/hook/T0KEN'); CREATE RECEIVER gone WITH (type = 'slack', url = '%[1]s/gone/T0KEN')`, slack.URL)
	defer p.node.SQL(`DROP RECEIVER "On call", gone`)
	b.open("/alerts")
	b.follow("Receivers")
	b.lacks("T0KEN")
	p.check(b)
	b.follow("Send test to On call")
	if len(received) != 0 {
		t.Error("opening the form sent a message")
	}
	b.follow("Send test message")
	if b.ran(`TEST RECEIVER "On call"`); len(received) != 1 {
		t.Errorf("%d messages arrived", len(received))
	}
	b.follow("Send test to gone")
	b.follow("Send test message")
	b.shows("<b>no such channel")
	b.lacks("T0KEN")
	b.expected("400")
}

func (p *pagesTest) statements(t *testing.T, b *tab) {
	b.open("/statements")
	b.shows("No statements are running")
	const slow = "SELECT pg_sleep(100), '<b>'"
	ended := make(chan error, 1)
	go func() { _, err := p.node.Try(slow); ended <- err }()
	b.awaitRow(slow, "*", "admin")
	p.check(b)
	b.follow("Cancel")
	b.shows(slow)
	p.check(b)
	b.follow("Cancel statement")
	b.shows("The statement was canceled")
	if err := <-ended; !strings.Contains(fmt.Sprint(err), "57014") {
		t.Errorf("the statement ended with %v", err)
	}
}

func (p *pagesTest) backups(t *testing.T, b *tab) {
	b.open("/backups")
	b.shows("No backup has been recorded")
	archive := filepath.Join(t.TempDir(), "archive")
	process.Output(t, p.node.Program, "backup", archive, "--addr", p.node.GRPC)
	b.awaitRow("*", "complete")
	b.shows(archive)
	p.check(b)
}

// guards checks that neither another site nor a missing or outdated confirmation runs a destructive statement.
func (p *pagesTest) guards(t *testing.T, b *tab) {
	p.node.SQL("CREATE ROLE kept")
	for _, c := range []struct {
		site, confirmed string
		status          int
	}{
		{"cross-site", "DROP ROLE kept", http.StatusForbidden}, {"same-origin", "", http.StatusOK}, {"same-origin", "DROP ROLE other", http.StatusOK},
	} {
		form := url.Values{"confirmed": {url.QueryEscape(c.confirmed)}}
		req, err := http.NewRequest(http.MethodPost, b.site.url+"/do/drop-role?name=kept", strings.NewReader(form.Encode()))
		if err != nil {
			t.Fatal(err)
		}
		req.Header = http.Header{"Content-Type": {"application/x-www-form-urlencoded"}, "Sec-Fetch-Site": {c.site}}
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		if resp.Body.Close(); resp.StatusCode != c.status {
			t.Errorf("%v: status %d", c, resp.StatusCode)
		}
	}
	b.open("/do/drop-role?name=kept&confirmed=DROP%2BROLE%2Bkept")
	wantSQL(t, p.node.URL(), "SELECT count(*) FROM pg_roles WHERE rolname = 'kept'", "1")
	b.follow("Drop role")
	b.ran("DROP ROLE kept")
	b.shows("Authentication is off")
	wantSQL(t, p.node.URL(), "SELECT count(*) FROM pg_roles WHERE rolname = 'kept'", "0")
}
