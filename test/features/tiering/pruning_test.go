package tiering_test

import (
	"fmt"
	"testing"
)

// TestQueriesSkipArchivedBlocks checks the bytes that queries fetch on a node that has never had the history on its disk.
func TestQueriesSkipArchivedBlocks(t *testing.T) {
	t.Parallel()
	const mib = 48
	r := coldRig(t, mib, "--replicas", "2")
	id := r.records / 2
	row := r.SQL("SELECT _time, _timestamp FROM events WHERE id = %d", id)[0]
	second := newNode(t, "--name", "n2", "--join", r.Gossip)
	second.Restart()
	r.run(0, "cluster", "drain", "n1", "--addr", second.GRPC)
	r.Kill()
	r.Node = second
	r.Await("SELECT 1 FROM events WHERE _offset < 0", "[]")
	for _, c := range []struct {
		query, want string
		maxMiB      int64
	}{
		{"SELECT count(*) FROM events", fmt.Sprint(r.records), 12}, // the column files at the end of the archive have no complete summary
		{"SELECT id FROM events ORDER BY _offset DESC, id DESC LIMIT 1", fmt.Sprint(r.records - 1), 4},
		{fmt.Sprintf("SELECT id FROM events WHERE _offset = %d AND _partition = 0", id/2), fmt.Sprint(id), 6},
		{fmt.Sprintf("SELECT id FROM events WHERE _time = '%s' AND id = %d", row[0], id), fmt.Sprint(id), 6},
		{fmt.Sprintf("SELECT id FROM events WHERE _timestamp = '%s' AND id = %d", row[1], id), fmt.Sprint(id), 8 + 8}, // the producer can give 8 MiB of records one timestamp
	} {
		before := r.s3.RangedBytes.Load()
		r.Await(c.query, "[["+c.want+"]]")
		if fetched := r.s3.RangedBytes.Load() - before; fetched > c.maxMiB<<19 { // the records compress to half their size
			t.Errorf("%s fetched %d bytes", c.query, fetched)
		}
	}
}
