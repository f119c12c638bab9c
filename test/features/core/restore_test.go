package core

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/test/kit/process"
)

// TestRestore backs three nodes up and restores them into two, and one stream beside the living one; then it damages the archive.
func TestRestore(t *testing.T) {
	t.Parallel()
	archive, was := backUpThree(t)
	two := restoreTwo(t, archive)
	t.Run("all is as it was", func(t *testing.T) {
		for _, s := range two {
			if got := contents(t, s); !slices.Equal(got, was) {
				for i := range got {
					if got[i] != was[i] {
						t.Errorf("%s on %s:\n%.2000s\nwas\n%.2000s", restoredQueries[i], s.Name, got[i], was[i])
					}
				}
			}
		}
	})
	t.Run("clients go on", func(t *testing.T) { // the group where it was, and numbers after those that were given out
		sql(t, two[1].GRPC, "INSERT INTO clicks VALUES ('new', 5); INSERT INTO accounts (name) VALUES ('new')")
		readClicks(t, two[0], 701)
		answers(t, two[0].GRPC, "SELECT count(*) AS n, max(id) > 50 AS higher FROM accounts", `{"n":41,"higher":true}`)
		answers(t, two[0].GRPC, "SELECT clicks, total FROM totals WHERE who = 'new'", `{"clicks":1,"total":5}`)
	})
	t.Run("one object beside the living one", func(t *testing.T) {
		succeeds(t, "restore", archive, "--only", "clicks", "--as", "clicks_old", "--addr", two[0].GRPC)
		answers(t, two[1].GRPC, "SELECT count(*) AS n, sum(n) AS total FROM clicks_old", `{"n":1000,"total":500500}`)
		succeeds(t, "restore", archive, "--only", "accounts", "--as", "accounts_old", "--addr", two[0].GRPC)
		answers(t, two[1].GRPC, "SELECT count(*) AS n, max(id) AS id FROM accounts_old", `{"n":40,"id":49}`)
		answers(t, two[1].GRPC, "SELECT note FROM accounts_old WHERE id = 7", `{"note":"it's \\ 7"}`)
		succeeds(t, "restore", archive, "--only", "notes", "--as", "notes_old", "--addr", two[0].GRPC) // whose rows are numbered, as it had no key at first
		sql(t, two[1].GRPC, "INSERT INTO notes_old VALUES (2, 'c') ON CONFLICT (id) DO NOTHING")
		answers(t, two[1].GRPC, "SELECT count(*) AS n, max(note) AS note, sum(size) AS size FROM notes_old", `{"n":2,"note":"b","size":2}`)
	})
	for _, s := range two {
		s.Kill()
	}
	t.Run("rehearsal", func(t *testing.T) {
		if out := succeeds(t, "backup", "verify", archive, "--rehearse"); !strings.Contains(out, " 0 different, 0 could not be compared") {
			t.Error(out)
		}
	})
	t.Run("a flipped byte", func(t *testing.T) {
		victim := flipByte(t, archive)
		if r := cli(t, nil, "backup", "verify", archive); r.code != 1 || !strings.Contains(r.out, victim+" is damaged") {
			t.Errorf("exit %d, %s%s", r.code, r.out, r.err)
		}
	})
}

// restoredQueries are asked before the backup and after the restore.
var restoredQueries = []string{
	"SELECT * FROM totals ORDER BY who", "SELECT * FROM accounts ORDER BY id", "SELECT who, n, _partition, _offset, _tick FROM clicks ORDER BY _partition, _offset",
	"SHOW CREATE VIEW totals",
}

func contents(t *testing.T, s *process.Node) (out []string) {
	t.Helper()
	for _, q := range restoredQueries {
		b, err := json.Marshal(sql(t, s.GRPC, q))
		if err != nil {
			t.Fatal(err)
		}
		out = append(out, string(b))
	}
	return out
}

// succeeds runs a command that must succeed, and returns what it prints.
func succeeds(t *testing.T, args ...string) string {
	t.Helper()
	r := cli(t, nil, args...)
	if r.code != 0 {
		t.Fatalf("millrace %s: exit %d: %s%s", strings.Join(args, " "), r.code, r.out, r.err)
	}
	return r.out
}

