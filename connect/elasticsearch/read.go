package elasticsearch

import (
	"context"
	"encoding/json"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/connect/readback"
	"github.com/millrace/millrace/internal/fault"
)

// firstTick is a lower bound of all ticks. The versions of other applications count from 1.
const firstTick = 1_000_000_000_000_000

// hit is a document in the result of a search.
type hit struct {
	ID      string `json:"_id"`
	Version uint64 `json:"_version"`
}

// bySink reports whether the version of a document is a tick.
func (h hit) bySink() bool { return h.Version >= firstTick && !future(h.Version) }

// scan calls fn with each document of the index, which need not exist.
func (s *sink) scan(ctx context.Context, fn func(hit) error) error {
	// Without a refresh, the search would miss the latest writes.
	var refreshed struct {
		Shards struct{ Failed int } `json:"_shards"`
	}
	if err := s.call(ctx, "POST", s.path+"/_refresh", nil, &refreshed); missing(err) {
		return nil
	} else if err != nil {
		return err
	}
	scroll := ""
	defer func() {
		if scroll != "" {
			_ = s.call(ctx, "DELETE", "/_search/scroll", map[string]any{"scroll_id": scroll}, nil) // otherwise it expires
		}
	}()
	path, query := s.path+"/_search?scroll=5m&allow_partial_search_results=false", map[string]any{"size": requestRows, "sort": []string{"_doc"}, "_source": false, "version": true}
	for {
		var page struct {
			ScrollID string               `json:"_scroll_id"`
			TimedOut bool                 `json:"timed_out"`
			Shards   struct{ Failed int } `json:"_shards"`
			Hits     struct{ Hits []hit }
		}
		// A scroll request is not idempotent: repeating it after a lost response would skip a page.
		data, err := json.Marshal(query)
		if err == nil {
			data, err = s.client.SendOnce(ctx, "POST", path, jsonType, data)
		}
		if err != nil {
			return err
		}
		if err := json.Unmarshal(data, &page); err != nil {
			return fault.Wrap(fault.Invalid, err, "the response is not from Elasticsearch or OpenSearch")
		}
		if scroll = page.ScrollID; page.TimedOut || page.Shards.Failed+refreshed.Shards.Failed > 0 {
			return fault.New(fault.Unavailable, "some shards of the index cannot be searched")
		}
		if len(page.Hits.Hits) == 0 {
			return nil
		}
		for _, h := range page.Hits.Hits {
			if err := fn(h); err != nil {
				return err
			}
		}
		path, query = "/_search/scroll", map[string]any{"scroll": "5m", "scroll_id": scroll}
	}
}

// Keys implements connect.Comparer.
func (s *sink) Keys(ctx context.Context, fn func(key string) error) error {
	listed, err := s.listed(ctx)
	if err != nil {
		return err
	}
	return s.scan(ctx, func(h hit) error {
		if !listed(h) {
			return nil
		}
		return fn(h.ID)
	})
}

// Compare implements connect.Comparer.
func (s *sink) Compare(ctx context.Context, rows []connect.Change) ([]connect.Comparison, error) {
	results := make([]connect.Comparison, len(rows))
	var ids []string
	var places []int
	for i := range rows {
		if id, err := s.documentID(&rows[i]); err == nil {
			ids, places = append(ids, id), append(places, i)
		}
	}
	if len(ids) == 0 {
		return results, nil
	}
	var response struct {
		Docs []struct {
			Found  bool
			Source json.RawMessage `json:"_source"`
			Error  problem
		}
	}
	if err := s.call(ctx, "POST", s.path+"/_mget", map[string]any{"ids": ids}, &response); missing(err) {
		return results, nil
	} else if err != nil {
		return nil, err
	}
	if len(response.Docs) != len(ids) {
		return nil, fault.New(fault.Invalid, "the server returned %d documents for %d IDs", len(response.Docs), len(ids))
	}
	for i, doc := range response.Docs {
		switch {
		case doc.Error.Type != "" && doc.Error.Type != "index_not_found_exception":
			return nil, fault.New(fault.Invalid, "the index cannot be read: %s", &doc.Error)
		case doc.Found && doc.Source == nil:
			return nil, fault.New(fault.Unsupported, "VERIFY is not supported for sink %q: the index does not store _source", s.spec.Name)
		case doc.Found:
			row := rows[places[i]].Row
			equal := readback.JSONDocument(s.spec.Columns, row, doc.Source) && readback.Key(s.spec.Columns, s.spec.Key, row, ids[i])
			results[places[i]] = connect.Comparison{Found: true, Key: ids[i], Equal: equal}
		}
	}
	return results, nil
}
