package promapi

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"unicode/utf8"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/storage"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record/sample"
)

// selection is the series that a request for series or labels is about.
type selection struct {
	storage.Querier
	start, end int64 // milliseconds
	selectors  [][]*labels.Matcher
}

func (r *request) selection() (*selection, error) {
	start, startErr := r.time("start", earliest)
	end, endErr := r.time("end", latest)
	selectors, err := r.selectors()
	if err := cmp.Or(startErr, endErr, err); err != nil {
		return nil, err
	}
	q, err := r.reader.Querier(start.UnixMilli(), end.UnixMilli())
	return &selection{q, start.UnixMilli(), end.UnixMilli(), selectors}, err
}

// needed returns how many results show whether the request's limit truncates them, or 0 for all.
func (r *request) needed() int {
	if r.limit == 0 {
		return 0
	}
	return r.limit + 1
}

func listSeries(ctx context.Context, r *request) error {
	s, err := r.selection()
	if err != nil {
		return err
	}
	if len(s.selectors) == 0 {
		return fault.New(fault.Invalid, "no match[] parameter provided")
	}
	var all []labels.Labels
	for _, matchers := range s.selectors {
		set := s.Select(ctx, true, &storage.SelectHints{Start: s.start, End: s.end, Func: "series", Limit: r.needed()}, matchers...)
		for set.Next() {
			all = append(all, set.At().Labels())
		}
		if err := set.Err(); err != nil {
			return err
		}
	}
	slices.SortFunc(all, labels.Compare)
	r.out.begin()
	list(r.out, truncated(r, slices.CompactFunc(all, labels.Equal)), r.out.labels)
	return r.out.end()
}

// listLabels lists the values of the label in the path, or else the names of labels.
func listLabels(ctx context.Context, r *request) error {
	s, err := r.selection()
	if err != nil {
		return err
	}
	name := model.UnescapeName(r.PathValue("name"), model.ValueEncodingEscaping)
	if !utf8.ValidString(name) {
		return fault.New(fault.Invalid, "invalid label name: %q", name)
	}
	if len(s.selectors) == 0 {
		s.selectors = append(s.selectors, nil)
	}
	var all, some []string
	for _, matchers := range s.selectors {
		if name == "" {
			some, _, err = s.LabelNames(ctx, nil, matchers...)
		} else {
			some, _, err = s.LabelValues(ctx, name, &storage.LabelHints{Limit: r.needed()}, matchers...)
		}
		if all = append(all, some...); err != nil {
			return err
		}
	}
	slices.Sort(all)
	r.out.begin()
	list(r.out, truncated(r, slices.Compact(all)), r.out.quoted)
	return r.out.end()
}

func (s *Server) metadata(ctx context.Context, r *request) error {
	all, err := s.Metadata.List(ctx, r.reader)
	if err != nil {
		return err
	}
	data := map[string][]sample.Metadata{}
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if m := all[name]; cmp.Or(r.Form.Get("metric"), name) == name && (r.limit <= 0 || len(data) < r.limit) {
			data[name] = []sample.Metadata{{Type: cmp.Or(m.Type, "unknown"), Help: m.Help, Unit: m.Unit}}
		}
	}
	return r.out.succeed(data)
}
