package core

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	grpcstatus "google.golang.org/grpc/status"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/internal/certs"
	"github.com/millrace/millrace/internal/testsize"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/test/kit/process"
)

// A cluster moves from plaintext to TLS by two rolling restarts, and a client that writes all the while sees no error. Then strangers are refused.
func TestMoveToTLS(t *testing.T) {
	testsize.Slow(t)
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "certs")
	if r := cli(t, nil, "certs", dir, "--host", "db1"); r.code != 0 {
		t.Fatal(r)
	}
	nodes := cluster(t, 3, "--partitions", "2")
	sql(t, nodes[0].GRPC, "CREATE TABLE kept (id BIGINT PRIMARY KEY)")
	var addrs []string
	for _, s := range nodes {
		addrs = append(addrs, s.GRPC)
	}
	written := 0
	write := func(c *client.Client) {
		t.Helper()
		written++
		if _, err := c.Exec(t.Context(), "INSERT INTO kept VALUES ($1)", written); err != nil {
			t.Errorf("row %d: %v", written, err)
		}
	}
	// roll restarts the nodes one by one, with more flags, while a client works.
	roll := func(flags []string, options ...client.Option) *client.Client {
		c := process.Dial(t, addrs, options...)
		for i, s := range nodes {
			s.StopCleanly()
			write(c)
			s.Args = append([]string{"--join", nodes[(i+1)%len(nodes)].Gossip}, flags...)
			s.Restart()
			eventually(t, func() string {
				st, err := c.Cluster().Describe(t.Context())
				if err != nil {
					return err.Error()
				}
				for _, p := range st.Partitions {
					if len(p.InSync) < len(nodes) {
						return fmt.Sprintf("partition %d is in sync on %v", p.Id, p.InSync)
					}
				}
				return ""
			})
			write(c)
		}
		return c
	}
	roll([]string{"--certs", dir, "--tls", "prefer"})
	c := roll([]string{"--certs", dir}, client.WithCertificates(dir))
	rows, err := c.Query(t.Context(), "SELECT count(*) AS n FROM kept")
	if err != nil {
		t.Fatal(err)
	}
	defer rows.Close()
	var n int64
	for rows.Next() {
		if err := rows.Scan(&n); err != nil {
			t.Fatal(err)
		}
	}
	if n != int64(written) || written != 4*len(nodes) {
		t.Errorf("%d rows of %d", n, written)
	}

	if r := cli(t, nil, "cluster", "status", "--addr", addrs[0]); r.code != 1 || !strings.Contains(r.err, "requires TLS") {
		t.Errorf("plaintext: %+v", r)
	}
	config, err := certs.Client(dir, "")
	if err != nil {
		t.Fatal(err)
	}
	conn, err := grpc.NewClient(addrs[0], grpc.WithTransportCredentials(credentials.NewTLS(config)))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := internalv1.NewControlClient(conn).Propose(t.Context(), &internalv1.ProposeRequest{}); grpcstatus.Code(err) != codes.PermissionDenied {
		t.Errorf("a client commands the nodes: %v", err)
	}
}
