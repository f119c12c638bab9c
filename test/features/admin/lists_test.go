package admin

import (
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/test/kit/process"
)

func readAll(t *testing.T, resp *http.Response) string {
	t.Helper()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return string(body)
}

func register(t *testing.T, n *process.Node, subject, schema string) {
	t.Helper()
	resp, err := http.Post("http://"+n.HTTP+"/subjects/"+subject+"/versions", "application/json", strings.NewReader(fmt.Sprintf(`{"schema":%q}`, schema)))
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		t.Fatal(readAll(t, resp))
	}
}

func TestSubjectsPartitionsAndReaders(t *testing.T) {
	t.Parallel()
	n := process.Start(t)
	expect(t, n.URL(), "SHOW SUBJECTS")
	n.SQL(`CREATE STREAM orders (n int) WITH (partitions = 2); CREATE TABLE prices (n int PRIMARY KEY);
		CREATE MATERIALIZED VIEW priced AS SELECT n FROM orders JOIN prices USING (n); CREATE VIEW plain AS SELECT n FROM orders;
		CREATE ALERT many AS SELECT n FROM priced GROUP BY n; CREATE STREAM decoded (n text) WITH (topic = 'orders')`)
	produce(t, kafkaClient(t, n), "orders", 1)
	register(t, n, "orders-value", `"int"`)
	register(t, n, "orders-value", `"long"`)
	register(t, n, "secret-value", `"string"`)
	for _, stream := range []string{"orders", "decoded"} {
		rows := n.Show("SHOW PARTITIONS " + stream)
		if len(rows) != 2 || rows[0]["end"] != "0" || rows[1]["end"] != "10" || rows[1]["start"] != "0" || rows[1]["primary"] != "n1" || rows[1]["bytes"] == "0" {
			t.Errorf("the partitions of %s are %v", stream, rows)
		}
	}
	if rows := n.Show("SHOW PARTITIONS prices"); len(rows) == 0 {
		t.Error("a table has no partitions")
	}
	n.Fails("SHOW PARTITIONS priced", "42809", "")
	n.Fails("SHOW READERS missing", "42P01", "")
	view := []string{"priced", "materialized view", process.Null}
	expect(t, n.URL(), "SHOW READERS orders", view, []string{"plain", "view", process.Null}, []string{"decoded", "stream", process.Null})
	expect(t, n.URL(), "SHOW READERS prices", view)
	expect(t, n.URL(), "SHOW READERS priced", []string{"many", "alert", process.Null})

	createRoles(n)
	root, ann, bob := as(n, "root"), as(n, "ann"), as(n, "bob")
	expect(t, root, "GRANT INSERT ON orders TO ann")
	orders := []string{"orders-value", "AVRO", "2", "2", "2", "BACKWARD", "READWRITE"}
	expect(t, root, "SHOW SUBJECTS", orders, []string{"secret-value", "AVRO", "1", "3", "1", "BACKWARD", "READWRITE"})
	expect(t, ann, "SHOW SUBJECTS", orders)
	expect(t, ann, "SHOW SUBJECT 'orders-value'", []string{"1", "1", "AVRO", process.Null, `"int"`}, []string{"2", "2", "AVRO", process.Null, `"long"`})
	expect(t, ann, "SHOW READERS orders")
	expect(t, as(n, "watcher"), "SHOW SUBJECTS")
	process.At(t, ann).Fails("SHOW SUBJECT 'secret-value'", "42501", "")
	process.At(t, root).Fails("SHOW SUBJECT missing", "42704", "")
	process.At(t, bob).Fails("SHOW PARTITIONS orders", "42501", "")
	process.At(t, bob).Fails("SHOW READERS orders", "42501", "")
}

func TestReceivers(t *testing.T) {
	t.Parallel()
	var mu sync.Mutex
	bodies := map[string][]string{}
	target := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		kind, _, _ := strings.Cut(r.URL.Path[1:], "/")
		mu.Lock()
		defer mu.Unlock()
		if bodies[kind] = append(bodies[kind], string(body)); kind == "broken" {
			http.Error(w, "no such channel", http.StatusNotFound)
		}
	}))
	defer target.Close()
	n := process.Start(t)
	for kind, options := range map[string]string{"webhook": "", "slack": "", "alertmanager": "", "pagerduty": ", routing_key = 'key'"} {
		n.SQL("CREATE RECEIVER %s WITH (type = '%[1]s', url = '%s/%[1]s'%[3]s); TEST RECEIVER %[1]s", kind, target.URL, options)
		mu.Lock()
		got := strings.Join(bodies[kind], "\n")
		mu.Unlock()
		if !strings.Contains(got, "test notification for receiver "+kind) || kind == "pagerduty" && !strings.Contains(got, `"resolve"`) {
			t.Errorf("%s received %s", kind, got)
		}
	}
	n.SQL("CREATE RECEIVER broken WITH (type = 'slack', url = '%s/broken/T0KEN')", target.URL)
	if message := process.At(t, n.URL()).Fails("TEST RECEIVER broken", "58000", ""); !strings.Contains(message, "no such channel") || strings.Contains(message, "T0KEN") {
		t.Errorf("the error is %s", message)
	}
	n.Fails("TEST RECEIVER missing", "42704", "")
}

func TestBackupHistory(t *testing.T) {
	t.Parallel()
	n := process.Start(t)
	n.SQL("CREATE STREAM s (n int); INSERT INTO s VALUES (1)")
	expect(t, n.URL(), "SHOW BACKUPS")
	archive := filepath.Join(t.TempDir(), "archive")
	out, err := exec.Command(n.Program, "backup", archive, "--addr", n.GRPC).CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}

	conn, err := grpc.NewClient(n.GRPC, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	begun, err := millracev1.NewBackupClient(conn).Begin(t.Context(), &millracev1.BeginBackupRequest{})
	if err == nil {
		_, err = begun.Recv()
	}
	if err != nil {
		t.Fatal(err)
	}
	if rows := n.Show("SHOW BACKUPS"); len(rows) != 2 || rows[0]["state"] != "running" {
		t.Errorf("during a backup, the backups are %v", rows)
	}

	n.Restart()
	rows := n.Show("SHOW BACKUPS")
	if len(rows) != 2 || rows[0]["state"] != "incomplete" || rows[1]["state"] != "complete" || !strings.Contains(rows[1]["location"], archive) ||
		!strings.Contains(string(out), rows[1]["backup"]) || rows[1]["bytes"] == process.Null {
		t.Errorf("after a restart, the backups are %v; the command printed %s", rows, out)
	}
}

func TestCertificateExpiry(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "certs")
	process.Output(t, process.Binary(t), "certs", dir)
	pair, err := tls.LoadX509KeyPair(filepath.Join(dir, "node.crt"), filepath.Join(dir, "node.key"))
	if err != nil {
		t.Fatal(err)
	}
	n := process.Start(t, "--certs", dir)
	out, err := exec.Command(n.Program, "sql", "--certs", dir, "--addr", n.GRPC, "--format", "csv", "-c", "SHOW NODES").CombinedOutput()
	if want := pair.Leaf.NotAfter.UTC().Format(time.DateOnly); err != nil || !strings.Contains(string(out), ","+want) {
		t.Errorf("SHOW NODES lacks %s: %v: %s", want, err, out)
	}
}
