package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"

	"github.com/millrace/millrace/internal/lifetime"
	"github.com/millrace/millrace/internal/monitoring"
	"github.com/millrace/millrace/server/grpcserver"
	"github.com/millrace/millrace/server/httpserver"
	"github.com/millrace/millrace/server/listener"
	"github.com/millrace/millrace/storage"
)

// closedPorts answers on the gRPC and HTTP ports while the node cannot serve. Health checks then do not restart the process in vain,
// other nodes can report why it is down, and clients fail over. The other ports refuse connections, which makes their clients
// try another node.
type closedPorts struct {
	ports ports
	scope *lifetime.Scope
	log   *slog.Logger
	grpc  *grpc.Server
	http  *http.Server
	end   context.CancelFunc
	g     errgroup.Group
}

// openClosed binds the ports. It skips a port that is in use, which the node reports when it restarts. why is the answer to every request.
// It must not name the data directory, because no client can be authenticated.
func openClosed(cfg Config, why error, reserve uint64, log *slog.Logger) *closedPorts {
	ctx, cancel := context.WithCancel(context.Background())
	c := &closedPorts{log: log, scope: lifetime.New(log), end: cancel}
	p := &c.ports
	if err := p.openCerts(cfg, log); err != nil {
		log.Warn("cannot answer health checks while the node is not serving", "err", err)
		return c
	}
	c.g.Go(func() error { return ended(p.reloadCerts(ctx, log)) })
	if p.openShared(cfg) == nil {
		p.shared.Raft.Close()
		p.shared.Refused.Close()
		c.grpc = grpcserver.NewUnavailable(why)
		c.g.Go(p.shared.Run)
		c.g.Go(func() error { return c.grpc.Serve(p.shared.GRPC) })
	}
	if socket, err := cfg.Env.network().Listen(cfg.HTTP); err == nil {
		c.http = &http.Server{Handler: httpserver.RequireTLS(p.mode, closedPages(why.Error(), cfg.DataDir, reserve)), ReadHeaderTimeout: 5 * time.Second, MaxHeaderBytes: 64 << 10}
		c.g.Go(func() error { return c.http.Serve(listener.Web(socket, p.certs, c.scope)) })
	}
	return c
}

// closedPages serves the health check and the disk metrics that alerts need. Every other path returns text.
func closedPages(text, dir string, reserve uint64) http.Handler {
	figures := prometheus.NewRegistry()
	gauge := func(name string, value func() float64) {
		figures.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: monitoring.Prefix + name, Help: monitoring.Find(name).Help}, value))
	}
	gauge("disk_free_bytes", func() float64 { free, _ := storage.FreeSpace(existing(dir)); return float64(free) })
	gauge("disk_reserve_bytes", func() float64 { return float64(reserve) })
	mux := http.NewServeMux()
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "waiting:", text) })
	mux.Handle("GET /metrics", promhttp.HandlerFor(figures, promhttp.HandlerOpts{}))
	mux.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) { http.Error(w, text, http.StatusServiceUnavailable) })
	return mux
}

// close releases the ports for the restarting node.
func (c *closedPorts) close() {
	c.end()
	if c.http != nil {
		c.http.Close()
	}
	if c.grpc != nil {
		c.grpc.Stop()
		c.ports.shared.Close()
	}
	if err := c.g.Wait(); err != nil && !errors.Is(err, http.ErrServerClosed) && !errors.Is(err, grpc.ErrServerStopped) {
		c.log.Warn("a server failed while the node was not serving", "err", err)
	}
	c.scope.Tasks.Wait()
	c.scope.StopServing()
}
