package console

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/fault"
)

// listed bounds the rows of a list; a search finds the others.
const listed = 200

// streamHandler serves the list of streams and tables, and all pages and forms of one stream or table. It has no state.
type streamHandler struct {
	sql        *sqlRunner
	status     *clusterStatus
	history    *metricHistory
	reader     Reader
	authorizer Authorizer
}

// streamList is the page of all streams and tables.
type streamList struct {
	Query, Sort string
	Streams     []streamLine
	More        int // that aren't shown
	All         int
	Missing     int // partitions of which no node tells
}

type streamLine struct {
	Stream
	Rate *float64 // records a second, of late; nil: not known
}

func (h *streamHandler) loadStreams(r *http.Request) (any, error) {
	f, err := h.status.figures(r.Context())
	if err != nil {
		return nil, err
	}
	rates, err := h.history.rates(r.Context())
	if err != nil {
		return nil, err
	}
	l := &streamList{Query: r.URL.Query().Get("q"), Sort: r.URL.Query().Get("sort"), All: len(f.Streams), Missing: f.Missing}
	for _, st := range f.Streams {
		if matches(st.Name, l.Query) {
			l.Streams = append(l.Streams, streamLine{st, rates[st.Name]})
		}
	}
	by := map[string]func(a, b streamLine) int{
		"rate":    func(a, b streamLine) int { return cmp.Compare(orZero(b.Rate), orZero(a.Rate)) },
		"records": func(a, b streamLine) int { return cmp.Compare(b.Records, a.Records) },
		"size":    func(a, b streamLine) int { return cmp.Compare(b.Bytes, a.Bytes) },
		"dead":    func(a, b streamLine) int { return cmp.Compare(b.Dead, a.Dead) },
	}
	if order := by[l.Sort]; order != nil {
		slices.SortStableFunc(l.Streams, order)
	} else {
		l.Sort = ""
	}
	if l.More = len(l.Streams) - listed; l.More > 0 {
		l.Streams = l.Streams[:listed]
	}
	return l, nil
}

// matches tells whether a name has what was searched for.
func matches(name, query string) bool {
	return strings.Contains(strings.ToLower(name), strings.ToLower(strings.TrimSpace(query)))
}

func orZero(v *float64) float64 {
	if v == nil {
		return 0
	}
	return *v
}

// stream finds a stream or table that the role may see.
func (h *streamHandler) stream(ctx context.Context, name string) (*streamLine, error) {
	f, err := h.status.figures(ctx)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(f.Streams, func(st Stream) bool { return st.Name == name })
	if i < 0 {
		return nil, fault.New(fault.NotFound, "stream or table %q does not exist", name)
	}
	rates, err := h.history.rates(ctx)
	return &streamLine{f.Streams[i], rates[name]}, err
}
