package console

import (
	"context"
	"log/slog"

	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/server/console/upload"
	"github.com/millrace/millrace/session/panels"
)

// handlers has one handler for each area of the console. It exists only to build the routes; no handler refers to it.
type handlers struct {
	access         *accessHandler
	alerts         *alertHandler
	backups        *backupHandler
	cluster        *clusterHandler
	connectors     *connectorHandler
	dashboardForms *dashboardFormHandler
	dashboards     *dashboardHandler
	editor         *editorHandler
	find           *findHandler
	groups         *groupHandler
	lineage        *lineageHandler
	login          *loginHandler
	operations     *operationHandler
	overview       *overviewHandler
	queues         *queueHandler
	statements     *statementHandler
	streams        *streamHandler
	subjects       *subjectHandler
	targets        *targetHandler
	traces         *traceHandler
	uploads        *uploadHandler
	usage          *usageHandler
	views          *viewHandler
	worksheet      *worksheetHandler
}

// newHandlers creates the handlers and the parts that they share. Each one receives the backend as an interface with only the methods that it calls.
func newHandlers(cfg Config, backend Backend, render *renderer, outcomes *outcomes, log *slog.Logger) *handlers {
	sql, sheets := &sqlRunner{backend}, &sheets{}
	history := &metricHistory{backend: backend}
	firing := &firingAlerts{sql: sql, log: log, cache: newRoleCache[firingState](backend)}
	status := &clusterStatus{
		backend: backend, description: newRoleCache[*millracev1.DescribeResponse](backend), relations: newRoleCache[*Figures](backend),
	}
	h := &handlers{
		access:     &accessHandler{sql: sql, backend: backend},
		alerts:     &alertHandler{sql: sql, outcomes: outcomes, backend: backend, cache: newRoleCache[*alertsPage](backend)},
		backups:    &backupHandler{sql: sql},
		cluster:    &clusterHandler{node: cfg.Node, sql: sql, status: status, backend: backend, log: log, resources: newRoleCache[*listing](backend)},
		connectors: &connectorHandler{sql: sql, status: status, authorizer: backend, cache: newRoleCache[*connectorsPage](backend)},
		editor:     &editorHandler{sql: sql, catalog: backend, render: render},
		find:       &findHandler{sql: sql, status: status, privileges: backend},
		groups:     &groupHandler{sql: sql},
		lineage:    &lineageHandler{sql: sql, history: history, alerts: firing, backend: backend, flows: newRoleCache[*flow](backend)},
		login:      &loginHandler{door: backend, render: render},
		queues:     &queueHandler{sql: sql, history: history, backend: backend},
		statements: &statementHandler{sql: sql},
		streams:    &streamHandler{sql: sql, status: status, history: history, reader: backend, authorizer: backend},
		subjects:   &subjectHandler{sql: sql},
		targets:    &targetHandler{sql: sql},
		traces:     &traceHandler{sql: sql, catalog: backend},
		usage:      &usageHandler{sql: sql},
		views:      &viewHandler{sql: sql, status: status, history: history, backend: backend, watched: watched{scope: backend}},
		dashboards: &dashboardHandler{
			sql: sql, sheets: sheets, render: render, backend: backend, hub: panels.Hub{Display: panelDisplay{}, IdleProcessors: cfg.IdleProcessors},
		},
		overview: &overviewHandler{
			node: cfg.Node, status: status, history: history, alerts: firing, backend: backend, charts: newRoleCache[[]Chart](backend),
		},
		uploads: &uploadHandler{
			sql: sql, render: render, backend: backend, status: status, serving: cfg.Serving, store: upload.Store{Dir: cfg.TempDir, Room: cfg.DiskRoom},
		},
	}
	context.AfterFunc(cfg.Serving, h.uploads.store.Close)

	// These handlers call others, so they are created last.
	h.dashboardForms = &dashboardFormHandler{sql: sql, sheets: sheets, render: render, identity: backend, dashboards: h.dashboards}
	h.worksheet = &worksheetHandler{sql: sql, sheets: sheets, render: render, backend: backend, loads: h.uploads}
	h.operations = &operationHandler{
		constructors: h.operationConstructors(), sql: sql, outcomes: outcomes, render: render, caches: []invalidator{status, h.connectors.cache},
	}
	return h
}
