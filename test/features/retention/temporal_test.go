package retention

import (
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

// Old versions of a table's rows are not retained, so a view that is created later cannot join by arrival time as an older one did.
func TestTemporalBackfillWarns(t *testing.T) {
	t.Parallel()
	n := process.Start(t)
	n.SQL("CREATE STREAM orders (item INT); CREATE TABLE prices (item INT PRIMARY KEY, price INT); INSERT INTO prices VALUES (1, 5)")
	warns := func(head string) bool {
		got := notices(t, n, head+" AS SELECT price FROM orders o JOIN prices FOR SYSTEM_TIME AS OF o._time AS p ON p.item = o.item")
		return slices.ContainsFunc(got, func(text string) bool { return strings.Contains(text, `existing rows of "orders"`) })
	}
	if warns("CREATE MATERIALIZED VIEW priced") {
		t.Error("a warning for an empty stream")
	}
	n.SQL("INSERT INTO orders VALUES (1)")
	if !warns("CREATE OR REPLACE MATERIALIZED VIEW priced WITH (partitions = 1, allow_data_loss = true)") || !warns("CREATE MATERIALIZED VIEW later") {
		t.Error("no warning for a stream with records")
	}
	if warns("CREATE MATERIALIZED VIEW fresh WITH (start = 'now')") {
		t.Error("a warning for a view that skips the existing records")
	}
}
