package console

import (
	"cmp"
	"fmt"
	"net/http"
	"strings"

	"github.com/millrace/millrace/internal/internaltable"
)

const (
	// auditEvents bounds the events that the page reads.
	auditEvents = 1000
)

// auditPeriods are the intervals that the page offers.
var auditPeriods = []string{"1 hour", "24 hours", "7 days", "90 days"}

// auditPage is the newest events of the audit log that match a filter.
type auditPage struct {
	*accessPage
	Periods   []string
	Period    string
	Failures  bool // only events whose outcome is an error
	Truncated bool // older events match too
}

func (h *accessHandler) loadAudit(r *http.Request) (any, error) {
	q := r.URL.Query()
	period, err := oneOf("period", cmp.Or(q.Get("period"), auditPeriods[1]), auditPeriods...)
	if err != nil {
		return nil, err
	}
	p := &auditPage{accessPage: h.accessPage(r.Context(), "Audit log", &listing{}), Periods: auditPeriods, Period: period, Failures: q.Has("failures")}
	if p.Open || !h.sql.Known(internaltable.Audit) {
		return p, nil
	}
	where := "at >= now() - INTERVAL " + sqlText(period)
	if p.Failures {
		where += " AND outcome <> 'ok'"
	}
	if text := strings.TrimSpace(q.Get("q")); text != "" {
		where += " AND strpos(lower(concat_ws(' ', role, address, action, object, outcome)), lower(" + sqlText(text) + ")) > 0"
	}
	l, err := h.sql.list(r.Context(), fmt.Sprintf("SELECT * FROM %s WHERE %s ORDER BY at DESC LIMIT %d", internaltable.Audit, where, auditEvents))
	p.listing, p.Truncated = l.browse(q, "page"), len(l.Rows) == auditEvents
	return p, err
}