// readClicks reads records of the stream clicks as a consumer group, and commits that.
func readClicks(t *testing.T, s *process.Node, records int) {
	t.Helper()
	c, err := kgo.NewClient(kgo.SeedBrokers(s.Kafka), kgo.ConsumerGroup("g"), kgo.ConsumeTopics("clicks"), kgo.DisableAutoCommit(),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.MetadataMinAge(100*time.Millisecond))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 2*stepTimeout)
	defer cancel()
	for n := 0; n < records; {
		f := c.PollRecords(ctx, records-n)
		if ctx.Err() != nil {
			t.Fatalf("%d of %d records: %v", n, records, f.Errors())
		}
		n += f.NumRecords()
		if err := c.CommitRecords(ctx, f.Records()...); err != nil {
			t.Fatal(err)
		}
	}
}

// backUpThree fills three nodes, of whose records a group has read 300, and backs them up. What is done after that is lost with them. It returns the
// archive, and what there was.
func backUpThree(t *testing.T) (archive string, was []string) {
	t.Helper()
	old := cluster(t, 3, "--partitions", "4")
	sql(t, old[0].GRPC, `CREATE STREAM clicks (who TEXT, n BIGINT) WITH (format = 'json', key = 'who');
		CREATE TABLE accounts (id BIGINT GENERATED ALWAYS AS IDENTITY PRIMARY KEY, name TEXT, note TEXT);
		CREATE TABLE notes (id BIGINT, note TEXT, size BIGINT GENERATED ALWAYS AS (length(note)) STORED); INSERT INTO notes VALUES (1, 'a'), (2, 'b'); ALTER TABLE notes ADD CONSTRAINT pk PRIMARY KEY (id);
		CREATE MATERIALIZED VIEW totals AS SELECT who, count(*) AS clicks, sum(n) AS total FROM clicks GROUP BY who;
		CREATE RECEIVER nobody WITH (type = 'webhook', url = 'http://127.0.0.1:9/');
		CREATE ALERT busy AS SELECT who FROM totals WHERE clicks > 1000000;
		INSERT INTO clicks SELECT 'u' || g % 7, g FROM generate_series(1, 1000) AS x(g);
		INSERT INTO accounts (name, note) SELECT 'n' || g, 'it''s \ ' || g FROM generate_series(1, 50) AS x(g);
		DELETE FROM accounts WHERE id % 5 = 0`)
	readClicks(t, old[1], 300)
	was = contents(t, old[0])
	archive = filepath.Join(t.TempDir(), "archive")
	succeeds(t, "backup", archive, "--addr", old[2].GRPC)
	sql(t, old[0].GRPC, "INSERT INTO clicks VALUES ('late', 1); DELETE FROM accounts; DROP MATERIALIZED VIEW totals CASCADE")
	for _, s := range old {
		s.Kill()
	}
	return archive, was
}

// restoreTwo makes two nodes of an archive, side by side, and starts them.
func restoreTwo(t *testing.T, archive string) []*process.Node {
	t.Helper()
	two := []*process.Node{prepare(t, "a"), prepare(t, "b")}
	restore := func(i int) []string {
		return []string{"restore", archive, "--data", two[i].Dir, "--node", fmt.Sprint(i + 1), "--of", "2", "--peers", two[0].Gossip + "," + two[1].Gossip}
	}
	var wg sync.WaitGroup
	results := make([]result, 2)
	for i := range two {
		wg.Go(func() { results[i] = cli(t, nil, restore(i)...) })
	}
	wg.Wait()
	for _, r := range results {
		if r.code != 0 || !regexp.MustCompile(`silenced alerts: (cluster, )?busy`).MatchString(r.out) { // the built-in alert may exist by then
			t.Fatalf("exit %d: %s%s", r.code, r.out, r.err)
		}
	}
	if r := cli(t, nil, restore(0)...); r.code != 1 || !strings.Contains(r.err, "is not empty") {
		t.Fatalf("a folder with data is taken: exit %d, %s", r.code, r.err)
	}
	for _, s := range two {
		s.Launch()
	}
	for _, s := range two {
		s.AwaitReady()
	}
	return two
}

// flipByte changes a byte in one of an archive's files, and returns its name.
func flipByte(t *testing.T, archive string) (victim string) {
	t.Helper()
	if err := filepath.WalkDir(filepath.Join(archive, "files"), func(path string, d os.DirEntry, err error) error {
		if err == nil && strings.Contains(d.Name(), "log-") {
			victim = path
		}
		return err
	}); err != nil {
		t.Fatal(err)
	}
	content, err := os.ReadFile(victim)
	if err != nil {
		t.Fatal(err)
	}
	content[len(content)/2] ^= 1
	if err := os.WriteFile(victim, content, 0o600); err != nil {
		t.Fatal(err)
	}
	return victim
}
