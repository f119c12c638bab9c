package pruning

import (
	"fmt"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/test/kit/process"
)

// After half a minute without a change of the partitions, the background work visits only the logs and views that are known to have work.
func TestIdleObjectsResume(t *testing.T) {
	testsize.Slow(t)
	t.Parallel()
	flags := []string{"--partitions", "1", "--pprof"}
	first := process.StartWithShortIntervals(t, flags...)
	second := process.StartWithShortIntervals(t, append(flags, "--name", "n2", "--join", first.Gossip)...)
	first.AwaitInSync(2)
	first.SQL("CREATE STREAM s (n BIGINT, pad TEXT); CREATE STREAM broken (n BIGINT); CREATE MATERIALIZED VIEW total AS SELECT sum(n) FROM s")
	appendPadded(first, "s", 20)
	first.SQL("SELECT pg_sleep(18)") // twice, because a statement may take 30 s
	first.SQL("SELECT pg_sleep(18)")

	producer, err := kgo.NewClient(kgo.SeedBrokers(first.Kafka))
	if err != nil {
		t.Fatal(err)
	}
	defer producer.Close()
	if err := producer.ProduceSync(t.Context(), &kgo.Record{Topic: "broken", Value: []byte("not JSON")}).FirstErr(); err != nil {
		t.Fatal(err)
	}
	process.Eventually(t, func() error { // unlike a scrape of the metrics, this does not start a count
		problems := first.Show("SHOW PROBLEMS")
		if !slices.ContainsFunc(problems, func(p map[string]string) bool { return p["problem"] == "records_dead" && p["object"] == "broken" }) {
			return fmt.Errorf("the problems are %v", problems)
		}
		return nil
	})

	appendPadded(first, "s", 5)
	sameRows(t, first, "SELECT sum(n) FROM s", "SELECT * FROM total")
	awaitUnsealed(t, first, "s", 0)
	awaitUnsealed(t, second, "s", 0)
}
