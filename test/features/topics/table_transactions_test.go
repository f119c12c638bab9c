package topics

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/test/kit/process"
)

// A transaction's records take effect at its commit marker. They replace a row that was appended after them but before the marker,
// however the log's ticks are grouped when the table's rows are computed again. Compaction does not append such a row.
func TestTransactionOverridesInterleavedRow(t *testing.T) {
	t.Parallel()
	n := attach(t, process.Start(t, "--partitions", "1", "--compact", "4KiB"))
	n.SQL("CREATE TABLE t (k TEXT PRIMARY KEY, v TEXT)")
	n.SQL("INSERT INTO t VALUES ('cold', 'old'), ('changed', 'old'), ('written', 'old'), ('deleted', 'old')")
	put := func(c *kgo.Client, k, v string) {
		r := &kgo.Record{Topic: "t", Key: []byte(k)}
		if v != "" {
			r.Value = fmt.Appendf(nil, `{"k":%q,"v":%q}`, k, v)
		}
		n.must(c.ProduceSync(t.Context(), r).FirstErr())
	}
	producer := n.client(kgo.TransactionalID("writer"), kgo.TransactionTimeout(10*time.Minute))
	n.must(producer.BeginTransaction())
	put(producer, "changed", "first")
	put(producer, "changed", "new")
	put(producer, "written", "new")
	put(producer, "deleted", "")
	put(n.kafka, "written", "between")
	process.Eventually(t, func() error {
		put(n.kafka, "hot", strings.Repeat("x", 500))
		if n.Metric("millrace_compaction_copied_records_total") == 0 {
			return errors.New("compaction has not copied a row")
		}
		return nil
	})
	n.must(producer.EndTransaction(t.Context(), kgo.TryCommit))

	const query, want = "SELECT k, v FROM t WHERE k <> 'hot' ORDER BY k", "[[changed new] [cold old] [written new]]"
	n.expect(query, want)
	n.SQL("ALTER TABLE t ADD COLUMN w INT DEFAULT 1") // computes the rows from the log again
	n.must(n.compare(query, want))
}
