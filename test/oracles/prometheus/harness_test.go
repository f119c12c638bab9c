package prometheus

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/klauspost/compress/snappy"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/prompb"

	"github.com/millrace/millrace/record/sample"
	"github.com/millrace/millrace/service/promquery"
	"github.com/millrace/millrace/test/kit/ports"
	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/systems"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// api is the HTTP address of a node or of Prometheus. It may begin with user:password@.
type api string

func (a api) post(path string, header http.Header, body []byte) (int, []byte, error) {
	method := http.MethodPost
	if body == nil {
		method = http.MethodGet
	}
	req, err := http.NewRequest(method, "http://"+string(a)+path, bytes.NewReader(body))
	if err != nil {
		return 0, nil, err
	}
	maps.Copy(req.Header, header)
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return 0, nil, err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	return resp.StatusCode, text, err
}

var remoteHeader = http.Header{"Content-Type": {"application/x-protobuf"}, "Content-Encoding": {"snappy"}}

func (a api) send(query string, req *prompb.WriteRequest) error {
	encoded, _ := req.Marshal()
	status, text, err := a.post("/api/v1/write?"+query, remoteHeader, snappy.Encode(nil, encoded))
	if err == nil && status != http.StatusNoContent {
		err = fmt.Errorf("status %d: %s", status, text)
	}
	return err
}

// epoch is the time from which the tests' samples and queries count, in seconds.
const epoch = 1_700_000_000

// samples parses lines such as `up{job="a"} 0=1 15=NaN 30=stale`, whose times are seconds after the epoch.
func samples(t testing.TB, lines ...string) *prompb.WriteRequest {
	req := &prompb.WriteRequest{}
	for _, line := range lines {
		end := max(strings.LastIndex(line, "} ")+1, strings.Index(line, " "))
		metric, err := promquery.Parser().ParseMetric(line[:end])
		must(t, err)
		s := prompb.TimeSeries{Labels: prompb.FromLabels(metric, nil)}
		for _, point := range strings.Fields(line[end:]) {
			at, text, _ := strings.Cut(point, "=")
			seconds, err := strconv.ParseInt(at, 10, 64)
			v := sample.Stale()
			if must(t, err); text != "stale" {
				v, err = strconv.ParseFloat(text, 64)
				must(t, err)
			}
			s.Samples = append(s.Samples, prompb.Sample{Timestamp: (epoch + seconds) * 1000, Value: v})
		}
		req.Timeseries = append(req.Timeseries, s)
	}
	return req
}

func (a api) write(t testing.TB, lines ...string) {
	t.Helper()
	must(t, a.send("", samples(t, lines...)))
}

// get returns the data of a response. params are names and values.
func (a api) get(path string, params ...string) (json.RawMessage, error) {
	query := url.Values{}
	for pair := range slices.Chunk(params, 2) {
		query.Add(pair[0], pair[1])
	}
	path, form := "/api/v1/"+path, []byte(query.Encode())
	if len(form) < 4096 {
		path, form = path+"?"+string(form), nil
	}
	status, text, err := a.post(path, http.Header{"Content-Type": {"application/x-www-form-urlencoded"}}, form)
	var resp struct {
		Data                     json.RawMessage
		Status, ErrorType, Error string
	}
	if err = cmp.Or(err, json.Unmarshal(text, &resp)); err == nil && (resp.Status != "success" || status != http.StatusOK) {
		err = fmt.Errorf("%d %s: %s", status, resp.ErrorType, resp.Error)
	}
	return resp.Data, err
}

// query returns the result of an instant query in the notation of samples, or its error.
func (a api) query(text string, params ...string) string {
	data, err := a.get("query", append(params, "query", text)...)
	var result struct {
		Result []struct {
			Metric map[string]string
			Value  []any
			Values [][2]any
		}
	}
	if err := cmp.Or(err, json.Unmarshal(data, &result)); err != nil {
		return err.Error()
	}
	var lines []string
	for _, s := range result.Result {
		name := s.Metric["__name__"]
		delete(s.Metric, "__name__")
		line := name + strings.TrimSuffix(labels.FromMap(s.Metric).StringNoSpace(), "{}")
		if s.Value != nil {
			line += fmt.Sprint(" ", s.Value[1])
		}
		for _, p := range s.Values {
			line += fmt.Sprintf(" %v=%v", p[0].(float64)-epoch, p[1])
		}
		lines = append(lines, strings.TrimSpace(line))
	}
	slices.Sort(lines)
	return strings.Join(lines, "; ")
}

