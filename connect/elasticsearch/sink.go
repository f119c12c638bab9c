package elasticsearch

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/connect/web"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
)

// metadataFields are the names that a document cannot have as fields.
var metadataFields = []string{"_id", "_index", "_source", "_routing", "_version", "_seq_no", "_field_names", "_ignored", "_nested_path", "_data_stream_timestamp"}

type sink struct {
	spec    connect.SinkSpec
	client  *web.Client
	path    string   // of the index
	ready   bool     // see prepare
	notices []string // set by Check
	pace    connect.Pace
}

func (s *sink) Close() error {
	s.client.Close()
	return nil
}

// Check implements connect.Sink. The index need not exist.
func (s *sink) Check(ctx context.Context) error {
	for _, c := range s.spec.Columns {
		if slices.Contains(metadataFields, c.Name) {
			return fault.New(fault.Invalid, "a column cannot be named %s, which is a metadata field of the index; give it another name with AS", c.Name)
		}
	}
	var count struct{ Count int64 }
	if err := s.call(ctx, "GET", s.path+"/_count", nil, &count); missing(err) {
		return nil
	} else if err != nil {
		return err
	}
	if err := s.checkSettings(ctx); err != nil || count.Count == 0 {
		return err
	}
	if s.spec.Mirrors() {
		s.notices = append(s.notices, "the index is not empty; the sink overwrites the documents that have the key of a row and leaves the others. "+
			"ALTER SINK ... RESYNC deletes documents that an earlier sink wrote")
	}
	return s.exclusive(ctx)
}

// settings is what the sink needs of an index's settings.
type settings struct {
	Settings struct {
		Index struct {
			UUID      string
			Lifecycle struct{ Name string }
			Translog  struct{ Durability string }
		}
	}
}

func (s *sink) checkSettings(ctx context.Context) error {
	var indices map[string]settings
	if err := s.call(ctx, "GET", s.path+"/_settings", nil, &indices); err != nil {
		return outage(err) // writing does not require the privilege to read the settings
	}
	async := false
	for name, index := range indices {
		if strings.HasPrefix(name, ".ds-") {
			return &connect.OptionError{Option: "index", Message: s.path[1:] + " is a data stream, which does not accept the versioned writes of a sink", Hint: "specify an index"}
		}
		if policy := index.Settings.Index.Lifecycle.Name; policy != "" && s.spec.Mirrors() && len(indices) == 1 {
			s.notices = append(s.notices, fmt.Sprintf("the index has the lifecycle policy %q, which may delete rows that the view still has", policy))
		}
		async = async || strings.EqualFold(index.Settings.Index.Translog.Durability, "async")
	}
	if async {
		s.notices = append(s.notices, "the index has translog.durability = async, so a crash of the server can lose rows that it has acknowledged")
	}
	if len(indices) > 1 && len(s.spec.Key) > 0 {
		s.notices = append(s.notices, "the alias has several indices; updates and deletions reach only its write index, so the others keep old versions of rows")
	}
	return nil
}

// Notice implements connect.Noticer.
func (s *sink) Notice() string { return strings.Join(s.notices, "; ") }

// NewDefaults implements connect.Defaulter.
func (s *sink) NewDefaults() map[string]string {
	if slices.ContainsFunc(s.spec.Key, s.nullIsAmbiguous) {
		return map[string]string{"exact_keys": "true"}
	}
	return nil
}

// nullIsAmbiguous reports whether NULL in a key column needs exact_keys. Without it, NULL is the same as an empty text in a key of several
// columns, and the same as 0 in a NUMERIC column.
func (s *sink) nullIsAmbiguous(column int) bool {
	t := s.spec.Columns[column].Type
	return t == record.Numeric || t == record.Text && len(s.spec.Key) > 1
}

// Position implements connect.Sink. The cluster keeps the tick.
func (s *sink) Position(context.Context) (uint64, bool, error) { return 0, false, nil }

// Identity implements connect.Identified with the UUID of the index. An alias has none, because it may point to another index at any time.
func (s *sink) Identity(ctx context.Context) (string, error) {
	var indices map[string]settings
	if err := s.call(ctx, "GET", s.path+"/_settings", nil, &indices); err != nil && !missing(err) {
		return "", err
	}
	return indices[s.path[1:]].Settings.Index.UUID, nil
}

// Filled implements connect.Identified. Rewriting the rows is harmless.
func (s *sink) Filled(context.Context) (bool, error) { return false, nil }

// call makes a request with a JSON body, unless request is nil, and decodes the response, unless response is nil.
func (s *sink) call(ctx context.Context, method, path string, request, response any) (err error) {
	var body []byte
	if request != nil {
		if body, err = json.Marshal(request); err != nil {
			return err
		}
	}
	data, err := s.client.Send(ctx, method, path, jsonType, body)
	if err != nil || response == nil {
		return err
	}
	if err := json.Unmarshal(data, response); err != nil {
		return fault.Wrap(fault.Invalid, err, "the response is not from Elasticsearch or OpenSearch")
	}
	return nil
}

// longestID is the limit on the length of an _id, in bytes.
const longestID = 512

// documentID returns the key of a row, or the name of the change if rows have no key. An error is the reason to refuse the row.
func (s *sink) documentID(change *connect.Change) (string, error) {
	if len(s.spec.Key) == 0 {
		return fmt.Sprintf("%s/%d/%d", s.spec.ID, change.Tick, change.Number), nil
	}
	key := make([]record.Value, len(s.spec.Key))
	for i, c := range s.spec.Key {
		if key[i] = change.Row[c]; key[i].Null && s.nullIsAmbiguous(c) && !s.spec.Options.Bool("exact_keys") {
			s.spec.WarnOfMergedKey(c, "is NULL, which has the _id of an empty text or of 0")
		}
	}
	id := connect.RowKey(key)
	if s.spec.Options.Bool("exact_keys") && (len(key) > 1 || key[0].Null && key[0].Type == record.Numeric) {
		id = keyWithNulls(key)
	}
	if len(id) == 0 || len(id) > longestID { // the server would reject the whole request
		return "", fault.New(fault.Invalid, "the key is NULL, empty or longer than %d bytes, which an _id cannot be", longestID)
	}
	return string(id), nil
}

// keyWithNulls returns a key as a JSON array of texts, as connect.RowKey does for several columns, but with null for NULL.
func keyWithNulls(key []record.Value) []byte {
	id := []byte{'['}
	for i, v := range key {
		if v.Null {
			id = append(id, "null,"...)
		} else {
			id = append(connect.AppendJSONText(id, string(connect.RowKey(key[i:i+1]))), ',')
		}
	}
	return append(id[:len(id)-1], ']')
}
