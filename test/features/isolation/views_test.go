package isolation

import (
	"bufio"
	"encoding/json"
	"fmt"
	"iter"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/test/kit/process"
)

func one(values ...string) []string { return values }

func TestPauseKeepsStateAndInput(t *testing.T) {
	t.Parallel()
	n := process.StartWithShortIntervals(t)
	url := n.URL()
	n.SQL(`CREATE STREAM s (k BIGINT) WITH (retention = '1 second'); CREATE TABLE names (k BIGINT PRIMARY KEY, name TEXT); INSERT INTO names VALUES (1, 'a');
		CREATE MATERIALIZED VIEW v AS SELECT k, count(*) AS n FROM s GROUP BY k;
		CREATE MATERIALIZED VIEW named AS SELECT name, n FROM v JOIN names USING (k); INSERT INTO s VALUES (1), (1)`)
	process.At(t, url).AwaitRows("SELECT count(*) FROM s", one("0")) // only the state remembers these records now
	n.SQL("ALTER MATERIALIZED VIEW v PAUSE; ALTER MATERIALIZED VIEW v PAUSE; INSERT INTO s VALUES (1); UPDATE names SET name = 'b'")

	fails(t, url, "SELECT * FROM v", "55000", `view "v" is paused.*RESUME`)
	fails(t, url, "SELECT * FROM named", "55000", `it reads view "v", which is paused`)
	fails(t, url, "TRUNCATE s", "55006", `stream "s", because view "v" is paused`)
	awaitRow(t, url, "SHOW VIEWS", `^named\|paused\|`)
	awaitRow(t, url, "SHOW PROBLEMS", `^view_paused\|v\|warning\|.*paused too \(named\)`)
	awaitRow(t, url, "SHOW PROBLEMS", `^retention_held\|s\|.*view v`)
	n.Restart()
	advice := awaitRow(t, url, "SHOW PROBLEMS", `^view_paused\|v\|`)[4]
	n.SQL("%s", strings.TrimPrefix(advice, "run "))
	process.At(t, url).AwaitRows("SELECT * FROM named", one("b", "3"))
	process.At(t, url).AwaitRows("SELECT count(*) FROM s", one("0"))
	process.At(t, url).AwaitRows("SHOW PROBLEMS")
}

func TestPausedAlertFiresWhenItResumes(t *testing.T) {
	t.Parallel()
	n := process.Start(t)
	n.SQL(`CREATE STREAM s (level INT); CREATE MATERIALIZED VIEW v AS SELECT max(level) AS level FROM s;
		CREATE ALERT high AS SELECT max(level) AS level FROM v HAVING max(level) > 5;
		ALTER ALERT high PAUSE; INSERT INTO s VALUES (9)`)
	awaitRow(t, n.URL(), "SHOW ALERTS", `^high\|paused\|`)
	n.SQL("ALTER MATERIALIZED VIEW v PAUSE; ALTER ALERT high RESUME")
	awaitRow(t, n.URL(), "SHOW ALERTS", `^high\|failed\|.*view "v", which is paused`)
	n.SQL("ALTER MATERIALIZED VIEW v RESUME")
	awaitRow(t, n.URL(), "SHOW ALERTS", `^high\|firing\|`)
}

func TestPausedViewMovesWithItsPartitions(t *testing.T) {
	t.Parallel()
	first := process.StartWithShortIntervals(t, "--replicas", "1")
	first.SQL(`CREATE STREAM s (k BIGINT) WITH (retention = '1 second'); CREATE MATERIALIZED VIEW v AS SELECT k, count(*) AS n FROM s GROUP BY k;
		INSERT INTO s SELECT g % 100 FROM generate_series(1, 1000) g`)
	first.AwaitRows("SELECT count(*) FROM s", one("0"))
	first.SQL("ALTER MATERIALIZED VIEW v PAUSE; INSERT INTO s SELECT g FROM generate_series(0, 99) g")
	second := process.StartWithShortIntervals(t, "--name", "n2", "--join", first.Gossip)
	awaitRow(t, first.URL(), "SHOW PARTITIONS s", `\|n2\|`)
	first.AwaitInSync(1)
	second.SQL("ALTER MATERIALIZED VIEW v RESUME")
	second.AwaitRows("SELECT count(*), min(n), max(n) FROM v", one("100", "11", "11"))
}

