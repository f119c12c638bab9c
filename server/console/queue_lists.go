package console

import (
	"context"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/sql"
)

// maxSortedJobs is the backlog up to which the jobs are sorted by default, which reads all of them.
const maxSortedJobs = 100_000

// jobChoice is a condition or an order for the list of jobs.
type jobChoice struct {
	formOption
	sql string
}

// failedAttempts counts the attempts of a job that have ended.
const failedAttempts = sql.JobAttempt + " - (" + sql.JobState + " = 'in_flight')::int"

// The first choice of each list is the default.
var (
	jobStates = []jobChoice{
		{formOption{"", "All"}, ""},
		{formOption{"failing", "Failing"}, failedAttempts + " > 0"},
		{formOption{"in_flight", "In flight"}, sql.JobState + " = 'in_flight'"},
		{formOption{"waiting", "Waiting"}, sql.JobState + " = 'waiting'"},
		{formOption{"delayed", "Delayed"}, sql.JobState + " = 'delayed'"},
	}
	jobOrders = []jobChoice{
		{formOption{"attempts", "Most attempts"}, sql.JobAttempt + " DESC, " + sql.JobDueAt},
		{formOption{"due", "Due first"}, sql.JobDueAt + " NULLS FIRST"},
		{formOption{"due_last", "Due last"}, sql.JobDueAt + " DESC NULLS LAST"},
		{formOption{"oldest", "Oldest"}, "_time"},
		{formOption{"newest", "Newest"}, "_time DESC"},
		{formOption{"none", "Unsorted (fastest)"}, ""},
	}
)

func chosen(choices []jobChoice, value string) jobChoice {
	return choices[max(0, slices.IndexFunc(choices, func(c jobChoice) bool { return c.Value == value }))]
}

// queueList is one page of jobs or dead letters. Its statement selects the page, because a backlog may be larger than any listing.
type queueList struct {
	*listing
	Earlier, Later string // the addresses of the neighboring pages, or empty
}

// listPage runs a query for the page whose number is in a URL parameter.
func (h *queueHandler) listPage(ctx context.Context, query string, address url.Values, param, anchor string) *queueList {
	number, _ := strconv.ParseUint(address.Get(param), 10, 20) // the first page if it is not a number
	page := max(1, int(number))
	if query += fmt.Sprint(" LIMIT ", queueRows+1); page > 1 {
		query += fmt.Sprint(" OFFSET ", (page-1)*queueRows)
	}
	l, _ := h.sql.list(ctx, query) // the listing has the error
	l.address, l.pageParam, l.Page = address, param, page
	out := &queueList{listing: l}
	if page > 1 {
		out.Earlier = l.Previous() + anchor
	}
	if len(l.Rows) > queueRows {
		l.Rows, out.Later = l.Rows[:queueRows], l.link(param, strconv.Itoa(page+1))+anchor
	}
	return out
}

// addLists reads the jobs and the dead letters that a URL selects.
func (h *queueHandler) addLists(ctx context.Context, p *queuePage, address url.Values) {
	var reading sync.WaitGroup
	defer reading.Wait()
	if p.MayReschedule || p.MayCancel || h.backend.Can(ctx, Select, p.Name) && h.backend.Can(ctx, Select, p.Queue["source"]) {
		reading.Go(func() { h.addJobs(ctx, p, address) })
	}
	letters := p.Queue["dead_letters"]
	if !h.backend.Can(ctx, Select, letters) {
		return
	}
	query := "SELECT failed_at, reason, attempts, job, _partition, _offset FROM " + sqlName(letters) + " ORDER BY _time DESC, _partition, _offset DESC"
	if p.Letters = h.listPage(ctx, query, address, "dead", "#dead"); len(p.Letters.Rows) == 0 {
		return
	}
	within, cancel := context.WithTimeout(ctx, listTimeout/2)
	defer cancel()
	redriven, err := h.backend.Redriven(within, p.Name)
	if err != nil {
		p.Letters.Notices = append(p.Letters.Notices, "it is unknown which dead letters have been redriven: "+errorText(err))
	}
	for _, row := range p.Letters.Rows {
		if redriven[uint32(row.Number("_partition"))].Has(ids.Offset(row.Number("_offset"))) {
			row["redriven"] = "t"
		}
	}
}

func (h *queueHandler) addJobs(ctx context.Context, p *queuePage, address url.Values) {
	state, order, words := chosen(jobStates, address.Get("state")), chosen(jobOrders, address.Get("sort")), strings.TrimSpace(address.Get("q"))
	if address.Get("sort") == "" && p.Queue.Number("backlog") > maxSortedJobs {
		order = chosen(jobOrders, "none")
	}
	p.State, p.Sort = state.Value, order.Value
	links := &listing{address: address, pageParam: "page"}
	for _, s := range jobStates {
		p.Tabs = append(p.Tabs, tab{Title: s.Label, Path: links.link("state", s.Value) + "#jobs", On: s == state})
	}
	for _, o := range jobOrders {
		p.Orders = append(p.Orders, o.formOption)
	}

	var conditions []string
	if state.sql != "" {
		conditions = append(conditions, state.sql)
	}
	query := "SELECT *, " + sql.JobLastFailure + " FROM queue_jobs(" + sqlText(p.Name) + ")"
	if words != "" {
		described, _ := h.sql.list(ctx, query+" LIMIT 0") // the next statement reports an error again
		values := []string{"' '"}
		for _, f := range described.Columns {
			values = append(values, sqlName(f.Name))
		}
		text := strings.ToValidUTF8(strings.ReplaceAll(words, "\x00", " "), " ")
		conditions = append(conditions, "strpos(lower(concat_ws("+strings.Join(values, ", ")+")), lower("+sqlText(text)+")) > 0")
	}
	if len(conditions) > 0 {
		query += " WHERE " + strings.Join(conditions, " AND ")
	}
	if order.sql != "" {
		query += " ORDER BY " + order.sql + ", length(" + sql.JobID + "), " + sql.JobID
	}
	p.Jobs = h.listPage(ctx, query, address, "page", "#jobs")
	if p.Jobs.Query = words; p.Jobs.Error == noAnswer {
		p.Jobs.Error += ", or the backlog is too large to be sorted or searched here; choose Unsorted, or open the statement in the worksheet"
	}
}
