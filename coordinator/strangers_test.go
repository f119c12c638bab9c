package coordinator

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/certs"
	"github.com/millrace/millrace/internal/network"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// TestTLSAdvice has nodes join one whose connections are protected in another way: the operator is told what to do.
func TestTLSAdvice(t *testing.T) {
	folder := func() string {
		dir := filepath.Join(t.TempDir(), "certs")
		if _, err := certs.Make(dir, certs.Request{Hosts: []string{"db1"}}); err != nil {
			t.Fatal(err)
		}
		return dir
	}
	start := func(name, dir string) *gossip {
		sockets, err := ListenGossip(network.System{}, "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		mode, store := certs.Off, (*certs.Store)(nil)
		if dir != "" {
			mode = certs.Require
			if store, err = certs.Open(dir); err != nil {
				t.Fatal(err)
			}
		}
		sockets.Secure(store, mode, certs.NewDialer(network.System{}, store, mode, 0, testLogger(name)))
		g, err := startGossip(sockets, "1", &internalv1.GossipMeta{ClusterId: "c", NodeId: name, Name: name}, testLogger(name), strings.TrimSpace, func() {})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(g.stop)
		return g
	}
	own, other := folder(), folder()
	secure, plain := start("secure", own), start("plain", "")
	for _, c := range []struct {
		name, dir string
		join      *gossip
		want      string // empty: it gets in
	}{
		{"friend", own, secure, ""},
		{"bare", "", secure, "start this node with --certs DIR"},
		{"foreign", other, secure, "ca.crt, node.crt, node.key and gossip.key of that cluster"},
		{"early", own, plain, "--tls prefer"},
	} {
		mode := certs.Require
		if c.dir == "" {
			mode = certs.Off
		}
		n, err := start(c.name, c.dir).join([]string{c.join.addr})
		if advice := tlsAdvice(err, mode); (n == 1) != (c.want == "") || !strings.Contains(advice, c.want) {
			t.Errorf("%s: %d answer, %v, %q; want %q", c.name, n, err, advice, c.want)
		}
	}
}
