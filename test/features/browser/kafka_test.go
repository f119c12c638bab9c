package browser

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/test/kit/process"
)

func kafkaClient(t *testing.T, n *process.Node, options ...kgo.Opt) *kgo.Client {
	t.Helper()
	return process.Kafka(t, append(options, kgo.SeedBrokers(n.Kafka), kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
}

// produceOrders appends count orders to a partition of the topic orders. Their IDs start at first.
func produceOrders(t *testing.T, n *process.Node, partition int32, first, count int) {
	t.Helper()
	var records []*kgo.Record
	for id := first; id < first+count; id++ {
		records = append(records, &kgo.Record{Topic: "orders", Partition: partition, Value: fmt.Appendf(nil, `{"id":%d,"item":"item %d","price":%d.5}`, id, id%7, id%40)})
	}
	if err := kafkaClient(t, n).ProduceSync(t.Context(), records...).FirstErr(); err != nil {
		t.Fatal(err)
	}
}

// joinGroup consumes and commits count orders as a member of a group. It returns the member and its first record.
func joinGroup(t *testing.T, n *process.Node, group string, count int) (*kgo.Client, *kgo.Record) {
	t.Helper()
	c := kafkaClient(t, n, kgo.ConsumerGroup(group), kgo.ConsumeTopics("orders"), kgo.ClientID("invoicer"), kgo.DisableAutoCommit(), kgo.FetchMaxWait(100*time.Millisecond))
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	var records []*kgo.Record
	for len(records) < count {
		fetches := c.PollRecords(ctx, count-len(records))
		if err := fetches.Err(); err != nil {
			t.Fatal(err)
		}
		records = append(records, fetches.Records()...)
	}
	if err := c.CommitRecords(ctx, records...); err != nil {
		t.Fatal(err)
	}
	return c, records[0]
}

func (p *pagesTest) groups(t *testing.T, b *tab) {
	b.open("/groups")
	b.shows("no consumer groups yet")
	member, _ := joinGroup(t, p.node, "billing", 100)
	b.awaitRow("billing", "Stable", "20", "1") // without a reload
	p.check(b)
	b.open("/find?q=billing")
	b.awaitRow("orders", "0", "20", "100", "120", "invoicer 127.0.0.1")
	p.check(b)

	b.follow("Reset offsets")
	b.fill("topic", "orders", "partition", "0", "to", "offset", "offset", "42")
	p.check(b)
	b.follow("Review")
	const statement = "ALTER CONSUMER GROUP 'billing' RESET OFFSETS FOR TOPIC 'orders' PARTITION 0 TO OFFSET 42"
	b.shows(statement)
	b.follow("Reset offsets")
	b.shows("has active members")
	b.expected("400")
	member.Close()
	b.follow("Review")
	p.check(b)
	b.follow("Reset offsets")
	b.ran(statement)
	b.awaitRow("orders", "0", "78", "42", "120", "none")
	p.check(b)
	member, first := joinGroup(t, p.node, "billing", 1)
	if member.Close(); first.Offset != 42 {
		t.Errorf("the group resumed at offset %d", first.Offset)
	}
}

// manyGroups checks paging, sorting and filtering, and a name that needs quoting everywhere.
func (p *pagesTest) manyGroups(t *testing.T, b *tab) {
	const odd = `<b>o'dd/"; DROP STREAM orders; --`
	admin := kadm.NewClient(kafkaClient(t, p.node))
	for i := range 120 {
		name, offsets := fmt.Sprintf("group-%03d", i), kadm.Offsets{}
		if i == 0 {
			name = odd
		}
		offsets.AddOffset("orders", 0, int64(120-i), -1)
		if err := admin.CommitAllOffsets(t.Context(), name, offsets); err != nil {
			t.Fatal(err)
		}
	}
	b.open("/groups")
	b.shows("121 rows, page 1 of 2")
	b.follow("Next")
	b.awaitRow("group-119")
	b.follow("Lag")
	if names := b.texts("main td.name"); len(names) != 100 || names[0] != "group-119" {
		t.Errorf("sorted by lag, the groups are %q", names)
	}
	b.open("/groups?q=o%27dd")
	b.follow(odd)
	b.follow("Reset offsets")
	b.fill("to", "time", "time", "2020-01-01T00:00")
	b.follow("Review")
	b.follow("Reset offsets")
	b.awaitRow("orders", "0", "120", "0")
	b.lacks("<b>o")
}

func (p *pagesTest) schemas(t *testing.T, b *tab) {
	for _, fields := range []string{"", `,{"name":"note","type":"string","default":"<i>none"}`} {
		schema := `{"type":"record","name":"Payment","fields":[{"name":"id","type":"long"}` + fields + `]}`
		resp, err := http.Post(b.site.url+"/subjects/payments-value/versions", "application/json", strings.NewReader(fmt.Sprintf(`{"schema":%q}`, schema)))
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
	}
	b.open("/registry")
	b.awaitRow("payments-value", "AVRO", "2", "2", "2", "BACKWARD")
	p.check(b)
	b.open("/find?q=payments")
	b.shows(`"default": "<i>none"`)
	p.check(b)
	b.follow("Version 1")
	b.shows(`"name": "Payment"`)
	b.lacks("&lt;i&gt;none")
}
