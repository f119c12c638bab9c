package erasure

import (
	"bytes"
	"context"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/test/kit/process"
)

// Compression leaves the first occurrence of such a text in a block as it is.
const marker, control = "zq7wXk2Jv9Lr4", "Hb5nT8cYm3Pd6"

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func startCluster(t *testing.T, count int, args ...string) (nodes []*process.Node) {
	for args = append(args, "--partitions", "2"); len(nodes) < count; {
		own := append(slices.Clone(args), "--name", fmt.Sprint("n", len(nodes)))
		if len(nodes) > 0 {
			own = append(own, "--join", nodes[0].Gossip)
		}
		nodes = append(nodes, process.StartWithShortIntervals(t, own...))
	}
	nodes[0].AwaitInSync(count)
	return nodes
}

func run(t *testing.T, args ...string) string {
	t.Helper()
	return process.Output(t, process.Binary(t), args...)
}

// contains searches for a text, also in Zstandard frames and in the frames inside those.
func contains(decoder *zstd.Decoder, content []byte, text string, depth int) bool {
	found := bytes.Contains(content, []byte(text))
	for at := 0; !found && depth > 0; content = content[at+1:] {
		if at = bytes.Index(content, []byte("\x28\xb5\x2f\xfd")); at < 0 {
			break
		}
		frame, _ := decoder.DecodeAll(content[at:], nil) // other data follows the frame
		found = contains(decoder, frame, text, depth-1)
	}
	return found
}

func filesWith(t *testing.T, dir, text string) (files []string) {
	decoder, err := zstd.NewReader(nil, zstd.WithDecoderMaxMemory(256<<20))
	must(t, err)
	defer decoder.Close()
	_ = filepath.WalkDir(dir, func(path string, _ fs.DirEntry, _ error) error {
		content, _ := os.ReadFile(path) // a directory, or a file that the node has just removed
		if contains(decoder, content, text, 2) {
			files = append(files, path)
		}
		return nil
	})
	return files
}

// expectGone checks that directories lack the marker. The control, which is stored in the same way, shows that the search works.
func expectGone(t *testing.T, dirs ...string) {
	t.Helper()
	for _, dir := range dirs {
		if files := filesWith(t, dir, marker); files != nil || filesWith(t, dir, control) == nil {
			t.Errorf("%s lacks the control, or has the marker in %s", dir, files)
		}
	}
}

// await waits until the text of a result matches a pattern, or no longer does.
func await(t *testing.T, n *process.Node, query, pattern string, matches bool) {
	t.Helper()
	process.Eventually(t, func() error {
		if rows, err := n.Try(query); err != nil || regexp.MustCompile(pattern).MatchString(fmt.Sprint(rows)) != matches {
			return fmt.Errorf("%s: %.2000s, %v", query, fmt.Sprint(rows), err)
		}
		return nil
	})
}

// awaitReport waits for all jobs, and returns for each place of the last erasure whether it may hold the data.
func awaitReport(t *testing.T, n *process.Node) map[string]string {
	t.Helper()
	await(t, n, "SHOW JOBS", "running", false)
	report, lines := map[string]string{}, n.Show("SHOW ERASURES")
	for _, line := range lines {
		if line["job"] == lines[0]["job"] {
			report[strings.TrimSuffix(line["place"]+" "+line["name"], " <NULL>")] = line["may_remain"] + ": " + line["detail"]
		}
	}
	return report
}

func expectPlaces(t *testing.T, report map[string]string, want ...string) {
	t.Helper()
	for pair := range slices.Chunk(want, 2) {
		if !regexp.MustCompile("^" + pair[1]).MatchString(report[pair[0]]) {
			t.Errorf("%s: got %q, want %q in %q", pair[0], report[pair[0]], pair[1], slices.Sorted(maps.Keys(report)))
		}
	}
}

func kafka(t *testing.T, n *process.Node, options ...kgo.Opt) *kgo.Client {
	return process.Kafka(t, append(options, kgo.SeedBrokers(n.Kafka), kgo.FetchMaxWait(100*time.Millisecond))...)
}

// consume returns at least some records of a topic as sorted lines, including those of aborted transactions.
func consume(t *testing.T, n *process.Node, topic string, count int) (lines []string) {
	t.Helper()
	c := kafka(t, n, kgo.ConsumeTopics(topic))
	ctx, cancel := context.WithTimeout(t.Context(), process.Timeout)
	defer cancel()
	for len(lines) < count {
		fetches := c.PollFetches(ctx)
		must(t, fetches.Err())
		fetches.EachRecord(func(r *kgo.Record) {
			lines = append(lines, fmt.Sprintf("%d %d %s %s", r.Partition, r.Offset, r.Key, r.Value))
		})
	}
	slices.Sort(lines)
	return lines
}

func read(t *testing.T, n *process.Node, name string) []string {
	return slices.Sorted(strings.Lines(run(t, "read", name, "--from", "start", "--json", "--addr", n.GRPC)))
}

func unmarked(lines []string) []string {
	return slices.DeleteFunc(slices.Clone(lines), func(line string) bool { return strings.Contains(line, marker) })
}

func expectLines(t *testing.T, what string, got, want []string) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Errorf("%s: got %d lines, %d of them without the marker, want %d", what, len(got), len(unmarked(got)), len(want))
	}
}
