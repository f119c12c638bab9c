//go:build upgrade

package upgrade

import (
	"bytes"
	"fmt"
	"net/http"
	"testing"

	"github.com/klauspost/compress/snappy"
	"github.com/prometheus/prometheus/prompb"

	"github.com/millrace/millrace/test/kit/process"
)

// PromQL must join the samples of the previous release with those of a mixed and an upgraded cluster.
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
		nodes[2].Await("SELECT count(*) FROM metrics", fmt.Sprintf("[[%d]]", hosts*scrapes))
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
	nodes[0].Await(fmt.Sprintf("SELECT count(*), value FROM promql('sum_over_time(scrapes[1h])', to_timestamp(%d)) GROUP BY value", epoch+scrapes),
		fmt.Sprintf("[[%d %d]]", hosts, scrapes*(scrapes+1)/2))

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
