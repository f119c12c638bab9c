package console

import (
	"cmp"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/server/console/graph"
	"github.com/millrace/millrace/sql"
)

const (
	// shownJobs and shownLetters are the rows of the lists on a queue's page.
	shownJobs, shownLetters = "20", "20"
	// shownValue is the number of characters of a value in those lists.
	shownValue = 200
)

// queueHandler serves the list of queues and the page of each. It has no state.
type queueHandler struct {
	sql        *sqlRunner
	history    *metricHistory
	authorizer Authorizer
}

func queuePath(name string) string { return "/queues/" + graph.PathOf(name) }

func (h *queueHandler) loadQueues(r *http.Request) (any, error) {
	l, err := h.sql.list(r.Context(), "SHOW QUEUES")
	return l.browse(r.URL.Query(), "page", "name", "kind", "source"), err
}

// queuePage is a queue with some of its jobs and dead letters.
type queuePage struct {
	Name    string
	Queue   entry  // its row of SHOW QUEUES; nil if there is an Error
	Error   string // of SHOW QUEUES
	Owned   bool
	Tabs    []tab
	Jobs    *listing // this and Letters are nil if the role may not read them
	Letters *listing
	charts  []Chart
}

// Charts implements charted.
func (p *queuePage) Charts() []Chart { return p.charts }

var jobStates = []formOption{{"", "All"}, {"in_flight", "In flight"}, {"waiting", "Waiting"}, {"delayed", "Delayed"}}

func (h *queueHandler) loadQueue(r *http.Request) (any, error) {
	ctx, name, state := r.Context(), r.PathValue("name"), r.URL.Query().Get("state")
	all, err := h.sql.list(ctx, "SHOW QUEUES")
	if err != nil {
		return nil, err
	}
	p := &queuePage{Name: name, Error: all.Error, Owned: h.authorizer.Can(ctx, Own, name)}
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
		h.addLists(r, p, state)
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

// addLists reads the jobs in a state and the latest dead letters. A listing has its own error.
func (h *queueHandler) addLists(r *http.Request, p *queuePage, state string) {
	ctx, where := r.Context(), ""
	for _, s := range jobStates {
		if p.Tabs = append(p.Tabs, tab{Title: s.Label, Path: "?state=" + s.Value + "#jobs", On: s.Value == state}); s.Value == state && state != "" {
			where = " WHERE " + sql.JobState + " = " + sqlText(state)
		}
	}
	var reading sync.WaitGroup
	if h.authorizer.Can(ctx, ChangeJobs, p.Name) || h.authorizer.Can(ctx, Select, p.Name) && h.authorizer.Can(ctx, Select, p.Queue["source"]) {
		reading.Go(func() {
			p.Jobs, _ = h.sql.list(ctx, "SELECT * FROM queue_jobs("+sqlText(p.Name)+")"+where+" LIMIT "+shownJobs)
			slices.SortStableFunc(p.Jobs.Rows, func(a, b entry) int {
				return cmp.Or(timeOf(a[sql.JobDueAt]).Compare(timeOf(b[sql.JobDueAt])), cmp.Compare(len(a[sql.JobID]), len(b[sql.JobID])), cmp.Compare(a[sql.JobID], b[sql.JobID]))
			})
		})
	}
	if letters := p.Queue["dead_letters"]; h.authorizer.Can(ctx, Select, letters) {
		p.Letters, _ = h.sql.list(ctx, "SELECT failed_at, reason, attempts, job, _partition, _offset FROM "+sqlName(letters)+" ORDER BY _time DESC, _offset DESC LIMIT "+shownLetters)
	}
	reading.Wait()
}

// Summary writes the declared columns of a job.
func (p *queuePage) Summary(job entry) string {
	listed, _ := sql.JobColumns(nil)
	var values []string
	for _, f := range p.Jobs.Columns {
		if listed.Index(f.Name) < 0 && job.Has(f.Name) {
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
