package topics

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/test/kit/process"
)

// Schemas are registered through one node and read by all. TRUNCATE reaches every replica, and waits for the view's state on all of them.
func TestAvroAndTruncateOnThreeNodes(t *testing.T) {
	first := start(t)
	second := attach(t, process.Start(t, "--name", "n2", "--join", first.Gossip))
	third := attach(t, process.Start(t, "--name", "n3", "--join", first.Gossip))
	first.AwaitInSync(3)
	first.topic("orders", 11, nil)
	second.SQL("CREATE STREAM o (id BIGINT) WITH (topic = 'orders', format = 'avro')")
	second.SQL("CREATE MATERIALIZED VIEW total AS SELECT count(*) AS n, sum(id) AS sum FROM o")
	send := func(from, to int) {
		schema := order(fmt.Sprintf(`,{"name":"f%d","type":"int","default":0}`, from))
		id := third.register("orders-value", object{"schema": schema})
		var records []*kgo.Record
		for i := from; i <= to; i++ {
			records = append(records, &kgo.Record{Topic: "orders", Key: fmt.Append(nil, i), Value: third.serialize(id, schema, object{"id": i})})
		}
		records = append(records, &kgo.Record{Topic: "orders", Value: framed(id+100, []byte{2})})
		third.must(third.kafka.ProduceSync(t.Context(), records...).FirstErr())
	}
	send(1, 50)
	send(51, 100)
	first.expect("SELECT count(*), sum(id) FROM o", "[[100 5050]]")
	third.SQL("TRUNCATE orders")
	first.Kill()
	second.expect("SELECT count(*) FROM orders", "[[0]]")
	send(101, 102)
	second.expect("SELECT * FROM total", "[[102 5253]]")
	second.expect("SELECT count(*) FROM dead_letters('o')", "[[1]]")
}
