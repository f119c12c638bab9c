package monitor

import (
	"time"

	"github.com/millrace/millrace/coordinator"
	"github.com/millrace/millrace/internal/certs"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// Security is how a node's ports and files are protected.
type Security struct {
	Certs   *certs.Store // nil: the node has no certificates
	TLS     certs.Mode
	Dialer  *certs.Dialer
	Gossip  *coordinator.GossipSockets
	Exposed []string      // the client addresses that other machines can reach
	Key     func() string // the value of the setting encryption_key
}

func (sec Security) health() *internalv1.TLSHealth {
	t := &internalv1.TLSHealth{Required: sec.TLS == certs.Require, Problem: sec.Certs.Status().Problem}
	if file, expires := sec.Certs.Expiring(time.Now()); file != "" {
		t.Expiring, t.ExpiresUs = file, expires.UnixMicro()
	}
	return t
}

func (sec Security) report(s *Scrape) {
	s.Put("tls_fallbacks_total", float64(sec.Dialer.Fallbacks()))
	s.Put("gossip_refused_total", float64(sec.Gossip.Refused()))
	st := sec.Certs.Status()
	s.Put("tls_reload_errors_total", float64(st.ReloadErrors))
	if sec.Certs == nil {
		return
	}
	s.Put("tls_expiry_timestamp_seconds", float64(st.Authority.Unix()), "authority")
	s.Put("tls_expiry_timestamp_seconds", float64(st.Node.Unix()), "node")
	s.Put("tls_expiry_timestamp_seconds", float64(st.Server.Unix()), "clients")
}
