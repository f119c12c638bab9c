package httpingest

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record/autoschema"
)

// elasticVersion is which Elasticsearch clients are told to talk to.
const elasticVersion = "8.17.0"

// beatVersion finds the version of Filebeat and its kin in their User-Agent.
var beatVersion = regexp.MustCompile(`(?i)beat/((\d+)\.(\d+)\.\d+)`)

// versionFor is the version that a client is told: Beats refuse one that is older than they are.
func versionFor(userAgent string) string {
	beat := beatVersion.FindStringSubmatch(userAgent)
	if beat == nil {
		return elasticVersion
	}
	var major, minor int
	fmt.Sscanf(elasticVersion, "%d.%d", &major, &minor) //nolint:errcheck // a constant
	theirs, err := strconv.Atoi(beat[2])
	theirMinor, minorErr := strconv.Atoi(beat[3])
	if err == nil && minorErr == nil && (theirs > major || theirs == major && theirMinor > minor) {
		return beat[1]
	}
	return elasticVersion
}

// elasticPrefix is where the API stands alone. At the root, where clients look for it unless they are told, it shares its paths with the console.
const elasticPrefix = "/elasticsearch"

// Elastic serves Elasticsearch's API as far as shippers of logs need it, and passes on what isn't for it.
func (s *Server) Elastic(next http.Handler) http.Handler {
	guarded := s.cfg.Guard(s.cfg.Elastic(s.sound(s.elastic)))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if asksElastic(r) {
			guarded.ServeHTTP(w, r)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// asksElastic tells whether a request is for Elasticsearch's API: its first segment begins with _, or the second one is of that API. What clients ask before anything else is /,
// where a browser wants a page.
func asksElastic(r *http.Request) bool {
	path := r.URL.Path
	if path == elasticPrefix || strings.HasPrefix(path, elasticPrefix+"/") || strings.HasPrefix(path, "/_") {
		return true
	}
	if parts := strings.Split(path, "/"); len(parts) > 2 && (documented[parts[2]] || settled[parts[2]]) || len(parts) == 4 && parts[3] == "_bulk" { // not any name with _: the console has pages of the cluster's own streams
		return true
	}
	accept := r.Header.Get("Accept")
	if accept == "" || accept == "*/*" { // from what doesn't say what it wants, and may still be a load balancer that looks whether the console is there
		return strings.Contains(r.Header.Get("Content-Type"), "json") || elasticClient.MatchString(r.UserAgent())
	}
	return strings.Contains(accept, "json") && !strings.Contains(accept, "html")
}

// elasticClient finds what writes to Elasticsearch and nothing else by its User-Agent: the clients of Elasticsearch and OpenSearch in all languages, Logstash, Beats, Vector.
var elasticClient = regexp.MustCompile(`(?i)elastic|opensearch|logstash|beat/|^vector/`)

func (s *Server) elastic(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("X-Elastic-Product", "Elasticsearch") // clients refuse to talk to anything else
	path := strings.Trim(strings.TrimPrefix(r.URL.Path, elasticPrefix), "/")
	parts := strings.Split(path, "/")
	first, last := parts[0], parts[len(parts)-1]
	writes := r.Method == http.MethodPost || r.Method == http.MethodPut
	switch {
	case path == "":
		answerJSON(w, http.StatusOK, []byte(`{"name":"millrace","cluster_name":"millrace","cluster_uuid":"millrace","version":{"number":"`+versionFor(r.UserAgent())+
			`","build_flavor":"default","build_type":"tar","build_hash":"millrace","build_date":"2026-01-01T00:00:00Z","build_snapshot":false,"lucene_version":"9.12.0",`+
			`"minimum_wire_compatibility_version":"7.17.0","minimum_index_compatibility_version":"7.0.0"},"tagline":"records are read with SQL"}`))
	case writes && last == "_bulk" && len(parts) <= 3:
		index := ""
		if len(parts) > 1 {
			index = first
		}
		s.bulk(w, r, index)
	case writes && len(parts) >= 2 && len(parts) <= 3 && (parts[1] == "_doc" || parts[1] == "_create" || isTypedPath(r, parts)):
		id := ""
		if len(parts) == 3 {
			id = last
		}
		s.document(w, r, first, id)
	case first == "_license" || first == "_xpack":
		answerJSON(w, http.StatusOK, []byte(`{"license":{"uid":"millrace","type":"basic","mode":"basic","status":"active","expiry_date_in_millis":4102444800000},"features":{}}`))
	case path == "_cluster/health":
		answerJSON(w, http.StatusOK, []byte(`{"cluster_name":"millrace","status":"green","timed_out":false,"number_of_nodes":1,"number_of_data_nodes":1,"active_primary_shards":1,`+
			`"active_shards":1,"active_shards_percent_as_number":100,"delayed_unassigned_shards":0,"initializing_shards":0,"number_of_in_flight_fetch":0,"number_of_pending_tasks":0,`+
			`"relocating_shards":0,"task_max_waiting_in_queue_millis":0,"unassigned_shards":0,"unassigned_primary_shards":0}`))
	case first == "_nodes":
		answerJSON(w, http.StatusOK, elasticNodes(r))
	case setups[first], len(parts) == 2 && settled[last], len(parts) == 1 && !strings.HasPrefix(first, "_") && r.Method != http.MethodPost:
		// Streams need no templates, policies or pipelines; shippers go on once they have theirs.
		if r.Method == http.MethodGet || r.Method == http.MethodHead {
			answerJSON(w, http.StatusOK, []byte(`{}`))
			return
		}
		answer := map[string]any{"acknowledged": true, "shards_acknowledged": true}
		if !setups[first] {
			answer["index"] = first
		}
		body, _ := json.Marshal(answer) // of texts
		answerJSON(w, http.StatusOK, body)
	default:
		failElastic(w, http.StatusBadRequest, "illegal_argument_exception", fmt.Sprintf("%s %s is not supported; write documents with _bulk, _doc or _create, and read them with SQL", r.Method, r.URL.Path))
	}
}

// otherAPIs are the first path elements of other protocols. A mistyped request for one of them must not be acknowledged as a document.
var otherAPIs = regexp.MustCompile(`^(v\d+|api|otlp|loki|ingest|write|query|services|debug|subjects|schemas|compatibility|config|mode)$`)

// isTypedPath reports whether a path is INDEX/TYPE or INDEX/TYPE/ID, as before Elasticsearch 7. rsyslog uses it by default.
func isTypedPath(r *http.Request, parts []string) bool {
	return !slices.ContainsFunc(parts, func(part string) bool { return part == "" || part[0] == '_' }) &&
		(strings.HasPrefix(r.URL.Path, elasticPrefix+"/") || !otherAPIs.MatchString(parts[0]))
}

// setups are what shippers set up before they write.
var setups = map[string]bool{
	"_template": true, "_index_template": true, "_component_template": true, "_ilm": true, "_ingest": true, "_alias": true, "_data_stream": true, "_cat": true, "_slm": true,
}

// documented are what clients do with the documents of an index.
var documented = map[string]bool{"_bulk": true, "_doc": true, "_create": true, "_update": true, "_search": true, "_count": true}

// settled are what clients set or ask for of an index, which a stream has no need of: what was taken can be read at once.
var settled = map[string]bool{"_refresh": true, "_flush": true, "_mapping": true, "_mappings": true, "_settings": true, "_alias": true}

// elasticError is an error as Elasticsearch tells it.
type elasticError struct {
	Type   string `json:"type"`
	Reason string `json:"reason"`
}

func failElastic(w http.ResponseWriter, status int, kind, reason string) {
	body, _ := json.Marshal(struct {
		Error  elasticError `json:"error"`
		Status int          `json:"status"`
	}{elasticError{kind, reason}, status})
	answerJSON(w, status, body)
}

// bulkItem is what is answered for an action.
type bulkItem struct {
	Index   string        `json:"_index"`
	ID      string        `json:"_id,omitempty"`
	Version int           `json:"_version,omitempty"`
	Result  string        `json:"result,omitempty"`
	Status  int           `json:"status"`
	Error   *elasticError `json:"error,omitempty"`

	action string
}

func (i *bulkItem) fail(status int, kind, reason string) {
	i.Status, i.Result, i.Version, i.Error = status, "", 0, &elasticError{kind, reason}
}

// dated matches what may be a day or month at the end of an index name, as in beats-2026.12.20.
var dated = regexp.MustCompile(`[-_.](19[7-9]\d|20\d\d)[-._](\d{2})(?:[-._](\d{2}))?$`)

// undated returns an index name without its date. A stream has retention, so it needs no daily parts.
func undated(index string) string {
	if m := dated.FindStringSubmatch(index); m != nil {
		if _, err := time.Parse(time.DateOnly, m[1]+"-"+m[2]+"-"+cmp.Or(m[3], "01")); err == nil {
			return strings.TrimSuffix(index, m[0])
		}
	}
	return index
}

// versioned is the version at the end of an index's name: Beats have theirs there, filebeat-9.2.1, and would begin a stream with each upgrade.
var versioned = regexp.MustCompile(`^(.+)-\d{1,2}\.\d+\.\d+$`)

// ofIndex returns the name of the stream for an undated index name. A stream with the whole name takes precedence.
func (s *streams) ofIndex(ctx context.Context, index string) string {
	if _, err := s.find(ctx, index); fault.KindOf(err) != fault.NotFound {
		return index
	}
	if parts := versioned.FindStringSubmatch(index); parts != nil {
		return parts[1]
	}
	return index
}

// bulk takes documents with an action before each.
func (s *Server) bulk(w http.ResponseWriter, r *http.Request, index string) {
	began := time.Now()
	data, free, err := s.body(w, r)
	if err != nil {
		failElastic(w, statusOf(err), elasticKind(err), err.Error())
		return
	}
	defer free()
	items, rows, err := bulkRows(data, index)
	if err != nil {
		failElastic(w, statusOf(err), elasticKind(err), err.Error())
		return
	}
	overloaded := s.storeItems(r.Context(), optionsOf(r), items, rows)
	if overloaded != nil {
		failElastic(w, statusOf(overloaded), elasticKind(overloaded), overloaded.Error())
		return
	}
	out := bytes.NewBuffer(strconv.AppendInt([]byte(`{"took":`), time.Since(began).Milliseconds(), 10))
	failed := false
	for i := range items {
		failed = failed || items[i].Error != nil
	}
	fmt.Fprintf(out, `,"errors":%t,"items":[`, failed)
	for i := range items {
		if i > 0 {
			out.WriteByte(',')
		}
		item, _ := json.Marshal(map[string]*bulkItem{items[i].action: &items[i]})
		out.Write(item)
	}
	out.WriteString("]}")
	answerJSON(w, http.StatusOK, out.Bytes())
}

// storeItems appends the rows of items, and notes with each what went wrong. The error is that of a request of which nothing was taken, and that may come again.
func (s *Server) storeItems(ctx context.Context, opts options, items []bulkItem, rows []autoschema.Row) error {
	names, parts := byStream(rows)
	taken := false
	var again error
	for _, name := range names {
		out, err := s.store(ctx, opts, s.streams.ofIndex(ctx, name), autoschema.AnyShape, parts[name], nil)
		taken = taken || err == nil
		if err != nil {
			if again == nil && statusOf(err) >= http.StatusTooManyRequests {
				again = err
			}
			for _, r := range parts[name] {
				items[r.At].fail(statusOf(err), elasticKind(err), err.Error())
			}
			continue
		}
		for _, r := range out.rejected { // 400 is the one status after which no shipper retries an item
			items[r.At].fail(http.StatusBadRequest, "document_parsing_exception", r.Err.Error())
		}
	}
	if taken {
		return nil // some shippers drop the others, whatever is said of each
	}
	return again
}

// elasticKind is what Elasticsearch calls an error.
func elasticKind(err error) string {
	switch statusOf(err) {
	case http.StatusTooManyRequests:
		return "es_rejected_execution_exception"
	case http.StatusServiceUnavailable:
		return "unavailable_shards_exception"
	case http.StatusRequestEntityTooLarge:
		return "content_too_long_exception"
	case http.StatusInternalServerError:
		return "exception"
	case http.StatusUnauthorized, http.StatusForbidden:
		return "security_exception"
	}
	return "illegal_argument_exception"
}

// bulkRows reads the lines of a bulk request. A row's at is the index of its item.
func bulkRows(data []byte, index string) ([]bulkItem, []autoschema.Row, error) {
	var items []bulkItem
	var w writer
	in := bulkLines{rest: data}
	for {
		text := in.next()
		if text == nil {
			return items, w.Rows, nil
		}
		item, err := actionOf(text)
		if err != nil {
			return nil, nil, fault.New(fault.Invalid, `line %d: malformed action, expected an object such as {"create":{"_index":"logs"}}: %s`, in.line, autoschema.Abbreviate(text))
		}
		if len(items) == autoschema.MaxRows {
			return nil, nil, autoschema.ErrTooManyRows
		}
		item.Index = cmp.Or(item.Index, index)
		switch item.action {
		case "index", "create", "update":
			action := in
			document := in.next()
			if in.line > action.line+1 && isAction(document) { // the document is an empty line
				in, document = action, []byte{}
			}
			if document == nil {
				return nil, nil, fault.New(fault.Invalid, "line %d: the document of the last action is missing", in.line)
			}
			item.take(&w, document, len(items))
		case "delete":
			item.fail(http.StatusBadRequest, "illegal_argument_exception", "a stream's records cannot be deleted")
		default:
			return nil, nil, fault.New(fault.Invalid, "line %d: unknown action %q; use index or create", in.line, item.action)
		}
		items = append(items, item)
		if w.Full() {
			return nil, nil, autoschema.ErrTooManyRows
		}
	}
}

// actionOf reads what is to be done with a document: the first member. Some senders add others, such as how often they have tried.
func actionOf(text []byte) (item bulkItem, err error) {
	var members writer
	if err := members.Object(text); err != nil {
		return item, err
	}
	if len(members.Cells) == 0 {
		return item, errors.New("it is empty")
	}
	first := members.Cells[0]
	if first.JSON[0] != '{' {
		return item, errors.New("it is not an object")
	}
	item = bulkItem{Version: 1, Result: "created", Status: http.StatusCreated, action: first.Name}
	err = autoschema.EachMember(&members.JSON, first.JSON, func(name string, value []byte) {
		switch name {
		case "_index":
			item.Index = scalarText(value)
		case "_id":
			item.ID = scalarText(value)
		}
	})
	return item, err
}

// scalarText returns a JSON string without its quotes, null as "", and any other value as it is written. Elasticsearch accepts a number as an ID.
func scalarText(value []byte) (text string) {
	if json.Unmarshal(value, &text) != nil {
		return string(value)
	}
	return text
}

// isAction reports whether a line has the form of an action rather than of a document.
func isAction(text []byte) bool {
	item, err := actionOf(text)
	return err == nil && slices.Contains([]string{"index", "create", "update", "delete"}, item.action)
}

// bulkLines iterates over the lines of a bulk request.
type bulkLines struct {
	rest []byte
	line int // the number of the last line returned
}

// next returns the next line that is not empty, or nil at the end.
func (b *bulkLines) next() []byte {
	for len(b.rest) > 0 {
		var text []byte
		text, b.rest, _ = bytes.Cut(b.rest, []byte("\n"))
		b.line++
		if text = bytes.TrimSpace(text); len(text) > 0 {
			return text
		}
	}
	return nil
}

// take makes a row of a document, or notes why not.
func (i *bulkItem) take(w *writer, document []byte, at int) {
	name := undated(i.Index)
	err := errors.New("a stream's records cannot be updated; use index or create")
	switch {
	case name == "":
		err = errors.New("the action does not specify an index")
	case i.action != "update":
		var values [][]byte
		if values, _, err = autoschema.Documents(document); err == nil && len(values) != 1 {
			err = errors.New("a document must be a single JSON object")
		}
		if err == nil {
			err = w.Object(document)
		}
	}
	if err != nil {
		w.Cells = w.Cells[:0]
		i.fail(http.StatusBadRequest, "document_parsing_exception", strings.TrimPrefix(err.Error(), "line 1: "))
		return
	}
	w.Implied("_id", i.ID)
	w.Row(name, at) //nolint:errcheck // over tells
}

// document takes a single one.
func (s *Server) document(w http.ResponseWriter, r *http.Request, index, id string) {
	data, free, err := s.body(w, r)
	if err != nil {
		failElastic(w, statusOf(err), elasticKind(err), err.Error())
		return
	}
	defer free()
	items := []bulkItem{{Index: index, ID: id, Version: 1, Result: "created", Status: http.StatusCreated, action: "create"}}
	var rows writer
	items[0].take(&rows, data, 0)
	if err := s.storeItems(r.Context(), optionsOf(r), items, rows.Rows); err != nil {
		failElastic(w, statusOf(err), elasticKind(err), err.Error())
		return
	}
	if e := items[0].Error; e != nil {
		failElastic(w, items[0].Status, e.Type, e.Reason)
		return
	}
	// Clients with types fail without any of these, so that a document without an id is given one in the answer.
	body, _ := json.Marshal(struct {
		*bulkItem
		ID     string         `json:"_id"`
		Shards map[string]int `json:"_shards"`
		SeqNo  int            `json:"_seq_no"`
		Term   int            `json:"_primary_term"`
	}{&items[0], cmp.Or(id, rand.Text()), map[string]int{"total": 1, "successful": 1, "failed": 0}, 0, 1})
	answerJSON(w, http.StatusCreated, body)
}
