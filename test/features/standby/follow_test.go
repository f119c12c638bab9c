package standby_test

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/storage"
	"github.com/millrace/millrace/test/kit/fakes3"
	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/systems"
)

// dump returns the partitions and the views' state in a data directory, without the replicas' own state, which names the node.
func dump(t *testing.T, dir string) (pairs []string) {
	t.Helper()
	options := storage.DefaultOptions()
	options.Logger = slog.New(slog.DiscardHandler)
	read := func(s *storage.Store, err error, lo, hi []byte) {
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		it, err := s.Iter(lo, hi)
		if err != nil {
			t.Fatal(err)
		}
		defer it.Close()
		for ok := it.First(); ok; ok = it.Next() {
			if _, name, _ := storage.ParseReplicaKey(it.Key()); !bytes.Equal(name, []byte("state")) {
				pairs = append(pairs, fmt.Sprintf("%x=%x", it.Key(), it.Value()))
			}
		}
	}
	lo, hi := storage.ReplicasRange()
	log, err := storage.OpenLog(filepath.Join(dir, "log"), options)
	read(log, err, lo, hi)
	lo, _ = storage.StateViewRange(0)
	_, hi = storage.StateViewRange(1<<64 - 1)
	state, err := storage.OpenState(filepath.Join(dir, "state"), options)
	read(state, err, lo, hi)
	return pairs
}

// equalsFreshRestore compares a finished standby with a restore of the same backup into an empty directory.
func equalsFreshRestore(t *testing.T, archive, id, dir string) {
	t.Helper()
	fresh := t.TempDir()
	run(t, 0, "restore", archive, "--data", fresh, "--backup", id, "--live")
	got, want := dump(t, dir), dump(t, fresh)
	for i := range min(len(got), len(want)) {
		if got[i] != want[i] {
			t.Fatalf("pair %d of the standby is %.200s, but a fresh restore has %.200s", i, got[i], want[i])
		}
	}
	if len(got) != len(want) || len(got) == 0 {
		t.Fatalf("the standby has %d pairs, and a fresh restore %d", len(got), len(want))
	}
}

// endedTransactions returns the facts about ended transactions in a single backup, which reads them all at once.
func endedTransactions(t *testing.T, n *process.Node) []string {
	t.Helper()
	archive, dir := t.TempDir(), t.TempDir()
	run(t, 0, "backup", archive, "--addr", n.GRPC)
	run(t, 0, "restore", archive, "--data", dir)
	return slices.DeleteFunc(dump(t, dir), func(pair string) bool {
		key, _ := hex.DecodeString(pair[:strings.Index(pair, "=")])
		_, name, _ := storage.ParseReplicaKey(key)
		return !bytes.HasPrefix(name, []byte("x"))
	})
}

// produce appends a record to the stream orders in a Kafka transaction.
func produce(t *testing.T, kafka *kgo.Client, step int, end kgo.TransactionEndTry) {
	t.Helper()
	record := &kgo.Record{Topic: "orders", Key: []byte("k"), Value: fmt.Appendf(nil, `{"step": %d, "committed": %v}`, step, end)}
	if err := errors.Join(kafka.BeginTransaction(), kafka.ProduceSync(t.Context(), record).FirstErr(), kafka.EndTransaction(t.Context(), end)); err != nil {
		t.Fatal(err)
	}
}