// matches compares texts. A wanted text that ends with "..." is a prefix.
func matches(what, got, want string) error {
	if prefix, partial := strings.CutSuffix(want, "..."); got != want && !(partial && strings.HasPrefix(got, prefix)) {
		return fmt.Errorf("%.200s\n got: %.2000s\nwant: %s", what, got, want)
	}
	return nil
}

func check(t testing.TB, what, got, want string) {
	t.Helper()
	if err := matches(what, got, want); err != nil {
		t.Error(err)
	}
}

// expect checks a query at some seconds after the epoch.
func (a api) expect(t testing.TB, at int, text, want string, params ...string) {
	t.Helper()
	check(t, text, a.query(text, append(params, "time", strconv.Itoa(epoch+at))...), want)
}

// await waits until a query has a result at the present time.
func (a api) await(t testing.TB, text, want string) {
	t.Helper()
	process.Eventually(t, func() error { return matches(text, a.query(text), want) })
}

func (a api) expectData(t testing.TB, want, path string, params ...string) {
	t.Helper()
	data, err := a.get(path, params...)
	if err != nil {
		data = []byte(err.Error())
	}
	check(t, fmt.Sprint(path, params), string(data), want)
}

// gauge returns one of the server's own metrics.
func (a api) gauge(t testing.TB, series string) (v float64) {
	t.Helper()
	_, text, err := a.post("/metrics", nil, nil)
	must(t, err)
	_, rest, _ := strings.Cut(string(text), "\n"+series+" ")
	_, err = fmt.Sscan(rest, &v)
	must(t, err)
	return v
}

// rows returns the result of SQL, or its error.
func rows(address, sql string) string {
	all, err := process.Query(address, sql)
	if err != nil {
		return err.Error()
	}
	var lines []string
	for _, row := range all {
		lines = append(lines, strings.Join(row, "|"))
	}
	return strings.Join(lines, "; ")
}

func awaitRows(t testing.TB, n *process.Node, sql, want string) {
	t.Helper()
	process.Eventually(t, func() error { return matches(sql, rows(n.URL(), sql), want) })
}

func writeFile(t testing.TB, dir, name, content string) string {
	path := filepath.Join(dir, name)
	must(t, os.WriteFile(path, []byte(content), 0o600))
	return path
}

// run runs a program to its end, and returns its output.
func run(program string, args ...string) string {
	out, _ := exec.Command(program, args...).CombinedOutput()
	return strings.TrimSpace(string(out))
}

// launch starts a program, which runs until the test ends.
func launch(t testing.TB, program string, args ...string) *process.Program {
	return process.Background(t, exec.Command(program, args...))
}

// startPrometheus runs a real Prometheus that also accepts remote writes and OTLP.
func startPrometheus(t testing.TB, config string, args ...string) (a api, pid int, data string) {
	return startRelease(t, "prometheus3", config, append(args, "--web.enable-otlp-receiver")...)
}

// startRelease runs the Prometheus that a script of package systems installs. It accepts remote writes.
func startRelease(t testing.TB, system, config string, args ...string) (a api, pid int, data string) {
	dir, address := t.TempDir(), freeAddress(t)
	pid = launch(t, systems.Install(t, system)["PROMETHEUS"], append(args, "--config.file", writeFile(t, dir, "prometheus.yml", config),
		"--storage.tsdb.path", dir, "--web.listen-address", address, "--web.enable-remote-write-receiver")...).Cmd.Process.Pid
	api(address).await(t, "vector(1)", "1")
	return api(address), pid, dir
}

// diskBytes returns the size of the stream metrics.
func diskBytes(t testing.TB, n *process.Node) float64 {
	for _, s := range n.Show("SHOW STREAMS") {
		if size, err := strconv.ParseFloat(s["disk_bytes"], 64); s["name"] == "metrics" && err == nil {
			return size
		}
	}
	t.Fatal("SHOW STREAMS has no size of metrics")
	return 0
}

func freeAddress(t testing.TB) string {
	port, release, err := ports.Reserve()
	must(t, err)
	t.Cleanup(release)
	return fmt.Sprint("127.0.0.1:", port)
}
