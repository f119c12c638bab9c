package console

import (
	"net/http"
	"time"

	"github.com/millrace/millrace/service/sso"
)

// routes returns the mux with all routes of the console. It does not authenticate; New wraps it in the middleware.
func (h *handlers) routes(render *renderer, live *liveUpdates) *http.ServeMux {
	mux, rt := http.NewServeMux(), &router{render: render, live: live}
	for _, p := range h.pages() {
		render.register(p.template)
		mux.HandleFunc("GET "+p.path, func(w http.ResponseWriter, r *http.Request) { rt.serve(w, r, &p) })
	}
	for _, name := range []string{"error", "login", "operation", "removed"} { // these templates belong to no page of the table
		render.register(name)
	}
	for _, a := range h.actions() {
		mux.HandleFunc("POST "+a.path, func(w http.ResponseWriter, r *http.Request) { rt.act(w, r, a) })
	}
	for _, a := range h.dashboardActions() {
		mux.HandleFunc("POST "+a.path, func(w http.ResponseWriter, r *http.Request) { h.dashboardForms.submitDashboardForm(w, r, a) })
	}
	mux.HandleFunc("GET /dashboards/{name}/export", h.dashboards.exportDashboard)
	mux.HandleFunc("GET /do/{operation}", h.operations.serveOperation)
	mux.HandleFunc("POST /do/{operation}", h.operations.serveOperation)
	mux.HandleFunc("GET /login", h.login.showLogin)
	mux.HandleFunc("POST /login", h.login.login)
	mux.HandleFunc("GET /login/providers", h.login.listProviders)
	mux.HandleFunc("GET /login/start", h.login.beginSignOn)
	mux.HandleFunc("GET "+sso.CallbackPath, h.login.finishSignOn)
	mux.HandleFunc("POST /logout", h.login.logout)
	mux.Handle("GET /static/", staticFiles())
	mux.HandleFunc("GET /sql/csv", h.worksheet.download)
	mux.HandleFunc("GET /sql/vocabulary", h.editor.serveVocabulary)
	mux.HandleFunc("POST /sql/check", h.editor.checkSyntax)
	mux.HandleFunc("POST "+uploadPath, h.uploads.receiveFile)
	mux.HandleFunc("/", render.notFound)
	return mux
}

// pages returns the screens of the console.
func (h *handlers) pages() []page {
	return []page{
		{path: "/{$}", section: "start", template: "start", load: h.overview.loadStart, parts: []string{"title", "state", "busy"}},
		{path: "/dashboards", section: "dashboards", template: "dashboards", load: h.dashboards.loadDashboards},
		{path: "/dashboards-new", section: "dashboards", template: "dashboard-new", load: loadNewDashboard},
		{path: "/dashboards/{name}", section: "dashboards", template: "dashboard", load: h.dashboards.loadDashboard, stream: h.dashboards.followDashboard},
		{path: "/dashboards/{name}/panel", section: "dashboards", template: "dashboard-panel", load: h.dashboardForms.loadDashboardForm},
		{path: "/dashboards/{name}/settings", section: "dashboards", template: "dashboard-settings", load: h.dashboardForms.loadDashboardForm},
		{path: "/dashboards/{name}/remove", section: "dashboards", template: "dashboard-remove", load: h.dashboardForms.loadDashboardRemoval},
		{path: "/streams", section: "streams", template: "streams", load: h.streams.loadStreams, parts: []string{"list"}},
		{path: "/streams/{name}", section: "streams", template: "stream", load: h.streams.loadStream, stream: h.streams.followStream},
		{path: "/streams/{name}/search", section: "streams", template: "search", load: h.streams.loadSearch},
		{path: "/streams/{name}/seek", section: "streams", template: "seek", load: h.streams.loadSeek},
		{path: "/streams/{name}/columns", section: "streams", template: "columns", load: h.streams.loadColumns},
		{path: "/streams/{name}/partitions", section: "streams", template: "partitions", load: h.streams.loadPartitions, parts: []string{"list"}, every: listRefresh},
		{path: "/streams/{name}/readers", section: "streams", template: "readers", load: h.streams.loadReaders, parts: []string{"list"}, every: listRefresh},
		{path: "/streams/{name}/dead", section: "streams", template: "dead", load: h.streams.loadDead},
		{path: "/streams/{name}/{partition}/{offset}", section: "streams", template: "record", load: h.streams.loadRecord},
		{path: "/connectors", section: "connectors", template: "connectors", load: h.connectors.loadConnectors, parts: []string{"all"}, every: 2 * time.Second},
		{path: "/alerts", section: "alerts", template: "alerts", load: h.alerts.loadAlerts, parts: []string{"title", "all"}, every: 2 * time.Second},
		{path: "/alerts/silence", section: "alerts", template: "silence", load: h.alerts.loadSilence},
		{path: "/alerts/receivers", section: "alerts", template: "receivers", load: h.alerts.loadReceivers, parts: []string{"list"}, every: listRefresh},
		{path: "/groups", section: "groups", template: "groups", load: h.groups.loadGroups, parts: []string{"list"}, every: listRefresh},
		{path: "/groups/{name}", section: "groups", template: "group", load: h.groups.loadGroup, parts: []string{"list"}, every: listRefresh},
		{path: "/registry", section: "schemas", template: "subjects", load: h.subjects.loadSubjects}, // /schemas and /subjects belong to the registry's API
		{path: "/registry/{name}", section: "schemas", template: "subject", load: h.subjects.loadSubject},
		{path: "/statements", section: "statements", template: "statements", load: h.statements.loadStatements, parts: []string{"list"}},
		{path: "/queues", section: "queues", template: "queues", load: h.queues.loadQueues, parts: []string{"list"}, every: listRefresh},
		{path: "/queues/{name}", section: "queues", template: "queue", load: h.queues.loadQueue, parts: []string{"heading", "state"}, every: listRefresh},
		{path: "/targets", section: "targets", template: "targets", load: h.targets.loadTargets, parts: []string{"list"}, every: targetsRefresh},
		{path: "/usage", section: "usage", template: "usage", load: h.usage.loadUsage, parts: []string{"list"}, every: listRefresh},
		{path: "/backups", section: "backups", template: "backups", load: h.backups.loadBackups, parts: []string{"list"}, every: listRefresh},
		{path: "/access", section: "access", template: "roles", load: h.access.loadRoles},
		{path: "/access/roles/{name}", section: "access", template: "role", load: h.access.loadRole},
		{path: "/access/grants", section: "access", template: "grants", load: h.access.loadGrants},
		{path: "/access/tokens", section: "access", template: "tokens", load: h.access.loadTokens},
		{path: "/access/audit", section: "access", template: "audit", load: h.access.loadAudit},
		{path: "/find", section: "find", template: "find", load: h.find.loadFind},
		{path: "/views", section: "views", template: "views", load: h.views.loadViews, parts: []string{"list"}},
		{path: "/views/{name}", section: "views", template: "view", load: h.views.loadView, parts: []string{"state", "graph", "rows", "trouble", "stages"}},
		{path: "/views/{name}/trace", section: "views", template: "trace", load: h.traces.loadTrace},
		{path: uploadPath, section: "load", template: "load", load: loadUploadForm},
		{path: uploadPath + "/{id}", section: "load", template: "review", load: h.uploads.loadReview},
		{path: "/lineage", section: "lineage", template: "lineage", load: h.lineage.loadLineage, stream: h.lineage.followLineage},
		{path: "/sql", section: "sql", template: "sql", load: h.worksheet.loadSheet, stream: h.worksheet.followSheet, editor: true},
		{path: "/cluster", section: "cluster", template: "cluster", load: h.cluster.loadCluster, parts: []string{"state", "nodes", "moves", "partitions"}},
	}
}

