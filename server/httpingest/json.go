package httpingest

import (
	"bufio"
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/charset"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record/autoschema"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/record/jsonscan"
)

// json accepts an object, an array of objects, or a sequence of objects such as JSON Lines. It passes other formats to file and protobuf.
func (s *Server) json(w http.ResponseWriter, r *http.Request) {
	name := r.PathValue("stream")
	t, findErr := s.streams.find(r.Context(), name)
	raw := findErr == nil && t.Def.Format == formats.Raw
	if ok, delimited := isProtobuf(r); ok && !raw {
		s.protobuf(w, r, t, findErr, delimited)
		return
	}
	data, memory, err := s.fileBody(w, r, raw)
	if err != nil {
		failJSON(w, err)
		return
	}
	defer memory.free()
	r = withDigest(r, data)
	var b batch
	var out outcome
	notNumbers := false
	switch {
	case findErr != nil && fault.KindOf(findErr) != fault.NotFound:
		err = findErr
	case !raw && isFile(r, data):
		s.file(w, r, t, data, memory)
		return
	case raw:
		b, err = lines(bytes.TrimPrefix(data, []byte("\ufeff"))) // files saved on Windows begin with it
	default:
		if data, err = toUTF8(data, statedEncoding(r)); err != nil {
			break
		}
		if r.URL.Query().Get("nan") == "missing" {
			data = nullForNaN(data, t)
		}
		if data, notNumbers, err = plainJSON(data, r.Header.Get("Content-Type")); err == nil {
			b.values, b.at, err = autoschema.Documents(data)
		}
		if err == nil && len(b.values) == 1 {
			b.values, b.at, err = s.unwrapped(t, b.values, b.at)
		}
	}
	records := len(b.values)
	switch {
	case err != nil:
	case raw:
		out, err = s.append(r.Context(), t, b)
	case t != nil && t.Overflow < 0:
		t.IgnoreUnknown = optionsOf(r).ignoreUnknown
		out, err = s.append(r.Context(), t, checkDocuments(t, b))
	default:
		var rows []autoschema.Row
		if rows, err = autoschema.RowsOf(b.values, b.at, notNumbers); err == nil {
			out, err = s.store(r.Context(), optionsOf(r), name, autoschema.AnyShape, rows, nil)
		}
	}
	if err != nil {
		failJSON(w, err)
		return
	}
	answer, status := newJSONAnswer(records, out)
	answer.Created = t == nil && answer.Records > 0 && r.URL.Query().Get("report") == "created"
	answer.write(w, status, t)
}

// write sends the response. t is nil if the stream did not exist before the request.
func (answer jsonAnswer) write(w http.ResponseWriter, status int, t *autoschema.Target) {
	if t != nil {
		answer.UndeclaredFields = t.UndeclaredFields()
	}
	body, _ := json.Marshal(answer) // strings and numbers cannot fail
	answerJSON(w, status, append(body, '\n'))
}

// checkDocuments rejects the documents that a stream without an overflow column cannot store as they came.
func checkDocuments(t *autoschema.Target, b batch) (kept batch) {
	var dec jsontext.Decoder
	for i, document := range b.values {
		if err := t.CheckDocument(&dec, document); err != nil {
			kept.reject(b.at[i], err)
		} else {
			kept.add(document, b.at[i])
		}
	}
	return kept
}

// plainJSON returns a body as JSON has to be: in UTF-8, and with NaN and infinities, which Python writes as they are, in quotes.
func plainJSON(data []byte, contentType string) (out []byte, notNumbers bool, err error) {
	if strings.Contains(contentType, "msgpack") { // which is what Fluent Bit sends unless it is told otherwise
		return nil, false, fault.New(fault.Invalid, "the body is MessagePack, but this endpoint accepts JSON; in Fluent Bit, set Format json")
	}
	if begin := bytes.TrimLeft(data, " \t\r\n"); len(begin) == 0 || begin[0] != '{' && begin[0] != '[' {
		return data, false, nil // nothing of this: reading it says so
	}
	if err := checkLines(data, charset.Encoding{}); err != nil {
		return nil, false, err
	}
	if bytes.Contains(data, []byte("NaN")) || bytes.Contains(data, []byte("Infinity")) {
		data, notNumbers = jsonscan.AppendQuotedNaN(make([]byte, 0, len(data)+len(data)/8), data)
	}
	return data, notNumbers, nil
}

// toUTF8 converts a body from the encoding with a name, unless the name is empty.
func toUTF8(data []byte, encoding string) ([]byte, error) {
	if encoding == "" {
		return data, nil
	}
	e, err := charset.Find(encoding)
	var text io.Reader
	if err == nil {
		text, err = charset.NewReader(bufio.NewReader(bytes.NewReader(data)), e)
	}
	if err == nil {
		data, err = io.ReadAll(text)
	}
	if err != nil {
		return nil, fault.Wrap(fault.Invalid, err, "the body cannot be read")
	}
	return data, checkLines(data, e)
}

// checkLines returns an error that names the first line of a body that was not valid in its encoding.
func checkLines(data []byte, e charset.Encoding) error {
	if e.Check(data) == nil {
		return nil
	}
	line := 0
	for text := range bytes.Lines(data) {
		line++
		if err := e.Check(text); err != nil {
			return adviseEncoding(fmt.Errorf("line %d: %w", line, err))
		}
	}
	return nil
}

