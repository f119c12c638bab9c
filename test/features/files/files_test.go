package files

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/test/kit/process"
)

// run runs a command against the node, and returns its stdout.
func run(t *testing.T, n *process.Node, stdin string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), n.Program, append(args, "--addr", n.GRPC)...)
	cmd.Stdin = strings.NewReader(stdin)
	stdout, _ := process.Run(t, 0, cmd)
	return stdout
}

func TestLoad(t *testing.T) {
	n := process.Start(t)

	t.Run("no row of an unsorted file is late or too far ahead", func(t *testing.T) {
		rng := rand.New(rand.NewPCG(1, 2))
		var csv strings.Builder
		csv.WriteString("Created at,watermark,select\n")
		for i := range 5000 {
			fmt.Fprintf(&csv, "%s,%d,x\n", time.Now().AddDate(0, 0, 30-rng.IntN(1000)).Format(time.RFC3339), i)
		}
		if out := run(t, n, csv.String(), "send", "unsorted", "--create"); !strings.Contains(out, "WATERMARK FOR created_at") {
			t.Errorf("no event time in %q", out)
		}
		n.SQL("CREATE MATERIALIZED VIEW days AS SELECT window_start, count(*) AS n FROM TUMBLE(unsorted, created_at, INTERVAL '1 day') GROUP BY window_start, window_end")
		n.AwaitRows("SELECT sum(n) FROM days", []string{"5000"})
	})

	t.Run("send and ingest create the same stream", func(t *testing.T) {
		for i, name := range []string{"pyarrow.parquet", "fastavro-snappy.avro", "openpyxl-1904.xlsx"} {
			path := filepath.Join("../../../sql/fileload/testdata/files", name)
			data, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			sent, posted := fmt.Sprint("sent", i), fmt.Sprint("posted", i)
			run(t, n, "", "send", sent, path, "--create")
			run(t, n, "", "send", sent, path, "--create") // now it exists
			response, err := http.Post("http://"+n.HTTP+"/ingest/"+posted, "application/octet-stream", bytes.NewReader(data))
			if err != nil {
				t.Fatal(err)
			}
			body, _ := io.ReadAll(response.Body)
			if response.Body.Close(); response.StatusCode != http.StatusOK {
				t.Fatalf("%s: %s", name, body)
			}
			n.AwaitRows("SELECT (SELECT count(*) FROM "+sent+"), (SELECT count(*) FROM "+posted+")", []string{"4", "2"})
			n.AwaitRows("DESCRIBE "+posted, n.SQL("DESCRIBE %s", sent)...)
			n.AwaitRows("SELECT * FROM "+posted+" UNION ALL SELECT * FROM "+posted+" ORDER BY 1", n.SQL("SELECT * FROM %s ORDER BY 1", sent)...)
		}
	})

	t.Run("day numbers of a spreadsheet are pointed out", func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "shipments.csv")
		if err := os.WriteFile(path, []byte("shipped_on\n45301\n45322\n45340\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		if stdout, stderr := n.MustCommand("send", "shipments", path, "--create"); !strings.Contains(stdout+stderr, "looks like a spreadsheet date") {
			t.Errorf("no note in %q and %q", stdout, stderr)
		}
	})

	t.Run("a remark does not make its row the header", func(t *testing.T) {
		run(t, n, "name,city,,\nann,rome,,\nbob,oslo,,\ncy,bern,moved,ask\ndi,graz,,\n", "send", "people", "--create")
		n.AwaitRows("SELECT count(name), count(city), min(column_3), min(column_4) FROM people", []string{"4", "4", "moved", "ask"})
	})

	t.Run("skipping no line makes the first one the header", func(t *testing.T) {
		const file = "Our products,,\npen,blue,small\nink,red,large\n"
		run(t, n, file, "send", "products", "--create", "--skip", "0")
		response, err := http.Post("http://"+n.HTTP+"/ingest/wares?skip=0", "text/csv", strings.NewReader(file))
		if err != nil {
			t.Fatal(err)
		}
		response.Body.Close()
		n.AwaitRows("SELECT our_products FROM products JOIN wares USING (our_products) ORDER BY 1", []string{"ink"}, []string{"pen"})
	})

	t.Run("a directory needs a data file", func(t *testing.T) {
		for content, isData := range map[string]bool{"": false, "# Notes\nNothing here yet.\n": false, "id,n\n1,2\n": true} {
			dir := t.TempDir()
			if err := os.WriteFile(filepath.Join(dir, "part-0"), []byte(content), 0o600); err != nil {
				t.Fatal(err)
			}
			out, err := exec.Command(n.Program, "send", "parts", dir, "--create", "--addr", n.GRPC).CombinedOutput()
			if (err == nil) != isData || strings.Contains(string(out), ".csv, .tsv") == isData {
				t.Errorf("%q: %v\n%s", content, err, out)
			}
		}
	})

	t.Run("a result survives Parquet", func(t *testing.T) {
		const query = `SELECT 1::bigint AS n, 1.0 / 3 AS third, 1e40 AS huge, 'é' AS text, '2025-01-02'::date AS day, '10:30'::time AS opens,
			'2025-01-02 03:04:05.678901+00'::timestamptz AS at, '{"a": [1]}'::jsonb AS doc, '00112233-4455-6677-8899-aabbccddeeff'::uuid AS id, NULL::numeric AS nothing, 2::bigint AS n`
		out := run(t, n, run(t, n, "", "sql", "--format", "parquet", "-c", query), "send", "result", "--create")
		if want := "huge TEXT, text TEXT, day DATE, opens TIME, at TIMESTAMPTZ, doc JSONB, id UUID, "; !strings.Contains(out, want) {
			t.Errorf("%q lacks %q", out, want)
		}
		n.AwaitRows("SELECT * FROM result", n.SQL("%s", query)...)
	})
}
