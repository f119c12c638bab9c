package console

import (
	"net/http"
	"slices"

	"github.com/millrace/millrace/internal/fault"
)

// subjectHandler serves the subjects of the schema registry.
type subjectHandler struct{ sql *sqlRunner }

func (h *subjectHandler) loadSubjects(r *http.Request) (any, error) {
	l, err := h.sql.list(r.Context(), "SHOW SUBJECTS")
	return l.browse(r.URL.Query(), "page", "subject", "type"), err
}

// subjectPage is a subject of the schema registry with one of its versions.
type subjectPage struct {
	*listing
	Name    string
	Version entry  // nil if the registry is unavailable
	Schema  string // of Version, indented if it is JSON
}

func (h *subjectHandler) loadSubject(r *http.Request) (any, error) {
	name, query := r.PathValue("name"), r.URL.Query()
	l, err := h.sql.list(r.Context(), "SHOW SUBJECT "+sqlText(name))
	slices.Reverse(l.Rows)
	p := &subjectPage{listing: l.browse(query, "page"), Name: name}
	if len(l.Rows) == 0 {
		return p, err
	}
	if p.Version = l.find("version", orText(query.Get("version"), l.Rows[0]["version"])); p.Version == nil {
		return nil, fault.New(fault.NotFound, "subject %q has no version %s", name, query.Get("version"))
	}
	p.Schema = indentJSON(p.Version["schema"])
	return p, nil
}