func TestHoldIsBounded(t *testing.T) {
	t.Parallel()
	n := process.StartWithShortIntervals(t)
	url := n.URL()
	n.SQL(`CREATE STREAM logs (id BIGINT) WITH (retention = '1 second');
		CREATE FUNCTION loops(n BIGINT) RETURNS BIGINT LANGUAGE javascript AS $$ while (n == 7) {} return n $$;
		CREATE MATERIALIZED VIEW bad AS SELECT sum(loops(id)) FROM logs; INSERT INTO logs SELECT g FROM generate_series(1, 500) g`)
	awaitRow(t, url, "SHOW PROBLEMS", `^retention_held\|logs\|.*view bad.*by itself when the disk`) // the default hold spares a view that cannot be recomputed
	awaitRow(t, url, "SHOW PROBLEMS", `^view_failed\|bad\|critical\|view bad is paused: .*CPU time`)
	if rows := n.SQL("SELECT count(*) FROM logs WHERE id = 7"); rows[0][0] != "1" {
		t.Errorf("the record that the view needs has been removed")
	}
	n.SQL("ALTER RESOURCE GROUP default SET (hold = '1 second')")
	process.At(t, url).AwaitRows("SELECT count(*) FROM logs", one("0"))
	n.SQL("TRUNCATE logs; ALTER RESOURCE GROUP default RESET (hold); ALTER MATERIALIZED VIEW bad RESUME")
	awaitRow(t, url, "SHOW VIEWS", `^bad\|failed\|`) // and not a sum of what is left
	n.SQL("ALTER MATERIALIZED VIEW bad REBUILD; ALTER MATERIALIZED VIEW bad WAIT FOR REPLACEMENT; INSERT INTO logs VALUES (5)")
	process.At(t, url).AwaitRows("SELECT * FROM bad", one("5"))
}

func TestViewResumesWhenItsMemoryIsRaised(t *testing.T) {
	t.Parallel()
	n := process.Start(t, "--memory", "512MiB")
	url := n.URL()
	n.SQL(`CREATE RESOURCE GROUP small WITH (memory_share = '1%'); CREATE STREAM s (id BIGINT);
		CREATE MATERIALIZED VIEW v AS SELECT id, string_agg(md5(id::text), '') OVER (ORDER BY id) AS path FROM s;
		ALTER MATERIALIZED VIEW v SET (resource_group = 'small'); INSERT INTO s SELECT g FROM generate_series(1, 800) g`)
	awaitRow(t, url, "SHOW PROBLEMS", `^view_failed\|v\|.*resource group "small".*memory_share`)
	awaitRow(t, url, "SHOW VIEWS", `^v\|paused\|`)
	fails(t, url, "DROP RESOURCE GROUP small", "2BP01", `view "v"`)
	n.SQL("ALTER RESOURCE GROUP small SET (memory_share = 100)")
	process.At(t, url).AwaitRows("SELECT count(*), max(length(path)) FROM v", one("800", "25600"))
}

func TestPausedViewCanBeReplaced(t *testing.T) {
	t.Parallel()
	n := process.Start(t, "--memory", "256MiB")
	n.SQL("%s", `CREATE STREAM ev (id BIGINT, k BIGINT, pad TEXT);
		CREATE MATERIALIZED VIEW bad AS SELECT id, string_agg(pad, ',') OVER (PARTITION BY k ORDER BY id) AS path FROM ev`)
	watch := watchMemory(t, n, sampling)
	n.SQL("%s", "INSERT INTO ev SELECT g, g % 8, md5(g::text) || md5((g+1)::text) FROM generate_series(1, 30000) g")
	awaitRow(t, n.URL(), "SHOW PROBLEMS", `^view_failed\|bad\|.*is paused.*CREATE OR REPLACE`)
	watch.end(256<<20, "a running string_agg")
	n.SQL("CREATE OR REPLACE MATERIALIZED VIEW bad AS SELECT id, pad AS path FROM ev; ALTER MATERIALIZED VIEW bad WAIT FOR REPLACEMENT")
	n.AwaitRows("SELECT count(*) FROM bad", one("30000"))
}

