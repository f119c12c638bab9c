//go:build upgrade

package upgrade

import (
	"bytes"
	"fmt"
	"net/http"
	"testing"

	"github.com/klauspost/compress/snappy"
	"github.com/prometheus/prometheus/prompb"

	"github.com/millrace/millrace/test/process"
)

// The previous release places the samples of a series in any partition. PromQL must join them with the samples of a mixed and an upgraded cluster.
func TestPreviousSamplesAreInPromQL(t *testing.T) {
	const hosts, epoch = 10, 1_700_000_000
	nodes, scrapes := newCluster(t, previousBinary(t), 3), 0
	scrapeThroughEach := func() {
		nodes[0].AwaitInSync(3)
		for _, n := range nodes {
			scrapes++
			var req prompb.WriteRequest
			for host := range hosts {
				req.Timeseries = append(req.Timeseries, prompb.TimeSeries{
					Labels:  []prompb.Label{{Name: "__name__", Value: "scrapes"}, {Name: "instance", Value: fmt.Sprint(host)}},
					Samples: []prompb.Sample{{Timestamp: int64(epoch+scrapes) * 1000, Value: float64(scrapes)}},
				})
			}
			remoteWrite(t, n, &req)
		}
		awaitRows(t, nodes[2], "SELECT count(*) FROM metrics", fmt.Sprintf("[[%d]]", hosts*scrapes))
	}
	for _, n := range nodes {
		n.Restart()
	}
	for _, n := range nodes {
		scrapeThroughEach()
		n.Stop()
		n.Program = process.Binary(t)
		n.Restart()
	}
	scrapeThroughEach()
	awaitRows(t, nodes[0], fmt.Sprintf("SELECT count(*), value FROM promql('sum_over_time(scrapes[1h])', to_timestamp(%d)) GROUP BY value", epoch+scrapes),
		fmt.Sprintf("[[%d %d]]", hosts, scrapes*(scrapes+1)/2))
}

func TestPreviousViewOverSamplesKeepsAllPartitionsBusy(t *testing.T) {
	n := newCluster(t, previousBinary(t), 1)[0]
	send := func(name string) {
		for i := range 100 {
			remoteWrite(t, n, &prompb.WriteRequest{Timeseries: []prompb.TimeSeries{{
				Labels: []prompb.Label{{Name: "__name__", Value: name}}, Samples: []prompb.Sample{{Timestamp: 1e12 + int64(i)}},
			}}})
		}
	}
	n.Restart()
	send("before")
	n.SQL("CREATE MATERIALIZED VIEW total AS SELECT count(*) FROM metrics")
	n.Stop()
	n.Program = process.Binary(t)
	n.Restart()
	awaitRows(t, n, "SELECT value FROM promql('absent(nothing)')", "[[1]]")
	send("upgraded")
	n.SQL("DROP MATERIALIZED VIEW total; CREATE MATERIALIZED VIEW total AS SELECT count(*) FROM metrics")
	send("without")
	awaitRows(t, n, "SELECT name, count(*), count(DISTINCT _partition) > 1 FROM metrics GROUP BY 1 ORDER BY 1", "[[before 100 t] [upgraded 100 t] [without 100 f]]")
}

func remoteWrite(t *testing.T, n *process.Node, samples *prompb.WriteRequest) {
	encoded, err := samples.Marshal()
	must(t, err)
	req, err := http.NewRequest(http.MethodPost, "http://"+n.HTTP+"/api/v1/write", bytes.NewReader(snappy.Encode(nil, encoded)))
	must(t, err)
	req.Header = http.Header{"Content-Type": {"application/x-protobuf"}, "Content-Encoding": {"snappy"}}
	resp, err := http.DefaultClient.Do(req)
	must(t, err)
	if resp.Body.Close(); resp.StatusCode != http.StatusNoContent {
		t.Fatalf("remote write: %s", resp.Status)
	}
}
