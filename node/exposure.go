package node

import (
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/certs"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/service/health"
)

// exposed returns the addresses on which clients of other machines can reach a node.
func (a Addresses) exposed() []string {
	return slices.DeleteFunc([]string{a.GRPC, a.HTTP, a.PG, a.Kafka}, func(address string) bool {
		at, err := netip.ParseAddrPort(address)
		return err != nil || at.Addr().Unmap().IsLoopback()
	})
}

// warnIfUnauthenticated logs that authentication is off where an operator would not expect it: on a reachable node, or on one with certificates.
func (a Addresses) warnIfUnauthenticated(log *slog.Logger) {
	switch exposed := a.exposed(); {
	case a.Auth:
	case len(exposed) > 0:
		log.Warn("authentication is off, and other machines can reach this node: any client can read, change and drop everything",
			"addresses", strings.Join(exposed, ","), "advice", health.EnableAuthentication)
	case a.TLS != certs.Off:
		log.Warn("authentication is off although TLS is on: any client can read, change and drop everything", "advice", health.EnableAuthentication)
	}
}

// checkExposure refuses to bootstrap a cluster without certificates that other machines can reach, because any of them could read and change
// everything. An existing cluster only needs authentication; see requireAuthentication.
func (p *ports) checkExposure(cfg Config, bootstraps func() (bool, error), log *slog.Logger) error {
	if p.certs != nil || cfg.Insecure {
		return nil
	}
	open := ""
	for _, port := range []struct {
		flag string
		at   net.Addr
	}{
		{"--listen", p.shared.Addr()}, {"--gossip", p.gossip.TCPAddr()}, {"--http", p.http.Addr()},
		{"--pg", p.pg.Addr()}, {"--kafka", p.kafka.Addr()},
	} {
		if open == "" && !port.at.(*net.TCPAddr).IP.IsLoopback() {
			open = port.flag + " " + port.at.String()
		}
	}
	if open == "" {
		return nil
	}
	p.unprotected = open
	founds, err := bootstraps()
	if err != nil {
		return err
	}
	if founds {
		return fault.New(fault.Invalid, "with %s other machines can reach this node, and without certificates any of them could read and change all data of the new cluster; "+
			"create certificates with millrace certs DIR --host NAME and add --certs DIR, or add --insecure if the network is trusted", open)
	}
	log.Warn("other machines can reach this node, and without certificates any of them can read and change everything; see millrace certs --help, or "+
		"add --insecure if the network is trusted", "port", open)
	return nil
}
