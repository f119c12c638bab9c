package console

import (
	"context"
	"net/http"
	"net/url"
	"strings"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/offsets"
	"github.com/millrace/millrace/server/console/graph"
	"github.com/millrace/millrace/sql"
)

const (
	// queueRows is the number of rows of each list on a queue's page.
	queueRows = 20
	// shownValue is the number of characters of a value in those lists.
	shownValue = 200
)

// QueueReader reports what SQL does not show of queues.
type QueueReader interface {
	// Redriven returns the offsets of the dead letters that have been redriven, by partition. It requires SELECT on the dead-letter stream.
	Redriven(ctx context.Context, queue string) (map[uint32]offsets.Set, error)
}

// queueHandler serves the list of queues and the page of each. It has no state.
type queueHandler struct {
	sql     *sqlRunner
	history *metricHistory
	backend interface {
		Authorizer
		QueueReader
	}
}

func queuePath(name string) string { return "/queues/" + graph.PathOf(name) }

func (h *queueHandler) loadQueues(r *http.Request) (any, error) {
	l, err := h.sql.list(r.Context(), "SHOW QUEUES")
	return l.browse(r.URL.Query(), "page", "name", "kind", "source"), err
}

// queuePage is a queue with some of its jobs and dead letters.
type queuePage struct {
	Name    string
	Queue   entry      // its row of SHOW QUEUES; nil if there is an Error
	Error   string     // of SHOW QUEUES
	Jobs    *queueList // this and Letters are nil if the role may not read them
	Letters *queueList

	Owned, MayReschedule, MayCancel bool

	State, Sort string // the selected ones of jobStates and jobOrders
	Tabs        []tab
	Orders      []formOption
	charts      []Chart
}

// Charts implements charted.
func (p *queuePage) Charts() []Chart { return p.charts }

func (h *queueHandler) loadQueue(r *http.Request) (any, error) {
	ctx, name := r.Context(), r.PathValue("name")
	all, err := h.sql.list(ctx, "SHOW QUEUES")
	if err != nil {
		return nil, err
	}
	p := &queuePage{Name: name, Error: all.Error, Owned: h.backend.Can(ctx, Own, name)}
	p.MayReschedule, p.MayCancel = h.backend.Can(ctx, RescheduleJobs, name), h.backend.Can(ctx, CancelJobs, name)
	for _, row := range all.Rows {
		if row["name"] == name && row["kind"] == "queue" {
			p.Queue = row
		}
	}
	switch {
	case p.Queue != nil || p.Error != "":
	case all.find("name", name) != nil: // a share group has no page
		return nil, redirect("/queues?q=" + url.QueryEscape(name))
	default:
		return nil, fault.New(fault.NotFound, "queue %q does not exist, or your role cannot see it", name)
	}
	if !isLive(r) && p.Queue != nil { // the lists may read the whole backlog, so they are not refreshed
		h.addLists(ctx, p, r.URL.Query())
	}
	series, err := h.history.lastHour(ctx)
	times := timesOf(series)
	line := func(figure string) []*float64 {
		return total(series, times, func(x *Series) bool { return x.Name == figure && x.Object == name }, sum)
	}
	p.charts = []Chart{
		{ID: "backlog", Title: "Backlog", Unit: "count", Names: []string{"jobs"}, At: times, Lines: [][]*float64{line(figureBacklog)}},
		{ID: "outcomes", Title: "Attempts", Unit: "rate", Names: []string{"acknowledged", "failed"}, At: times, Lines: [][]*float64{line(figureAcknowledged), line(figureFailures)}},
	}
	return p, err
}

// Summary writes the declared columns of a job.
func (p *queuePage) Summary(job entry) string {
	listed, hidden := sql.JobColumns(nil)
	var values []string
	for _, f := range p.Jobs.Columns {
		if listed.Index(f.Name) < 0 && hidden.Index(f.Name) < 0 && job.Has(f.Name) {
			values = append(values, f.Name+": "+p.Brief(job[f.Name]))
		}
	}
	return p.Brief(strings.Join(values, ", "))
}

// Brief shortens a value.
func (p *queuePage) Brief(text string) string {
	characters := 0
	for at := range text {
		if characters++; characters > shownValue {
			return text[:at] + "…"
		}
	}
	return text
}
