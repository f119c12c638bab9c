package console

import "net/http"

// backupHandler serves the history of backups.
type backupHandler struct{ sql *sqlRunner }

// backupsPage is the history of backups.
type backupsPage struct {
	*listing
	Latest entry // the newest complete backup; nil if there is none
	Failed bool  // the newest backup is incomplete
}

func (h *backupHandler) loadBackups(r *http.Request) (any, error) {
	l, err := h.sql.list(r.Context(), "SHOW BACKUPS")
	return &backupsPage{
		listing: l.browse(r.URL.Query(), "page"), Latest: l.find("state", "complete"), Failed: len(l.Rows) > 0 && l.Rows[0]["state"] == "incomplete",
	}, err
}
