package node

import (
	"context"
	"log/slog"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/certs"
	"github.com/millrace/millrace/server/pgwire"
)

// refuseDiverged answers every request with the cause and the remedy until ctx ends. The stores are closed, so the data stays as it is. If the
// process exited instead, the other nodes could only report it as unreachable.
func refuseDiverged(ctx context.Context, cfg Config, why error, log *slog.Logger) {
	log.Error(why.Error(), "dir", cfg.DataDir)
	closed := openClosed(cfg, why, uint64(cfg.DiskReserve), log)
	defer closed.close()
	if socket, err := listenOrYield(cfg.Env.network(), "--pg", cfg.PG, DefaultPG, log); err == nil {
		settings := pgwire.DefaultConfig()
		settings.TLS = closed.ports.certs.Server(certs.ProtocolPostgreSQL)
		nobody := &access.Logins{Ready: func() error { return why }, Policy: func() *access.Policy { return access.NewPolicy(nil) }}
		pg := pgwire.New(settings, refusingBackend{why}, nobody, log)
		closed.g.Go(func() error { return pg.Serve(socket) })
		defer pg.Shutdown(ctx)
		defer socket.Close()
	}
	<-ctx.Done()
}

// refusingBackend begins no session.
type refusingBackend struct{ why error }

// Begin implements pgwire.Backend.
func (b refusingBackend) Begin(pgwire.Greeting) (pgwire.Session, []string, error) {
	return nil, nil, b.why
}
