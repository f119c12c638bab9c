package node

import (
	"context"
	"errors"
	"log/slog"
	"net"

	"github.com/millrace/millrace/cluster/peers"
	"github.com/millrace/millrace/coordinator"
	"github.com/millrace/millrace/internal/certs"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/network"
	"github.com/millrace/millrace/server/listener"
)

// ports are a node's listening sockets and the certificates that protect them.
type ports struct {
	unprotected string // a flag and its address, if other machines can reach that without certificates, and without --insecure

	mode   certs.Mode
	certs  *certs.Store // nil without TLS
	dialer *certs.Dialer

	shared *listener.Shared // gRPC and Raft
	gossip *coordinator.GossipSockets
	http   net.Listener
	pg     net.Listener
	kafka  net.Listener
}

// open binds all ports except that of gossip. After an error the caller still calls close.
func (p *ports) open(cfg Config, log *slog.Logger) (err error) {
	if err := p.openCerts(cfg, log); err != nil {
		return err
	}
	if err := p.openShared(cfg); err != nil {
		return err
	}
	if p.http, err = cfg.Env.network().Listen(cfg.HTTP); err != nil {
		return fault.Wrap(fault.Invalid, err, "--http %s", cfg.HTTP)
	}
	if p.pg, err = listenOrYield(cfg.Env.network(), "--pg", cfg.PG, DefaultPG, log); err != nil {
		return err
	}
	p.kafka, err = listenOrYield(cfg.Env.network(), "--kafka", cfg.Kafka, DefaultKafka, log)
	return err
}

// openCerts loads the certificates, if there are any, and creates the dialer for other nodes.
func (p *ports) openCerts(cfg Config, log *slog.Logger) (err error) {
	if p.mode = cfg.TLSMode(); cfg.Certs != "" {
		if p.certs, err = certs.Open(cfg.Certs); err != nil {
			return fault.Wrap(fault.Invalid, err, "--certs")
		}
	}
	p.dialer = certs.NewDialer(cfg.Env.network(), p.certs, p.mode, peers.KeepaliveTimeout, log.With("part", "certs"))
	return nil
}

func (p *ports) openShared(cfg Config) error {
	tcp, err := cfg.Env.network().Listen(cfg.Listen)
	if err != nil {
		return fault.Wrap(fault.Invalid, err, "--listen %s", cfg.Listen)
	}
	p.shared = listener.NewShared(tcp, cfg.MaxConnections, listener.Security{Certs: p.certs, Mode: p.mode}, p.dialer)
	return nil
}

// openGossip binds the gossip port, which the coordinator takes over.
func (p *ports) openGossip(ctx context.Context, cfg Config) (err error) {
	if p.gossip, err = coordinator.ListenGossip(cfg.Env.network(), cfg.Gossip); err != nil {
		return fault.Wrap(fault.Invalid, err, "--gossip %s", cfg.Gossip)
	}
	if err := p.checkReach(ctx, cfg); err != nil {
		return err
	}
	advertised, err := advertisedIP(cfg.Advertise, p.gossip.TCPAddr().IP)
	if err != nil {
		return err
	}
	p.gossip.Advertise(advertised)
	p.gossip.Secure(p.certs, p.mode, p.dialer)
	return nil
}

// reloadCerts loads renewed certificates until ctx ends.
func (p *ports) reloadCerts(ctx context.Context, log *slog.Logger) error {
	if p.certs == nil {
		return nil
	}
	return p.certs.Run(ctx, log.With("part", "certs"))
}

// addresses returns the bound addresses, without Name and Auth.
func (p *ports) addresses() Addresses {
	return Addresses{
		GRPC: p.shared.Addr().String(), Gossip: p.gossip.Addr(), HTTP: p.http.Addr().String(), PG: p.pg.Addr().String(),
		Kafka: p.kafka.Addr().String(), TLS: p.mode,
	}
}

func (p *ports) close() error {
	var errs []error
	if p.shared != nil {
		errs = append(errs, listener.Close(p.shared))
	}
	for _, l := range []net.Listener{p.http, p.pg, p.kafka} {
		if l != nil {
			errs = append(errs, listener.Close(l))
		}
	}
	return errors.Join(errs...)
}

// listenOrYield listens on the address given by a flag. Without the flag it uses the standard address or, if that is in use, a free port, so that several
// nodes on one machine need no flags.
func listenOrYield(on network.Network, flag, given, standard string, log *slog.Logger) (net.Listener, error) {
	address := given
	var taken error
	if given == "" {
		l, err := on.Listen(standard)
		if err == nil {
			return l, nil
		}
		address, taken = "127.0.0.1:0", err
	}
	l, err := on.Listen(address)
	if err != nil {
		return nil, fault.Wrap(fault.Invalid, err, "%s %s", flag, address)
	}
	if taken != nil {
		log.Warn("the default port is not available, so the node listens on another one; set "+flag+" to choose a fixed port",
			"default", standard, "address", l.Addr().String(), "err", taken)
	}
	return l, nil
}
