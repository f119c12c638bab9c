package console

import (
	"context"
	"net/http"
	"net/url"
	"slices"

	"golang.org/x/sync/errgroup"
)

// connectorHandler serves the sources, sinks and connections. Its cache has its own lock.
type connectorHandler struct {
	sql        *sqlRunner
	status     *clusterStatus
	authorizer Authorizer
	cache      *roleCache[*connectorsPage]
}

// connectorsPage lists the sources, sinks and connections. Secrets appear in it only by name.
type connectorsPage struct {
	Sources, Sinks, Connections *listing
	Failing                     int // sources and sinks that cannot work now
}

// Empty reports whether there is nothing to list.
func (p *connectorsPage) Empty() bool {
	return p.Sources.Empty() && p.Sinks.Empty() && p.Connections.Empty()
}

func (h *connectorHandler) loadConnectors(r *http.Request) (any, error) {
	all, err := h.cache.get(r.Context(), h.readConnectors)
	if err != nil {
		return nil, err
	}
	q := r.URL.Query()
	return &connectorsPage{
		Sources:     all.Sources.browse(q, "sources", "name", "connector", "state"),
		Sinks:       all.Sinks.browse(q, "sinks", "name", "connector", "state", "reads"),
		Connections: all.Connections.browse(q, "connections", "name", "type"),
		Failing:     all.Failing,
	}, nil
}

func (h *connectorHandler) readConnectors(ctx context.Context) (*connectorsPage, error) {
	p := &connectorsPage{}
	tables := map[string]bool{}
	var g errgroup.Group
	g.Go(func() (err error) { p.Sources, err = h.sql.list(ctx, "SHOW SOURCES"); return err })
	g.Go(func() (err error) { p.Sinks, err = h.sql.list(ctx, "SHOW SINKS"); return err })
	g.Go(func() (err error) { p.Connections, err = h.sql.list(ctx, "SHOW CONNECTIONS"); return err })
	g.Go(func() error {
		f, err := h.status.figures(ctx)
		for i := 0; err == nil && i < len(f.Streams); i++ {
			tables[f.Streams[i].Name] = f.Streams[i].Table
		}
		return err
	})
	if err := g.Wait(); err != nil {
		return nil, err
	}
	for _, row := range p.Sources.Rows {
		if row["kind"] = "STREAM"; tables[row["name"]] {
			row["kind"] = "TABLE"
		}
	}
	for _, row := range p.Sinks.Rows {
		row["kind"] = "SINK"
	}
	for _, row := range slices.Concat(p.Sources.Rows, p.Sinks.Rows) {
		if row["mark"] = connectorMark(row["state"]); connectorFails(row) {
			p.Failing++
		}
		if h.authorizer.Can(ctx, Own, row["name"]) {
			row["owned"] = "t"
		}
	}
	failingFirst(p.Sources.Rows)
	failingFirst(p.Sinks.Rows)
	return p, nil
}

func connectorFails(row entry) bool { return row["state"] == "away" || row["state"] == "failed" }

// failingFirst moves the failing connectors to the first page.
func failingFirst(rows []entry) {
	rank := map[bool]int{true: 0, false: 1}
	slices.SortStableFunc(rows, func(a, b entry) int { return rank[connectorFails(a)] - rank[connectorFails(b)] })
}

// connectorMark returns the mark for the state of a source or sink.
func connectorMark(state string) string {
	switch state {
	case "running", "snapshot":
		return "ok"
	case "failed":
		return "critical"
	case "away":
		return "warning"
	}
	return "waiting"
}

// connectorOperation completes an operation on the source or sink that params names. Its statement is before, the object, and after.
func connectorOperation(params url.Values, before, after string, op operation) (*operation, error) {
	kind, err := oneOf("kind of connector", params.Get("kind"), "STREAM", "TABLE", "SINK")
	op.Section, op.Back, op.Title = "connectors", "/connectors", op.Button+" "+params.Get("name")+"?"
	op.statement = fixed(before + " " + kind + " " + sqlName(params.Get("name")) + after)
	return &op, err
}

func pauseConnector(_ context.Context, params url.Values) (*operation, error) {
	return connectorOperation(params, "ALTER", " PAUSE", operation{
		Button: "Pause", Done: "The connector was paused.", Destructive: true,
		About: "The connector stops and keeps its position. Its lag grows until you resume it, and the changes that it has not read may take up disk space.",
	})
}

func resumeConnector(_ context.Context, params url.Values) (*operation, error) {
	return connectorOperation(params, "ALTER", " RESUME", operation{
		Button: "Resume", Done: "The connector was resumed.", About: "The connector continues from its stored position.",
	})
}

func verifyConnector(_ context.Context, params url.Values) (*operation, error) {
	return connectorOperation(params, "VERIFY", "", operation{
		Button: "Verify", Done: "No differences were found.",
		About: "Millrace compares all rows with the other system and changes nothing. This puts load on that system, and takes a while for a large table.",
	})
}

func resyncConnector(_ context.Context, params url.Values) (*operation, error) {
	return connectorOperation(params, "ALTER", " RESYNC", operation{
		Button: "Resync", Done: "The differences were repaired.", Destructive: true,
		About: "Millrace repairs the copy so that it equals the original: missing rows are added, different rows are overwritten, and extra rows are deleted.",
	})
}