func TestViewRecoversFromCycle(t *testing.T) {
	t.Parallel()
	n := process.Start(t)
	n.SQL(`CREATE TABLE emp (id INT PRIMARY KEY, boss INT); INSERT INTO emp VALUES (1, NULL), (2, 1), (3, 2);
		CREATE MATERIALIZED VIEW v AS WITH RECURSIVE up(id, boss) AS (SELECT id, boss FROM emp UNION ALL SELECT up.id, e.boss FROM up JOIN emp e ON e.id = up.boss)
		SELECT id, count(boss) AS bosses FROM up GROUP BY id; CREATE MATERIALIZED VIEW deepest AS SELECT max(bosses) FROM v;
		ALTER RESOURCE GROUP default SET (memory_share = 1)`) // it reaches this limit sooner than that of the iterations
	n.AwaitRows("SELECT * FROM deepest", one("2"))
	n.SQL("UPDATE emp SET boss = 3 WHERE id = 1")
	awaitRow(t, n.URL(), "SHOW VIEWS", `^v\|paused\|`)
	n.SQL("UPDATE emp SET boss = NULL WHERE id = 1; INSERT INTO emp VALUES (4, 3)")
	n.AwaitRows("SELECT * FROM deepest", one("3"))
}

func TestBusyKeyIsSetAside(t *testing.T) {
	t.Parallel()
	n := process.Start(t, "--partitions", "1")
	url := n.URL()
	insert := func(card string, amount, from, to int) {
		n.SQL("INSERT INTO p SELECT '%s', %d, TIMESTAMPTZ '2026-01-01' + g * INTERVAL '20 ms' FROM generate_series(%d, %d) g", card, amount, from, to)
	}
	n.SQL(`CREATE STREAM p (card TEXT, amount INT, at TIMESTAMPTZ, WATERMARK FOR at AS at - INTERVAL '5 seconds') WITH (key = 'card');
		CREATE MATERIALIZED VIEW v AS SELECT * FROM p MATCH_RECOGNIZE (PARTITION BY card ORDER BY at MEASURES big.at AS at
		PATTERN (small+ big) WITHIN INTERVAL '10' MINUTE DEFINE small AS amount < 3, big AS amount > 500);
		CREATE MATERIALIZED VIEW cards AS SELECT card, count(*) AS n FROM v GROUP BY card`)
	insert("busy", 1, 1, 10100)
	insert("busy", 900, 10101, 10101)
	insert("calm", 1, 10102, 10103)
	insert("calm", 900, 10104, 10104)
	insert("later", 5, 50000, 50000)
	process.At(t, url).AwaitRows("SELECT * FROM cards", one("calm", "1"))
	for _, sql := range []string{
		"SELECT * FROM cards WHERE card = 'calm'", "SELECT * FROM cards WHERE card = 'busy'", "SELECT sum(n) FROM cards",
		"BEGIN; DECLARE c CURSOR FOR SELECT * FROM cards; FETCH 1 FROM c", "BEGIN; DECLARE c CURSOR FOR SUBSCRIBE TO cards; FETCH 1 FROM c",
	} {
		c := connect(t, url)
		if c.run(t, sql); len(c.Notices) != 1 || !strings.Contains(c.Notices[0].Message, `incomplete, because view "v"`) {
			t.Errorf("%s: the reader was told %v", sql, c.Notices)
		}
	}
	for name, warning := range map[string]string{"gRPC": firstChange(t, n, "cards").Warning, "HTTP": firstEvent(t, n, "cards?card=calm")} {
		if !strings.Contains(warning, "incomplete, because view") {
			t.Errorf("a subscriber over %s was told %q", name, warning)
		}
	}
	awaitRow(t, url, "SHOW VIEWS", `^v\|incomplete\|.*\("busy"\) aside`)
	awaitRow(t, url, "SHOW PROBLEMS", `^view_incomplete\|v\|`)
}

