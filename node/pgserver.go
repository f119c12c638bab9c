package node

import (
	"math/rand/v2"

	"github.com/millrace/millrace/internal/certs"
	"github.com/millrace/millrace/server/pgsession"
	"github.com/millrace/millrace/server/pgwire"
)

func (n *Node) newPG() *pgwire.Server {
	cfg := pgwire.DefaultConfig()
	cfg.MaxConnections, cfg.MaxMessageBytes = n.cfg.MaxPGConnections, n.cfg.MaxMessageBytes
	cfg.MaxStatementBytes = n.cfg.MaxStatementBytes
	cfg.TLS, cfg.Role, cfg.RequireTLS = n.ports.certs.Server(certs.ProtocolPostgreSQL), n.ports.certs.Role, n.cfg.TLSMode() == certs.Require
	cfg.FirstID = rand.Uint32N(1 << 30) // so that a pid identifies a connection in the whole cluster
	cfg.Chores = &n.chores
	return pgwire.New(cfg, pgsession.Backend{Sessions: n.sessions, Active: &n.scope.Active}, n.gate.Logins, n.log.With("part", "pg"))
}
