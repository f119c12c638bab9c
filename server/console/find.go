package console

import (
	"context"
	"net/http"
	"net/url"
	"strings"
	"sync"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/server/console/graph"
)

// findHandler searches all kinds of objects by name. It has no state.
type findHandler struct {
	sql        *sqlRunner
	status     *clusterStatus
	privileges privileges
}

// found is the result of a search.
type found struct {
	Query      string
	Hits       []hit
	More       int      // hits that are not shown
	Unsearched []string // the kinds of objects whose list is unavailable
}

type hit struct{ Kind, Name, Path string }

// searchedList is a statement whose rows are searched by name.
type searchedList struct {
	kind, statement, column string
	path                    string // the name is appended, as a parameter if path ends with "="
	monitor, superuser      bool   // the statement requires this
}

var searchedLists = []searchedList{
	{kind: "consumer group", statement: "SHOW GROUPS", column: "name", path: "/groups/", monitor: true},
	{kind: "schema", statement: "SHOW SUBJECTS", column: "subject", path: "/registry/"},
	{kind: "queue", statement: "SHOW QUEUES", column: "name", path: "/queues/"},
	{kind: "sink", statement: "SHOW SINKS", column: "name", path: "/connectors?q="},
	{kind: "connection", statement: "SHOW CONNECTIONS", column: "name", path: "/connectors?q="},
	{kind: "receiver", statement: "SHOW RECEIVERS", column: "name", path: "/alerts/receivers?q=", superuser: true},
	{kind: "role", statement: "SHOW ROLES", column: "name", path: "/access/roles/"},
	{kind: "token", statement: "SHOW TOKENS", column: "name", path: "/access/tokens?q="},
}

func (l searchedList) hit(name string) hit {
	if strings.HasSuffix(l.path, "=") {
		return hit{l.kind, name, l.path + url.QueryEscape(name)}
	}
	return hit{l.kind, name, l.path + graph.PathOf(name)}
}

// loadFind searches all objects that the role may see by name, and opens the only hit. The parameter "exact" opens a relation of any kind.
func (h *findHandler) loadFind(r *http.Request) (any, error) {
	if name := r.URL.Query().Get("exact"); name != "" {
		return nil, h.openRelation(r.Context(), name)
	}
	f := &found{Query: strings.TrimSpace(r.URL.Query().Get("q"))}
	if f.Query == "" {
		return f, nil
	}
	lists := make([]*listing, len(searchedLists))
	var asking sync.WaitGroup
	ctx := r.Context()
	for i, l := range searchedLists {
		if (!l.monitor || h.privileges.Sees(ctx, "")) && (!l.superuser || h.privileges.Can(ctx, ActAsSuperuser, "")) {
			asking.Go(func() { lists[i], _ = h.sql.list(ctx, l.statement) }) // the error is in the listing
		}
	}
	hits, err := h.relationsAndNodes(ctx)
	dashboards, dashboardsErr := listDashboards(ctx, h.sql)
	if asking.Wait(); err != nil {
		return nil, err
	}
	for _, object := range hits {
		f.add(object)
	}
	if dashboardsErr != nil {
		f.Unsearched = append(f.Unsearched, "dashboards")
	}
	for _, d := range dashboards {
		if matches(d.Title, f.Query) {
			f.add(hit{"dashboard", d.Title, dashboardPath(d.Name)})
		} else {
			f.add(hit{"dashboard", d.Name, dashboardPath(d.Name)})
		}
	}
	for i, l := range searchedLists {
		if lists[i] == nil {
			continue
		}
		if lists[i].Error != "" {
			f.Unsearched = append(f.Unsearched, l.kind+"s")
		}
		for _, row := range lists[i].Rows {
			f.add(l.hit(row[l.column]))
		}
	}
	if len(f.Hits) == 1 && len(f.Unsearched) == 0 {
		return nil, redirect(f.Hits[0].Path)
	}
	return f, nil
}

// add adds an object if it matches. An object with exactly the name comes first, so that it is shown however many others match.
func (f *found) add(h hit) {
	switch {
	case strings.EqualFold(h.Name, f.Query):
		f.Hits = append([]hit{h}, f.Hits...)
	case matches(h.Name, f.Query):
		f.Hits = append(f.Hits, h)
	}
	if len(f.Hits) > listed {
		f.Hits, f.More = f.Hits[:listed], f.More+1
	}
}

func (h *findHandler) relationsAndNodes(ctx context.Context) ([]hit, error) {
	hits, err := h.relationHits(ctx)
	if err != nil || !h.privileges.Sees(ctx, "") {
		return hits, err
	}
	cluster, err := h.status.describe(ctx)
	if err != nil {
		return nil, err
	}
	for _, n := range members(cluster) {
		hits = append(hits, hit{"node", n.Name, "/cluster#" + url.PathEscape(n.Name)})
	}
	return hits, nil
}

func (h *findHandler) relationHits(ctx context.Context) (hits []hit, err error) {
	figures, err := h.status.figures(ctx)
	if err != nil {
		return nil, err
	}
	for _, st := range figures.Streams {
		kind := "stream"
		if st.Table {
			kind = "table"
		}
		hits = append(hits, hit{kind, st.Name, streamPath(st.Name)})
	}
	for _, v := range figures.Views {
		kind := "view"
		if v.Alert {
			kind = "alert"
		}
		hits = append(hits, hit{kind, v.Name, "/views/" + graph.PathOf(v.Name)})
	}
	return hits, nil
}

// openRelation returns the redirect to the page of a stream, table or view.
func (h *findHandler) openRelation(ctx context.Context, name string) error {
	hits, err := h.relationHits(ctx)
	if err != nil {
		return err
	}
	for _, relation := range hits {
		if relation.Name == name {
			return redirect(relation.Path)
		}
	}
	return fault.New(fault.NotFound, "relation %q does not exist, or your role cannot see it", name)
}