func firstChange(t *testing.T, n *process.Node, view string) *client.Change {
	c, err := client.Dial(t.Context(), []string{n.GRPC})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	next, stop := iter.Pull2(c.Subscribe(t.Context(), view))
	defer stop()
	change, err, _ := next()
	if err != nil {
		t.Fatal(err)
	}
	return change
}

// firstEvent returns the warning of the first server-sent event.
func firstEvent(t *testing.T, n *process.Node, path string) string {
	resp, err := http.Get("http://" + n.HTTP + "/subscribe/" + path)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	var event struct{ Warning string }
	for lines := bufio.NewScanner(resp.Body); lines.Scan(); {
		if data, ok := strings.CutPrefix(lines.Text(), "data: "); ok {
			if err := json.Unmarshal([]byte(data), &event); err != nil {
				t.Fatal(err)
			}
			break
		}
	}
	return event.Warning
}

func TestPausedViewIsBackedUpAndWidened(t *testing.T) {
	t.Parallel()
	n := process.StartWithShortIntervals(t, "--partitions", "2")
	n.SQL(`CREATE STREAM s (k INT, x INT) WITH (retention = '1 second'); CREATE TABLE names (k INT PRIMARY KEY, x INT); INSERT INTO names VALUES (1, 10);
		CREATE MATERIALIZED VIEW v AS SELECT k, sum(x) AS n FROM s GROUP BY k; CREATE MATERIALIZED VIEW w AS SELECT k, x FROM names;
		CREATE MATERIALIZED VIEW top AS SELECT n, x FROM v JOIN w USING (k); INSERT INTO s VALUES (1, 1), (1, 2)`)
	n.AwaitRows("SELECT count(*) FROM s", one("0")) // only the state remembers these records now
	n.SQL("ALTER MATERIALIZED VIEW v PAUSE; ALTER MATERIALIZED VIEW w PAUSE; INSERT INTO s VALUES (1, 100); UPDATE names SET x = 11")

	archive, restored := t.TempDir(), process.New(t)
	for _, args := range [][]string{{"backup", archive, "--addr", n.GRPC}, {"restore", archive, "--data", restored.Dir}} {
		process.Output(t, n.Program, args...)
	}
	restored.Restart()
	fails(t, restored.URL(), "SELECT * FROM top", "55000", "paused")
	for _, n := range []*process.Node{n, restored} {
		n.SQL("ALTER STREAM s ALTER x TYPE BIGINT")
		n.SQL("INSERT INTO s VALUES (1, 5000000000); ALTER MATERIALIZED VIEW v RESUME; ALTER MATERIALIZED VIEW w RESUME")
		process.At(t, n.URL()).AwaitRows("SELECT * FROM top", one("5000000103", "11"))
	}
}

// growingView stores about 150 kB for each record of ev.
const growingView = `CREATE STREAM ev (id BIGINT); CREATE MATERIALIZED VIEW bad AS
	SELECT id, g, md5((id*g)::text) || md5((id+g)::text || id) || md5(g::text || id) || md5(id::text || 'x' || g) AS pad FROM ev, generate_series(1, 1000) g`

