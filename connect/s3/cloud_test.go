package s3_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/s3test"
	"github.com/millrace/millrace/test/kit/systems"
)

// amazon forwards requests to the S3 server, and adds two behaviors of Amazon's: keys expire, and a missing object is reported as 403 to keys that
// cannot list the whole bucket.
func amazon(t *testing.T, b *s3test.Bucket, expired *sync.Map) string {
	target, err := url.Parse(b.URL)
	if err != nil {
		t.Fatal(err)
	}
	forward := httputil.NewSingleHostReverseProxy(target)
	forward.ModifyResponse = func(r *http.Response) error {
		if r.StatusCode == http.StatusNotFound {
			r.StatusCode, r.Body, r.Header = http.StatusForbidden, http.NoBody, http.Header{}
		}
		return nil
	}
	forward.ErrorHandler = func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) }
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, isExpired := expired.Load(r.Header.Get("X-Amz-Security-Token")); isExpired {
			http.Error(w, "<Error><Code>ExpiredToken</Code><Message>expired</Message></Error>", http.StatusBadRequest)
			return
		}
		forward.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	return server.URL
}

func awaitRows(t *testing.T, n *process.Node, query, want string) {
	t.Helper()
	process.Eventually(t, func() error {
		if got := fmt.Sprint(n.SQL("%s", query)); got != want {
			return fmt.Errorf("%s returns %s, not %s\n%v\n%v", query, got, want, n.Show("SHOW SINKS"), n.Show("SHOW SOURCES"))
		}
		return nil
	})
}

// TestSystemTemporaryKeys writes and reads with a policy for one prefix, while the keys expire. They come from the AWS chain, and from rotated secrets.
func TestSystemTemporaryKeys(t *testing.T) {
	b, dir := s3test.NewBucket(t, systems.Shared(t, "s3")), t.TempDir()
	var expired sync.Map
	var keys atomic.Pointer[credentials.Value]
	rotate := func() {
		next := b.KeysFor("team")
		for name, text := range map[string]string{"id": next.AccessKeyID, "secret": next.SecretAccessKey, "token": next.SessionToken} {
			if err := os.WriteFile(filepath.Join(dir, name), []byte(text+"\n"), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		if old := keys.Swap(&next); old != nil {
			expired.Store(old.SessionToken, true)
		}
	}
	rotate()
	agent := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		k := keys.Load()
		json.NewEncoder(w).Encode(map[string]any{"AccessKeyId": k.AccessKeyID, "SecretAccessKey": k.SecretAccessKey, "Token": k.SessionToken, "Expiration": time.Now().Add(time.Hour)})
	}))
	t.Cleanup(agent.Close)
	server := fmt.Sprintf("type = 's3', url = '%s', bucket = '%s'", amazon(t, b, &expired), b.Name)
	n := process.New(t, "--partitions", "2")
	n.Env = append(s3test.Isolation(), "AWS_CONTAINER_CREDENTIALS_FULL_URI="+agent.URL)
	n.Restart()
	for _, name := range []string{"id", "secret", "token"} {
		n.SQL("CREATE SECRET s3_%s FROM FILE '%s'", name, filepath.Join(dir, name))
	}
	n.SQL("CREATE CONNECTION machine WITH (%s, credentials = 'aws')", server)
	n.SQL("CREATE CONNECTION rotated WITH (%s, access_key = SECRET s3_id, secret_key = SECRET s3_secret, session_token = SECRET s3_token)", server)
	n.SQL("CREATE STREAM s (id BIGINT)")
	for _, c := range []string{"machine", "rotated"} {
		n.SQL("CREATE SINK files_%s FROM s WITH (connection = %[1]s, path = 'team/%[1]s', size = '1B', commit = '100ms')", c)
		n.SQL("CREATE SINK table_%s FROM s WITH (connection = %[1]s, path = 'team/table_%[1]s', format = 'iceberg', size = '1B', commit = '100ms')", c)
		n.SQL("CREATE STREAM from_%s (id BIGINT) WITH (connection = %[1]s, path = 'team/%[1]s', every = '100ms')", c)
		n.SQL("CREATE STREAM from_table_%s (id BIGINT) WITH (connection = %[1]s, path = 'team/table_%[1]s/data', every = '100ms')", c)
	}
	for i, want := range []string{"[[1]]", "[[1] [2]]"} {
		n.SQL("INSERT INTO s VALUES (%d)", i+1)
		for _, stream := range []string{"from_machine", "from_rotated", "from_table_machine", "from_table_rotated"} {
			awaitRows(t, n, "SELECT DISTINCT id FROM "+stream+" ORDER BY id", want) // an interrupted Iceberg commit leaves its data file behind
		}
		if i == 0 {
			rotate()
		}
	}
	n.SQL("CREATE CONNECTION anonymous WITH (%s)", server)
	for options, problem := range map[string]string{
		"connection = machine, path = 'other'":                     "access is denied",
		"connection = machine, path = 'team/../other'":             "must not contain",
		"connection = anonymous, path = 'team/a'":                  "access is denied",
		"connection = rotated, path = 'team/a', credentials='aws'": "cannot be combined",
	} {
		if _, err := n.Try("CREATE SINK denied FROM s WITH (" + options + ")"); err == nil || !strings.Contains(err.Error(), problem) {
			t.Errorf("%s: %v", options, err)
		}
	}
	checkOnlySuperusersChooseIdentity(t, n, server)
}

func checkOnlySuperusersChooseIdentity(t *testing.T, n *process.Node, server string) {
	as := func(role, sql string) error {
		_, err := process.Query(fmt.Sprintf("postgres://%s:secret@%s/millrace?sslmode=disable", role, n.PG), sql)
		return err
	}
	n.SQL("CREATE ROLE boss LOGIN SUPERUSER PASSWORD 'secret'")
	for _, sql := range []string{
		"CREATE ROLE dev LOGIN PASSWORD 'secret'", "GRANT CREATE ON SCHEMA public TO dev", "GRANT USAGE ON FOREIGN SERVER anonymous TO dev", "GRANT USAGE ON FOREIGN SERVER machine TO dev",
	} {
		if err := as("boss", sql); err != nil {
			t.Fatalf("%s: %v", sql, err)
		}
	}
	const source = "CREATE STREAM stolen (id BIGINT) WITH (path = 'team/machine', "
	for _, sql := range []string{
		"CREATE CONNECTION mine WITH (" + server + ", credentials = 'aws')",
		source + strings.Replace(server, "type", "connector", 1) + ", credentials = 'aws')",
		source + "connection = anonymous, credentials = 'aws')",
		source + "connection = machine, url = 'http://127.0.0.1:1')",
	} {
		if err := as("dev", sql); err == nil || !strings.Contains(err.Error(), "superuser") {
			t.Errorf("%s: %v", sql, err)
		}
	}
	if err := as("dev", source+"connection = machine)"); err != nil {
		t.Errorf("a granted connection: %v", err)
	}
}