// TestFollowerUnderChanges kills the follower and the failover at random moments, while the source removes records and changes its catalog.
func TestFollowerUnderChanges(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(systems.Seed(t), 0))
	archive, source, standby := t.TempDir(), newRegion(t, 1, "--partitions", "2", "--compact", "4KiB"), newRegion(t, 1)
	source.create(t)
	n := source[0]
	for _, sql := range []string{
		"CREATE STREAM clicks (k BIGINT, v BIGINT) WITH (key = 'k')",
		"CREATE STREAM brief (k BIGINT) WITH (key = 'k', retention = '1 second')",
		"CREATE STREAM unread (k BIGINT) WITH (retention = '3 seconds')",
		"INSERT INTO unread SELECT generate_series(1, 100)",
		"CREATE STREAM orders (step BIGINT, committed BOOLEAN) WITH (format = 'json')",
		"CREATE TABLE stock (k BIGINT PRIMARY KEY, v BIGINT)",
		"CREATE MATERIALIZED VIEW per_key AS SELECT k, count(*) AS n, sum(v) AS v FROM clicks GROUP BY k",
		"CREATE MATERIALIZED VIEW busiest AS SELECT max(n) AS n, sum(v) AS v FROM per_key",
		"CREATE MATERIALIZED VIEW seen AS SELECT count(*) AS n FROM brief",
		"CREATE MATERIALIZED VIEW worth AS SELECT sum(v) AS v FROM stock",
	} {
		n.SQL("%s", sql)
	}
	kafka := process.Kafka(t, kgo.SeedBrokers(n.Kafka), kgo.TransactionalID("orders"))
	backups, follower := source.backUp(t, archive), standby.restore(t, archive, "--follow")[0]
	follower.awaitBackup(time.Time{})
	changes := []func(step int){
		func(int) { query(t, n, "TRUNCATE clicks") }, // it times out if the views flush slowly
		func(step int) {
			n.SQL("DROP TABLE IF EXISTS scratch CASCADE")
			n.SQL("CREATE TABLE scratch (k BIGINT PRIMARY KEY)")
			n.SQL("INSERT INTO scratch SELECT generate_series(0, %d)", step)
		},
		func(int) {
			n.SQL("DROP MATERIALIZED VIEW IF EXISTS recent")
			n.SQL("CREATE MATERIALIZED VIEW recent AS SELECT count(*) AS n FROM clicks")
		},
		func(step int) { n.SQL("ALTER TABLE stock ADD COLUMN c%d BIGINT", step) },
		func(int) {},
	}
	for step := range systems.Steps(t, len(changes)) {
		if step%len(changes) == 0 {
			random.Shuffle(len(changes), func(i, j int) { changes[i], changes[j] = changes[j], changes[i] })
		}
		changes[step%len(changes)](step)
		n.SQL(`BEGIN; INSERT INTO clicks SELECT g %% 7, g FROM generate_series(1, %d) AS g; INSERT INTO brief SELECT generate_series(1, 10);
			INSERT INTO stock (k, v) SELECT g, %d FROM generate_series(1, 200) AS g ON CONFLICT (k) DO UPDATE SET v = excluded.v; COMMIT`, 1+random.IntN(100), step)
		produce(t, kafka, step, kgo.TryAbort)
		produce(t, kafka, step, kgo.TryCommit)
		changed := now(n)
		if backups.awaitBackup(changed); random.IntN(2) == 0 {
			follower.awaitBackup(changed)
			continue
		}
		follower.Stop(syscall.SIGKILL)
		follower = standby.restore(t, archive, "--follow")[0]
		time.Sleep(time.Duration(random.IntN(150)) * time.Millisecond) // chooses the moment of the kill
		follower.Stop(syscall.SIGKILL)
		follower = standby.restore(t, archive, "--follow")[0]
	}
	process.Eventually(t, func() error {
		if count := n.SQL("SELECT count(*) FROM unread")[0][0]; count != "0" {
			return fmt.Errorf("retention has left %s records", count)
		}
		return nil
	})
	follower.awaitBackup(now(n))
	follower.Stop(syscall.SIGKILL)
	endedBefore := endedTransactions(t, n)
	// The last backup reuses the state, so the standby's views must replay the log.
	process.Eventually(t, func() error {
		n.SQL("INSERT INTO clicks VALUES (1, 1)")
		if r := backups.awaitBackup(now(n)); r.State != "none" {
			return fmt.Errorf("the backup has read the state of %s views", r.State)
		}
		return nil
	})
	backups.Stop(syscall.SIGKILL)
	if !slices.ContainsFunc(backups.reports(), func(r report) bool { return r.State == "some" }) {
		t.Errorf("no backup has refreshed the state of only some views:\n%s", &backups.Stdout)
	}
	list := run(t, 0, "backup", "list", archive, "--json").reports()
	last := list[len(list)-1]
	// Each attempt runs for longer, until one finds the directory finished.
	for limit := time.Duration(20+random.IntN(20)) * time.Millisecond; ; limit += limit / 4 {
		finish := standby.restore(t, archive, "--backup", last.Backup, "--live")[0]
		time.Sleep(limit)
		if status := finish.Stop(syscall.SIGKILL); status == 0 || strings.Contains(finish.Stderr.String(), "is not empty") {
			break
		} else if status > 0 {
			t.Fatalf("the failover has exit status %d", status)
		}
	}
	equalsFreshRestore(t, archive, last.Backup, standby[0].Dir)
	// The source may end and remove transactions at any time, so only those that it had both before and after the last backup are certain.
	pairs, endedAfter := dump(t, standby[0].Dir), endedTransactions(t, n)
	certain := slices.DeleteFunc(endedBefore, func(pair string) bool { return !slices.Contains(endedAfter, pair) })
	if missing := slices.DeleteFunc(slices.Clone(certain), func(pair string) bool { return slices.Contains(pairs, pair) }); len(missing) > 0 || len(certain) == 0 {
		t.Errorf("of %d ended transactions, the standby lacks %v", len(certain), missing)
	}
	standby.serve()
	for _, relation := range []string{"clicks", "orders", "unread", "stock", "scratch", "per_key", "busiest", "seen", "worth", "recent"} {
		sql := "SELECT * FROM " + relation
		got, want := query(t, standby[0], sql), n.SQL("%s", sql)
		slices.SortFunc(got, slices.Compare)
		if slices.SortFunc(want, slices.Compare); !slices.EqualFunc(got, want, slices.Equal) {
			t.Errorf("%s returns %v, want %v", sql, got, want)
		}
	}
}