// actions returns the forms that redirect to a page, or else show themselves or the error page.
func (h *handlers) actions() []action {
	cluster := &page{section: "cluster", template: "cluster", load: h.cluster.loadCluster}
	return []action{
		{path: uploadPath + "/{id}", do: h.uploads.reviewFile},
		{path: "/sql", do: h.worksheet.runSheet},
		{path: "/cluster/drain", do: h.cluster.drain, form: cluster},
		{path: "/cluster/remove", do: h.cluster.remove, form: cluster},
		{path: "/alerts/silence", do: h.alerts.silence, form: &page{section: "alerts", template: "silence", load: h.alerts.loadSilence}},
		{path: "/alerts/silence/end", do: h.alerts.endSilence},
	}
}

// dashboardActions returns the forms that change a dashboard.
func (h *handlers) dashboardActions() []dashboardAction {
	return []dashboardAction{
		{"/dashboards/create", "dashboard-new", h.dashboardForms.createDashboard},
		{"/dashboards/import", "dashboard-new", h.dashboardForms.importDashboard},
		{"/dashboards/add", "dashboard-panel", h.dashboardForms.addResult},
		{"/dashboards/panel", "dashboard-panel", h.dashboardForms.savePanel},
		{"/dashboards/move", "", movePanel},
		{"/dashboards/remove", "", removeFromDashboard},
		{"/dashboards/settings", "dashboard-settings", saveDashboardSettings},
		{"/dashboards/share", "dashboard-settings", shareDashboard},
	}
}

// operationConstructors returns the forms under /do/, by name.
func (h *handlers) operationConstructors() map[string]operationConstructor {
	return map[string]operationConstructor{
		"reset-offsets":    h.groups.resetOffsets,
		"produce":          h.streams.produce,
		"set-retention":    h.streams.setRetention,
		"pause":            pauseConnector,
		"resume":           resumeConnector,
		"verify":           verifyConnector,
		"resync":           resyncConnector,
		"pause-queue":      pauseQueue,
		"resume-queue":     resumeQueue,
		"redrive":          h.queues.redrive,
		"cancel-job":       cancelQueueJob,
		"run-job":          runQueueJob,
		"reschedule-job":   rescheduleQueueJob,
		"test-receiver":    testReceiver,
		"cancel-statement": h.statements.cancelStatement,
		"create-role":      h.access.createRole,
		"drop-role":        dropRole,
		"grant-role":       grantRole,
		"revoke-role":      revokeRole,
		"grant":            grant,
		"revoke":           h.access.revoke,
		"drop-token":       dropToken,
	}
}
