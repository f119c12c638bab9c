package console

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
)

const (
	// pageRows is the number of rows on one page of a list.
	pageRows = 100
	// maxListingRows and maxListingBytes bound the result that a page reads.
	maxListingRows  = 100_000
	maxListingBytes = 32 << 20
	// listRefresh is how often a live list runs its statement again.
	listRefresh = 2 * time.Second
	// listTimeout is how long a page waits for a statement. It is shorter than loadTimeout, so that the rest of the page is still shown.
	listTimeout = 6 * time.Second
)

// noAnswer is the error of a statement that has exceeded listTimeout.
var noAnswer = "the cluster did not answer within " + span(listTimeout) + "; a node may be down"

// listing is the result of a statement that the logged-in role has run, as a page shows it.
type listing struct {
	Statement string
	Columns   record.Schema
	Rows      []entry
	Notices   []string
	Error     string // the statement failed, so there are no rows

	// Set by browse.
	Query       string // the filter
	All, Found  int    // rows before and after the filter
	Page, Pages int    // from 1
	address     url.Values
	pageParam   string

	bytes int
	tag   string
}

// entry is a row of a listing: the text of each value by the name of its column. NULL has no entry.
type entry map[string]string

// listingOutput collects a statement's result in a listing.
type listingOutput struct{ l *listing }

// Schema implements pgwire.Output.
func (o listingOutput) Schema(s record.Schema) error {
	o.l.Columns = s
	return nil
}

// Rows implements pgwire.Output.
func (o listingOutput) Rows(d *record.Delta) error {
	for i := range d.N {
		row, size := make(entry, len(d.Cols)), 0
		for c := range d.Cols {
			if col := &d.Cols[c]; !col.Null(i) {
				text := record.AppendText(nil, col, i)
				row[o.l.Columns[c].Name], size = string(text), size+len(text)
			}
		}
		for range d.Weight(i) {
			if o.l.bytes += size; len(o.l.Rows) == maxListingRows || o.l.bytes > maxListingBytes {
				o.l.Notices = append(o.l.Notices, "only the first "+plural(len(o.l.Rows), "row was", "rows were")+" read; run the statement in a SQL client to see all")
				return errMost
			}
			o.l.Rows = append(o.l.Rows, row)
		}
	}
	return nil
}

// Progress implements pgwire.Output.
func (o listingOutput) Progress(ids.Tick) error { return nil }

// Notice implements pgwire.Output.
func (o listingOutput) Notice(_, text string) error {
	o.l.Notices = append(o.l.Notices, text)
	return nil
}

// collect runs a statement as the logged-in role. The listing is never nil, and has no rows after an error.
func (q *sqlRunner) collect(ctx context.Context, statement string) (*listing, error) {
	l := &listing{Statement: statement}
	var err error
	if l.tag, err = q.executeForTag(ctx, statement, listingOutput{l}); err != nil && !errors.Is(err, errMost) {
		return &listing{Statement: statement, Error: errorText(err)}, err
	}
	return l, nil
}

// errorText returns an error's message without its position, which refers to a statement that the user has not typed.
func errorText(err error) string {
	f := asFault(err)
	switch {
	case f == nil || f.Place == nil || f.Place.Message == "":
		return err.Error()
	case f.Place.Hint != "":
		return f.Place.Message + "; " + f.Place.Hint
	}
	return f.Place.Message
}

// list runs a statement for a page. It returns an error only if a retry cannot help: a privilege or the object is missing. Other errors are
// shown in place of the rows, so that a live page recovers by itself, for example after a failover.
func (q *sqlRunner) list(ctx context.Context, statement string) (*listing, error) {
	within, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	l, err := q.collect(within, statement)
	switch fault.KindOf(err) {
	case fault.Denied, fault.Unauthenticated, fault.NotFound:
		return l, fault.New(fault.KindOf(err), "%s", l.Error)
	}
	if err != nil && within.Err() != nil {
		l.Error = noAnswer
	}
	return l, nil
}

// browse returns the page of rows that a URL selects. The parameter q filters by the searched columns, sort names a column to order by,
// descending, and the parameter pageParam is the page's number. It does not change l.
func (l listing) browse(address url.Values, pageParam string, searched ...string) *listing {
	l.address, l.pageParam, l.Query, l.All = address, pageParam, strings.TrimSpace(address.Get("q")), len(l.Rows)
	l.Rows = slices.DeleteFunc(slices.Clone(l.Rows), func(row entry) bool {
		return len(searched) > 0 && !slices.ContainsFunc(searched, func(column string) bool { return matches(row[column], l.Query) })
	})
	if by := address.Get("sort"); l.Columns.Index(by) >= 0 {
		slices.SortStableFunc(l.Rows, func(a, b entry) int {
			return cmp.Or(cmp.Compare(b.Number(by), a.Number(by)), cmp.Compare(b[by], a[by]))
		})
	}
	l.Found = len(l.Rows)
	l.Pages = max(1, (l.Found+pageRows-1)/pageRows)
	l.Page, _ = strconv.Atoi(address.Get(pageParam)) // the first page if it is not a number
	l.Page = min(max(1, l.Page), l.Pages)
	l.Rows = l.Rows[(l.Page-1)*pageRows : min(l.Found, l.Page*pageRows)]
	return &l
}

// link returns the address of the page with one parameter changed, on the list's first page unless that is the parameter.
func (l *listing) link(name, value string) string {
	v := maps.Clone(l.address)
	for _, transient := range []string{"live", doneParam, l.pageParam} {
		v.Del(transient)
	}
	v.Set(name, value)
	return "?" + v.Encode()
}

// Previous returns the address of the previous page, or nothing on the first one.
func (l *listing) Previous() string {
	if l.Page <= 1 {
		return ""
	}
	return l.link(l.pageParam, strconv.Itoa(l.Page-1))
}

// Next returns the address of the next page, or nothing on the last one.
func (l *listing) Next() string {
	if l.Page >= l.Pages {
		return ""
	}
	return l.link(l.pageParam, strconv.Itoa(l.Page+1))
}

// sortHeading is the heading of a column by which a list can be sorted.
type sortHeading struct {
	Title, Link string
	On          bool
}

// Sortable returns the heading of a column. Following the link of the current order restores the statement's order.
func (l *listing) Sortable(column, title string) sortHeading {
	if l.address.Get("sort") == column {
		return sortHeading{title, l.link("sort", ""), true}
	}
	return sortHeading{title, l.link("sort", column), false}
}

// Empty reports whether the statement succeeded and returned no rows.
func (l *listing) Empty() bool { return l.Error == "" && l.All == 0 && len(l.Rows) == 0 }

// Worksheet returns the address at which the worksheet runs the statement.
func (l *listing) Worksheet() string { return "/sql?q=" + url.QueryEscape(l.Statement) }

// find returns the first row with a value in a column, or nil.
func (l *listing) find(column, value string) entry {
	if i := slices.IndexFunc(l.Rows, func(row entry) bool { return row[column] == value }); i >= 0 {
		return l.Rows[i]
	}
	return nil
}

// sqlName and sqlText write a name and a string for a statement.
func sqlName(name string) string { return syntax.NameText(name) }
func sqlText(text string) string { return syntax.LiteralText(text) }