// feedUntilPaused appends to ev until the view bad is paused, and returns the number of records. No append may fail.
func feedUntilPaused(t *testing.T, n *process.Node, step int) (records int) {
	process.Eventually(t, func() error {
		for range 5 {
			n.SQL("INSERT INTO ev SELECT g FROM generate_series(%d, %d) g", records+1, records+step)
			records += step
			if _, err := n.Try("SELECT id FROM bad LIMIT 1"); err != nil {
				checkError(t, err, "53100", `view "bad" is paused`)
				return nil
			}
		}
		return fmt.Errorf("the view is still running after %d records", records)
	})
	return records
}

func TestDiskQuota(t *testing.T) {
	t.Parallel()
	n := process.Start(t)
	n.SQL("%s", growingView+`; CREATE MATERIALIZED VIEW good AS SELECT count(*) FROM ev;
		CREATE RESOURCE GROUP small WITH (disk_quota = '1MB'); ALTER MATERIALIZED VIEW bad SET (resource_group = small)`)
	records := feedUntilPaused(t, n, 1)
	awaitRow(t, n.URL(), "SHOW PROBLEMS", `^view_failed\|bad\|.*disk_quota of 1 MiB.*ALTER RESOURCE GROUP small SET`)
	awaitRow(t, n.URL(), "SHOW USAGE", `^view\|bad\|<NULL>\|small\|([^|]*\|){4}\d{7}`)
	n.AwaitRows("SELECT * FROM good", one(fmt.Sprint(records)))
	n.SQL("ALTER RESOURCE GROUP small SET (disk_quota = '1GB')")
	n.AwaitRows("SELECT count(*) FROM bad", one(fmt.Sprint(1000*records)))
}

func TestViewIsPausedBeforeTheDiskFills(t *testing.T) {
	t.Parallel()
	n := process.New(t, "--memory", "512MiB")
	disk := filepath.Join(t.TempDir(), "disk")
	if err := os.Mkdir(disk, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Mount("tmpfs", disk, "tmpfs", 0, "size=300m"); err != nil {
		t.Skipf("a file system of its own cannot be mounted here: %v", err)
	}
	t.Cleanup(func() { syscall.Unmount(disk, syscall.MNT_DETACH) })
	n.Dir = filepath.Join(disk, "data")
	n.Restart()
	n.SQL("%s", growingView+"; CREATE TABLE other (id INT PRIMARY KEY)")
	feedUntilPaused(t, n, 100)
	n.SQL("INSERT INTO other VALUES (1)")
	awaitRow(t, n.URL(), "SHOW PROBLEMS", `^view_failed\|bad\|.*the disk of node n1 was about to fill up`)
}

// TestViewThatCrashedTheNodeStaysPaused kills the node, as the kernel would, while the view holds much memory.
func TestViewThatCrashedTheNodeStaysPaused(t *testing.T) {
	t.Parallel()
	n := process.Start(t, "--memory", "512MiB")
	n.SQL(`CREATE STREAM s (id BIGINT); CREATE MATERIALIZED VIEW good AS SELECT count(*) FROM s;
		CREATE FUNCTION slow(s TEXT) RETURNS TEXT LANGUAGE javascript AS $$ for (let i = 0; i < 3000; i++) {} return s $$;
		CREATE MATERIALIZED VIEW bad AS SELECT repeat(slow(md5(g::text)), 1000) AS pad FROM s, generate_series(1, 10000) g; INSERT INTO s VALUES (1)`)
	process.Eventually(t, func() error {
		if marks, _ := filepath.Glob(filepath.Join(n.Dir, "crashes", "view-*")); len(marks) == 0 {
			return fmt.Errorf("the view does not hold much memory yet")
		}
		return nil
	})
	for range 2 {
		n.Restart()
		awaitRow(t, n.URL(), "SHOW PROBLEMS", `^view_failed\|bad\|.*is paused: it may have crashed a node.*RESUME`)
	}
	n.AwaitRows("SELECT * FROM good", one("1"))
	n.SQL("ALTER MATERIALIZED VIEW bad RESUME")
	awaitRow(t, n.URL(), "SHOW VIEWS", `^bad\|(live|backfilling)\||^bad\|paused\|.*too many rows in one tick`)
}
