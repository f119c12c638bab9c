package zones_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/ring"
	"github.com/millrace/millrace/test/kit/process"
)

func TestSkew(t *testing.T) {
	t.Parallel()
	n := process.Start(t, "--partitions", "8")
	for _, stream := range []string{"hot", "even", "few", "small"} {
		n.SQL("CREATE STREAM %s (k TEXT, other TEXT) WITH (key = 'k')", stream)
	}
	n.SQL(`CREATE STREAM keyless (k TEXT); CREATE STREAM produced (k TEXT); CREATE TABLE counters (k TEXT PRIMARY KEY); CREATE TABLE names (other TEXT PRIMARY KEY);
		CREATE MATERIALIZED VIEW joined AS SELECT k FROM even JOIN names USING (other);
		CREATE MATERIALIZED VIEW total AS SELECT count(*) FROM even;
		CREATE MATERIALIZED VIEW absorbed AS SELECT other, count(*) FROM even GROUP BY other`)
	const skewed = "CASE WHEN g % 5 > 0 THEN 'celebrity' ELSE 'k' || g % 500 END"
	for _, insert := range []string{
		"hot SELECT " + skewed + ", '' FROM generate_series(1, 20000) g",
		"even SELECT g::text, " + skewed + " FROM generate_series(1, 20000) g",
		"few SELECT (g % 10 = 0)::text, '' FROM generate_series(1, 20000) g",
		"small SELECT " + skewed + ", '' FROM generate_series(1, 2000) g",
		"keyless SELECT " + skewed + " FROM generate_series(1, 20000) g",
	} {
		n.SQL("INSERT INTO " + insert)
	}
	long := "line\n" + strings.Repeat("x", 100)
	var records []*kgo.Record
	for i := range 20000 {
		key, row := long, "popular"
		if i%5 == 0 {
			key, row = fmt.Sprint(i), fmt.Sprint(i)
		}
		records = append(records, &kgo.Record{Topic: "produced", Key: []byte(key), Value: []byte("{}")},
			&kgo.Record{Topic: "counters", Key: []byte(row), Value: fmt.Appendf(nil, `{"k":%q}`, row)})
	}
	check(t, cluster{n}.kafka(t).ProduceSync(t.Context(), records...).FirstErr())

	want := map[string][]string{
		"hot":      {fmt.Sprintf("partition %d of stream hot receives about 80 %%", ring.Partition([]byte("celebrity"), 8)), `the hot key is "celebrity"`},
		"produced": {`the hot key is "line\n` + strings.Repeat("x", 59) + `"...`},
		"counters": {"of table counters", `the hot key is "popular"`},
		"joined":   {"of view joined", "exchanged by (other)", `the hot key is "celebrity"`},
	}
	last := ""
	process.Eventually(t, func() error {
		got := skews(t, n, "")
		if text := fmt.Sprintf("%q", got); text != last { // the problems clear before the wait ends
			last = text
			t.Log(text)
		}
		if !slices.Equal(slices.Sorted(maps.Keys(got)), slices.Sorted(maps.Keys(want))) {
			return fmt.Errorf("the problems are %q", got)
		}
		for object, parts := range want {
			if slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(got[object], part) }) {
				return fmt.Errorf("%q lacks one of %q", got[object], parts)
			}
		}
		return nil
	})

	n.SQL("CREATE ROLE watcher; GRANT pg_monitor TO watcher; GRANT SELECT ON counters, joined TO watcher")
	for object, text := range skews(t, n, "SET ROLE watcher; ") {
		if strings.Contains(text, `"`) != (object == "counters") { // the view's key comes from inputs that the role may not read
			t.Errorf("a role with few privileges sees: %s", text)
		}
	}
	process.Eventually(t, func() error {
		rows, err := n.Try("SELECT text, advice FROM _problems WHERE problem = 'skew'")
		if err == nil && len(rows) == 0 {
			return fmt.Errorf("no problem is stored")
		}
		if stored := fmt.Sprint(rows) + metrics(t, n); strings.Contains(stored, "celebrity") || strings.Contains(stored, "popular") {
			t.Errorf("a key is in the metrics or in %v", rows)
		}
		return err
	})
}

// skews returns the texts of the problems by their objects.
func skews(t *testing.T, n *process.Node, before string) map[string]string {
	t.Helper()
	out := map[string]string{}
	for _, p := range n.Show(before + "SHOW PROBLEMS") {
		if p["problem"] == "skew" {
			out[p["object"]] = p["text"]
		}
	}
	return out
}
