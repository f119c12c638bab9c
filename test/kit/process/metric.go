package process

import (
	"io"
	"net/http"
	"strconv"
	"strings"
)

// Metric returns the value of a series of /metrics. A name without labels selects the sum of its series.
func (n *Node) Metric(series string) (sum float64) {
	n.t.Helper()
	resp, err := http.Get("http://" + n.HTTP + "/metrics")
	if err != nil {
		n.t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		n.t.Fatal(err)
	}
	found := false
	for line := range strings.Lines(string(text)) {
		if !strings.HasPrefix(line, series+" ") && !strings.HasPrefix(line, series+"{") {
			continue
		}
		value, err := strconv.ParseFloat(strings.TrimSpace(line[strings.LastIndexByte(line, ' '):]), 64)
		if err != nil {
			n.t.Fatalf("%v in %s", err, line)
		}
		sum, found = sum+value, true
	}
	if !found {
		n.t.Fatalf("%s has no metric %s", n.Name, series)
	}
	return sum
}
