package tiering_test

import (
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/fakes3"
	"github.com/millrace/millrace/test/kit/process"
)

func TestDrillReleasesPins(t *testing.T) {
	t.Parallel()
	r := settledRig(t, 4)
	url := r.s3.URL()
	original := r.backup(url).Cluster
	contains(t, r.run(0, "restore", url, "--data", process.New(t).Dir), "millrace backup retire")
	r.SQL("DROP STREAM events")
	r.backup(url)
	pruned := r.run(0, "backup", "prune", url, "--keep", "0s")
	var status struct {
		Pins []struct {
			Cluster         string
			Segments, Bytes int
		}
	}
	err := json.Unmarshal([]byte(r.run(0, "cluster", "archive", "--addr", r.GRPC, "--json")), &status)
	if err != nil || len(status.Pins) != 1 || status.Pins[0].Segments != len(r.s3.Segments()) || status.Pins[0].Bytes < 1<<20 {
		t.Fatalf("the status is %+v: %v", status, err)
	}
	drill := status.Pins[0].Cluster
	contains(t, pruned, drill)
	contains(t, r.run(0, "cluster", "archive", "--addr", r.GRPC), drill, "MiB")
	contains(t, r.run(1, "backup", "retire", url, original), "may still be running")
	r.run(0, "backup", "retire", url, drill)
	r.awaitSegments(0)
}

func TestColdAndLockedSegments(t *testing.T) {
	t.Parallel()
	r := coldRig(t, 4)
	r.produce(4 * perMiB)
	r.awaitEviction()
	first := r.s3.Segments()[0]

	r.s3.Set(fakes3.Faults{Forbidden: map[string]string{"GET " + first: "InvalidObjectState"}})
	r.Restart()
	_, err := r.Try("SELECT count(pad) FROM events")
	if contains(t, fmt.Sprint(err), "storage class", first); strings.Contains(fmt.Sprint(err), "keys") {
		t.Errorf("the error blames the keys: %v", err)
	}
	contains(t, r.problem("archive_cold", true), "stream events", first)
	r.problem("archive_behind", false)

	r.s3.Set(fakes3.Faults{Forbidden: map[string]string{"DELETE " + first: "AccessDenied"}})
	r.problem("archive_cold", false)
	r.SQL("DROP STREAM events")
	r.awaitSegments(1)
	contains(t, r.problem("archive_undeleted", true), first)
	contains(t, r.run(0, "cluster", "archive", "--addr", r.GRPC), first)
	r.s3.Set(fakes3.Faults{})
	r.awaitSegments(0)
	r.problem("archive_undeleted", false)
}

// TestPrivateCA also covers the checksums of a sink's uploads, which the server requires.
func TestPrivateCA(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	server := httptest.NewTLSServer(r.s3)
	defer server.Close()
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	create := "CREATE SINK out FROM events WITH (connector = 's3', url = '" + server.URL + "', bucket = 'bucket', path = 'out'"
	_, err := r.Try(create + ")")
	contains(t, fmt.Sprint(err), "certificate")
	r.SQL("%s, ca = '%s')", create, ca)

	bundle := filepath.Join(t.TempDir(), "ca.pem")
	if err := os.WriteFile(bundle, ca, 0o600); err != nil {
		t.Fatal(err)
	}
	r.Env = append(r.Env, "AWS_CA_BUNDLE="+bundle)
	r.backup("s3://bucket?endpoint=" + server.URL)
}