// notIngest answers what is no request of json.
func notIngest(w http.ResponseWriter, r *http.Request) {
	if name := strings.TrimPrefix(r.URL.Path, "/ingest/"); name == "" || strings.Contains(name, "/") {
		failJSON(w, fault.New(fault.NotFound, "the path must be /ingest/STREAM, with the name of a stream or table"))
		return
	}
	w.Header().Set("Allow", http.MethodPost)
	body, _ := json.Marshal(map[string]string{"error": "use POST to send records; use SQL to read them"})
	answerJSON(w, http.StatusMethodNotAllowed, append(body, '\n'))
}

// jsonAnswer is the response of /ingest.
type jsonAnswer struct {
	Error            string        `json:"error,omitempty"`    // if records were rejected
	Records          int           `json:"records"`            // the number stored, including dead letters
	Tick             uint64        `json:"tick,omitempty"`     // at which all of them can be read
	Repeated         bool          `json:"repeated,omitempty"` // a request with the same Idempotency-Key has stored them
	UnreadRecords    int           `json:"unread_records,omitempty"`
	Unread           []jsonProblem `json:"unread,omitempty"` // the first dead letters
	RejectedRecords  int           `json:"rejected_records,omitempty"`
	Rejected         []jsonProblem `json:"rejected,omitempty"` // the first records that were not stored
	UndeclaredFields []string      `json:"undeclared_fields,omitempty"`
	Created          bool          `json:"created,omitempty"`   // the stream did not exist before these JSON records
	Statement        string        `json:"statement,omitempty"` // that created the stream for a file
	Notes            []string      `json:"notes,omitempty"`     // about how a file was read
}

type jsonProblem struct {
	Line  int    `json:"line"`
	Error string `json:"error"`
}

// newJSONAnswer returns the response to a request with a number of records, and its status. That is 200 only if all records were stored.
func newJSONAnswer(records int, out outcome) (jsonAnswer, int) {
	a, status := jsonAnswer{Records: records, Tick: out.Tick, Repeated: out.Repeated}, http.StatusOK
	for _, r := range out.rejected {
		count, list := &a.UnreadRecords, &a.Unread
		if !r.DeadLetter {
			count, list = &a.RejectedRecords, &a.Rejected
			a.Records--
			// After a 413, some senders split the request and send the stored records again.
			if status = http.StatusBadRequest; a.Records == 0 && fault.KindOf(r.Err) == fault.TooLarge {
				status = http.StatusRequestEntityTooLarge
			}
		}
		if *count++; *count <= autoschema.MaxReported {
			*list = append(*list, jsonProblem{r.At, r.Err.Error()})
		}
	}
	if a.RejectedRecords > 0 {
		a.Error = fmt.Sprintf("%d of %d records were rejected; line %d: %s", a.RejectedRecords, records, a.Rejected[0].Line, a.Rejected[0].Error)
	}
	return a, status
}

// failJSON answers with an error in the way of this inlet.
func failJSON(w http.ResponseWriter, err error) {
	body, _ := json.Marshal(map[string]string{"error": err.Error()})
	answerJSON(w, statusOf(err), append(body, '\n'))
}

// lines returns the lines of a body that are not empty.
func lines(data []byte) (b batch, err error) {
	number := 0
	for line := range bytes.Lines(data) {
		number++
		if line = bytes.TrimRight(line, "\r\n"); len(line) > 0 {
			b.add(line, number)
		}
		if len(b.values) > autoschema.MaxRows {
			return batch{}, autoschema.ErrTooManyRows
		}
	}
	return b, nil
}

// envelopes are what senders call the list of a batch's records. Telegraf's are metrics.
var envelopes = []string{"metrics", "records", "events", "logs"}

// unwrapped returns the records inside an envelope such as {"records":[{...},{...}]}, and otherwise its arguments. For a stream with declared columns, an
// envelope is an object with one list of objects and no field that has a column; its other fields are copied into each record. For a stream that accepts
// any field, or does not exist yet (t is nil), the list must be the only member and have one of the names in envelopes.
func (s *Server) unwrapped(t *autoschema.Target, values [][]byte, at []int) ([][]byte, []int, error) {
	var list []byte
	others, lists, plain := []byte("{"), 0, false
	err := autoschema.EachMember(new(jsontext.Decoder), values[0], func(name string, value []byte) {
		isList := value[0] == '[' && bytes.HasPrefix(bytes.TrimSpace(value[1:]), []byte("{"))
		switch {
		case value[0] == 'n':
		case t != nil && t.Column(name) >= 0, (t == nil || t.Overflow >= 0) && !(isList && slices.Contains(envelopes, name)):
			plain = true
		case isList:
			list, lists = value, lists+1
		default:
			others = append(autoschema.AppendName(others, name), value...)
		}
	})
	if err != nil || plain || lists != 1 {
		return values, at, err
	}
	out, lines, err := autoschema.Documents(list)
	if int64(len(others)-1)*int64(len(out)) > s.cfg.MaxBytes {
		return nil, nil, autoschema.ErrTooManyRows
	}
	before := at[0] - 1 + bytes.Count(values[0][:bytes.Index(values[0], list)], []byte("\n"))
	for i := range out {
		lines[i] += before
		if members := bytes.TrimSpace(out[i][1:]); len(others) > 1 && members[0] == '}' {
			out[i] = slices.Concat(others, members)
		} else if len(others) > 1 {
			out[i] = slices.Concat(others, []byte(","), members)
		}
	}
	return out, lines, err
}