// TestFailoverToEarlierBackup finishes a standby with a backup whose records it has already removed.
func TestFailoverToEarlierBackup(t *testing.T) {
	t.Parallel()
	archive, source, standby := t.TempDir(), newRegion(t, 1, "--partitions", "1"), newRegion(t, 1)
	source.create(t)
	source[0].SQL("CREATE STREAM s (n BIGINT)")
	source[0].SQL("INSERT INTO s VALUES (1), (2)")
	follower := standby.restore(t, archive, "--follow")[0]
	earlier := run(t, 0, "backup", archive, "--addr", source[0].GRPC, "--json").reports()[0]
	follower.awaitBackup(time.Time{})
	source[0].SQL("TRUNCATE s")
	source[0].SQL("INSERT INTO s VALUES (3)")
	run(t, 0, "backup", archive, "--addr", source[0].GRPC)
	follower.awaitBackup(earlier.At)
	if status := follower.Stop(syscall.SIGTERM); status != 0 {
		t.Errorf("the follower has exit status %d", status)
	}
	run(t, 0, "restore", archive, "--data", standby[0].Dir, "--backup", earlier.Backup, "--live")
	equalsFreshRestore(t, archive, earlier.Backup, standby[0].Dir)
}

func lastSuccess(t *testing.T, n *process.Node) (seconds float64) {
	t.Helper()
	resp, err := http.Get("http://" + n.HTTP + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	metrics, _ := io.ReadAll(resp.Body)
	if found := regexp.MustCompile(`(?m)^millrace_backup_last_success_timestamp_seconds\S* (\S+)`).FindSubmatch(metrics); found != nil {
		seconds, _ = strconv.ParseFloat(string(found[1]), 64)
	}
	return seconds
}

func TestArchiveOutage(t *testing.T) {
	testsize.Slow(t)
	t.Parallel()
	s3, err := fakes3.Start("127.0.0.1")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s3.Close)
	source, standby := newRegion(t, 1, "--partitions", "1"), newRegion(t, 1)
	source.create(t)
	source[0].SQL("CREATE STREAM s (n BIGINT)")
	patient, interrupted := source.backUp(t, s3.URL()), source.backUp(t, s3.URL())
	follower := standby.restore(t, s3.URL(), "--follow")[0]
	for _, c := range []*command{patient, interrupted, follower} {
		c.awaitBackup(time.Time{})
	}

	s3.Set(fakes3.Faults{Down: true})
	source[0].SQL("INSERT INTO s VALUES (1)")
	patient.AwaitOutput("the continuous backup is behind")
	follower.AwaitOutput("the standby is behind")
	interrupted.AwaitOutput("is behind")
	if status := interrupted.Stop(syscall.SIGTERM); status != 1 {
		t.Errorf("a backup that is interrupted while it is behind has exit status %d", status)
	}
	resumed, inserted := time.Now(), now(source[0])
	s3.Set(fakes3.Faults{})
	patient.awaitBackup(inserted)
	follower.awaitBackup(inserted)
	process.Eventually(t, func() error {
		if at := lastSuccess(t, source[0]); at < float64(resumed.Unix()) {
			return fmt.Errorf("the metric is %f", at)
		}
		return nil
	})
	patient.Stop(syscall.SIGKILL)
	follower.Stop(syscall.SIGKILL)
	contains(t, run(t, 1, "restore", s3.URL(), "--data", standby[0].Dir, "--follow", "--max-lag", "1s").Stderr.String(), "--max-lag 1s is exceeded")
	standby.failOver(t, s3.URL(), nil)
	if got := fmt.Sprint(query(t, standby[0], "SELECT n FROM s")); got != "[[1]]" {
		t.Errorf("the standby has %s", got)
	}
}

func TestUsage(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for message, args := range map[string][]string{
		"at least 1s":                    {"backup", dir, "--every", "10ms"},
		"--keep requires --every":        {"backup", dir, "--keep", "1d"},
		"must be longer than --every":    {"backup", dir, "--every", "10s", "--max-lag", "5s"},
		"replace --follow with --backup": {"restore", dir, "--data", dir, "--follow", "--live"},
		"--cluster requires --follow":    {"restore", dir, "--data", dir, "--cluster", "c0ffee42"},
	} {
		contains(t, run(t, 2, args...).Stderr.String(), message)
	}
}
