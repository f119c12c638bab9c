package kafka

import (
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/test/kit/sourcecheck"
)

func TestExpiredTombstones(t *testing.T) {
	configs := map[string]string{"cleanup.policy": "compact", "delete.retention.ms": "3600000"}
	from := connect.Positions{sinceSplit: fmt.Sprint(time.Now().Add(-24 * time.Hour).UnixMilli())}
	for _, c := range []struct {
		offset   int64
		age      time.Duration
		warnings int
	}{
		{9, 2 * time.Hour, 1},
		{5, 2 * time.Hour, 0},  // no offset is missing
		{9, time.Minute, 0},    // a tombstone would still be there
		{9, 48 * time.Hour, 0}, // older than the table
	} {
		var to sourcecheck.Cluster
		newCompaction(configs, from, &to).check(&kgo.Record{Offset: c.offset, Timestamp: time.Now().Add(-c.age)}, 5, &to)
		if len(to.Warnings) != c.warnings {
			t.Errorf("%+v: %q", c, to.Warnings)
		}
	}
}
