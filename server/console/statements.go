package console

import (
	"context"
	"net/http"
	"net/url"

	"github.com/millrace/millrace/internal/fault"
)

// statementHandler serves the running statements, and the form that cancels one.
type statementHandler struct{ sql *sqlRunner }

func (h *statementHandler) loadStatements(r *http.Request) (any, error) {
	l, err := h.sql.list(r.Context(), "SHOW STATEMENTS")
	return l.browse(r.URL.Query(), "page", "statement", "role", "application", "node", "address"), err
}

func (h *statementHandler) cancelStatement(ctx context.Context, params url.Values) (*operation, error) {
	id := params.Get("id")
	running, err := h.sql.list(ctx, "SHOW STATEMENTS")
	if err != nil {
		return nil, err
	}
	row := running.find("id", id)
	if row == nil {
		return nil, fault.New(fault.NotFound, "statement %q is no longer running", id)
	}
	return &operation{
		Section: "statements", Title: "Cancel a statement of " + row.Text("role") + "?", Button: "Cancel statement", Destructive: true,
		About:   "It has been running for " + row.Seconds("seconds") + " on " + row["node"] + ". Its client receives an error and stays connected.",
		Subject: row["statement"], Back: "/statements", Done: "The statement was canceled.",
		statement: fixed("CANCEL STATEMENT " + sqlText(id)),
	}, nil
}
