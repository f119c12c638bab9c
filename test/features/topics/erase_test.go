package topics

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/test/kit/process"
)

func TestMaxCompactionLag(t *testing.T) {
	n := start(t)
	n.topic("people", 1, map[string]*string{"cleanup.policy": new("compact"), "max.compaction.lag.ms": new("1"), "min.cleanable.dirty.ratio": new("1"), "flush.ms": new("5")})
	producer := n.client()
	for _, r := range []*kgo.Record{kgo.KeyStringRecord("a", "erased"), kgo.KeyStringRecord("b", "kept"), {Key: []byte("a")}} {
		r.Topic = "people"
		n.must(producer.ProduceSync(t.Context(), r).FirstErr())
	}
	process.Eventually(t, func() error {
		if first := n.consume("people", 1)[0]; string(first.Value) != "kept" {
			return fmt.Errorf("the first record is %q", first.Value)
		}
		return nil
	})
	if log := n.Log(); !strings.Contains(log, "config=flush.ms") || strings.Contains(log, "config=max.compaction") {
		t.Errorf("the log must warn of flush.ms alone:\n%s", log)
	}
}

func TestMaxTimestampAfterDeleteRecords(t *testing.T) {
	n := start(t)
	n.topic("times", 1, nil)
	base := time.Now().UnixMilli()
	var records []*kgo.Record
	for _, ms := range []int64{1, 9, 2, 5, 5, 3} {
		records = append(records, &kgo.Record{Topic: "times", Timestamp: time.UnixMilli(base + ms)})
	}
	n.must(n.client().ProduceSync(t.Context(), records...).FirstErr())
	for _, c := range []struct{ start, want int64 }{{1, 1}, {2, 3}, {5, 5}, {6, -1}} {
		_, err := n.admin.DeleteRecords(t.Context(), kadm.Offsets{"times": {0: {Topic: "times", At: c.start}}})
		n.must(err)
		req, part := kmsg.NewPtrListOffsetsRequest(), kmsg.NewListOffsetsRequestTopicPartition()
		part.Timestamp = -3 // MAX_TIMESTAMP
		req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: "times", Partitions: []kmsg.ListOffsetsRequestTopicPartition{part}}}
		resp, err := req.RequestWith(t.Context(), n.client())
		n.must(err)
		if got := resp.Topics[0].Partitions[0]; got.Offset != c.want || got.ErrorCode != 0 {
			t.Errorf("from offset %d: got %+v, want offset %d", c.start, got, c.want)
		}
	}
}

func TestDeletedSubjectLosesItsLevel(t *testing.T) {
	n := start(t)
	for _, path := range []string{"/subjects/s", "/subjects/s/versions/1"} {
		n.register("s", object{"schema": `"string"`})
		n.registry(http.MethodPut, "/config/s", object{"compatibility": "NONE"})
		n.registry(http.MethodDelete, path, nil)
		n.registry(http.MethodDelete, path+"?permanent=true", nil)
		if got := n.registry(http.MethodGet, "/config/s?defaultToGlobal=true", nil); !strings.Contains(got, "BACKWARD") {
			t.Errorf("after deleting %s: %s", path, got)
		}
	}
}
