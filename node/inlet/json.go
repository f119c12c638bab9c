package inlet

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"mime"
	"net/http"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/millrace/millrace/internal/datafile"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
)

// anyShape is that of streams whose columns are what their first rows have.
var anyShape = &shape{open: true}

// json takes records as JSON: an object, an array of objects, or one after the other, as lines are.
func (s *Server) json(w http.ResponseWriter, r *http.Request) {
	name := r.PathValue("stream")
	t, err := s.streams.find(r.Context(), name)
	raw, notNumbers := err == nil && t.def.Format == record.FormatRaw, false
	data, free, wrong := s.fileBody(w, r, raw)
	if wrong != nil {
		failJSON(w, wrong)
		return
	}
	defer free()
	if !raw {
		if data, notNumbers, wrong = plainJSON(data, r.Header.Get("Content-Type")); wrong != nil {
			failJSON(w, wrong)
			return
		}
	}
	answer := jsonAnswer{}
	var bad []unread
	switch {
	case raw:
		var values [][]byte
		if values, err = lines(bytes.TrimPrefix(data, []byte("\ufeff"))); err == nil { // which files saved on Windows begin with
			answer.Records = len(values)
			answer.Tick, err = s.appendRaw(r.Context(), t, values)
		}
	case err == nil || fault.KindOf(err) == fault.NotFound:
		var values [][]byte
		var at []int
		if values, at, err = documents(data); err == nil && len(values) == 1 {
			values, at, err = unwrapped(t, values, at)
		}
		if err == nil && t != nil && t.extra < 0 { // as they came: the stream says what is in them
			answer.Records = len(values)
			answer.Tick, bad, err = s.append(r.Context(), t, values, func(i int) int { return at[i] })
			break
		}
		var rows []row
		if err == nil {
			rows, err = rowsOf(values, at, notNumbers)
		}
		if err == nil {
			answer.Records = len(rows)
			answer.Tick, bad, err = s.store(r.Context(), name, anyShape, rows)
		}
	}
	if err != nil {
		failJSON(w, err)
		return
	}
	for _, u := range bad[:min(len(bad), maxTold)] {
		answer.Unread = append(answer.Unread, jsonUnread{u.at, u.err.Error()})
	}
	answer.UnreadRecords = len(bad)
	body, _ := json.Marshal(answer) // of texts and numbers
	answerJSON(w, http.StatusOK, append(body, '\n'))
}

// plainJSON returns a body as JSON has to be: in UTF-8, and with NaN and infinities, which Python writes as they are, in quotes.
func plainJSON(data []byte, contentType string) (out []byte, notNumbers bool, err error) {
	if strings.Contains(contentType, "msgpack") { // which is what Fluent Bit sends unless it is told otherwise
		return nil, false, fault.New(fault.Invalid, "the body is MessagePack, and records are JSON here; Fluent Bit sends that with Format json")
	}
	if begin := bytes.TrimLeft(data, " \t\r\n"); len(begin) == 0 || begin[0] != '{' && begin[0] != '[' {
		return data, false, nil // nothing of this: reading it says so
	}
	if data, err = inUTF8(data, contentType); err != nil {
		return nil, false, err
	}
	if bytes.Contains(data, []byte("NaN")) || bytes.Contains(data, []byte("Infinity")) {
		data, notNumbers = datafile.AppendQuotedNaN(make([]byte, 0, len(data)+len(data)/8), data)
	}
	return data, notNumbers, nil
}

// inUTF8 returns a body as UTF-8. What isn't is read as Content-Type says: some senders name another encoding there than they use, but never for what is UTF-8 by chance.
func inUTF8(data []byte, contentType string) ([]byte, error) {
	if utf8.Valid(data) {
		return data, nil
	}
	_, params, _ := mime.ParseMediaType(contentType)
	charset := params["charset"]
	if strings.EqualFold(charset, "utf-8") { // as most say without knowing
		charset = ""
	}
	e, err := datafile.FindEncoding(charset)
	if err == nil && e.Stated() {
		text, err := datafile.Text(bufio.NewReader(bytes.NewReader(data)), e)
		if err == nil {
			data, err = io.ReadAll(text)
		}
		if err == nil {
			err = e.CheckText(data)
		}
		if err != nil {
			return nil, fault.Wrap(fault.Invalid, err, "the body can't be read")
		}
		return data, nil
	}
	line := 0
	for text := range bytes.Lines(data) {
		line++
		if err := e.CheckText(text); err != nil {
			return nil, fault.New(fault.Invalid, "line %d: %v; name its encoding, as in Content-Type: application/json; charset=windows-1252", line, err)
		}
	}
	return data, nil
}

// notIngest answers what is no request of json.
func notIngest(w http.ResponseWriter, r *http.Request) {
	if name := strings.TrimPrefix(r.URL.Path, "/ingest/"); name == "" || strings.Contains(name, "/") {
		failJSON(w, fault.New(fault.NotFound, "the path is /ingest/STREAM, with the name of a stream or table"))
		return
	}
	w.Header().Set("Allow", http.MethodPost)
	body, _ := json.Marshal(map[string]string{"error": "records are sent with POST; to read them, use SQL"})
	answerJSON(w, http.StatusMethodNotAllowed, append(body, '\n'))
}

// maxTold is how many records an answer tells about.
const maxTold = 20

// jsonAnswer is what the sender of JSON gets.
type jsonAnswer struct {
	Records       int          `json:"records"`        // of the request
	Tick          uint64       `json:"tick,omitempty"` // at which all of them can be read
	UnreadRecords int          `json:"unread_records,omitempty"`
	Unread        []jsonUnread `json:"unread,omitempty"` // the first of those that are dead letters
}

type jsonUnread struct {
	Line  int    `json:"line"`
	Error string `json:"error"`
}

// failJSON answers with an error in the way of this inlet.
func failJSON(w http.ResponseWriter, err error) {
	body, _ := json.Marshal(map[string]string{"error": err.Error()})
	answerJSON(w, statusOf(err), append(body, '\n'))
}

// lines cuts a body into lines, without empty ones.
func lines(data []byte) (out [][]byte, err error) {
	for line := range bytes.Lines(data) {
		if line = bytes.TrimRight(line, "\r\n"); len(line) > 0 {
			out = append(out, line)
		}
		if len(out) > maxRows {
			return nil, errRows
		}
	}
	return out, nil
}

// lenient is how requests are read, as records are.
var lenient = jsontext.AllowDuplicateNames(true)

// documents returns the objects of a body, with the line that each begins in.
func documents(data []byte) (out [][]byte, at []int, err error) {
	dec := jsontext.NewDecoder(bytes.NewBuffer(data), lenient)
	line, counted := 1, int64(0)
	lineOf := func(offset int64) int {
		offset = min(offset, int64(len(data)))
		if offset > counted {
			line += bytes.Count(data[counted:offset], []byte("\n"))
			counted = offset
		}
		return line
	}
	array := false
	for {
		switch kind := dec.PeekKind(); {
		case kind == '[' && len(out) == 0 && !array && dec.StackDepth() == 0:
			array = true
			_, err = dec.ReadToken()
		case kind == ']' && array:
			array = false
			_, err = dec.ReadToken()
		default:
			var value []byte
			if value, err = dec.ReadValue(); err == nil {
				end := dec.InputOffset()
				begin := lineOf(end - int64(len(value)))
				if kind != '{' {
					return nil, nil, fault.New(fault.Invalid, "line %d: %s is no JSON object; a record is one", begin, shortened(value))
				}
				if len(out) == maxRows {
					return nil, nil, errRows
				}
				out, at = append(out, data[end-int64(len(value)):end]), append(at, begin)
			}
		}
		if errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
			return out, at, nil
		}
		if err != nil {
			err = malformed(err, func(offset int64) int { return lineOf(max(offset, dec.InputOffset())) })
			if begin := bytes.TrimSpace(data); len(begin) > 0 && begin[0] != '{' && begin[0] != '[' {
				err = fault.New(fault.Invalid, "%v; records are JSON objects here, and millrace send takes CSV and other files", err)
			}
			return nil, nil, err
		}
	}
}

// envelopes are what senders call the list of a batch's records. Telegraf's are metrics.
var envelopes = []string{"metrics", "records", "events", "logs"}

// unwrapped returns the records of the only object of a body where that is none itself but has them in a list, as {"records":[{...},{...}]}: none of its names is
// a column, and one of its members is such a list. In a stream that takes any names, or is still to be made (nil), it has to be the only member, with a name that says so.
// Else unwrapped returns what it was given.
func unwrapped(t *target, values [][]byte, at []int) ([][]byte, []int, error) {
	var w writer
	if err := w.object(values[0]); err != nil {
		return nil, nil, err
	}
	var list []byte
	for _, c := range w.cells {
		isList := c.typ == record.JSONB && c.json[0] == '[' && bytes.HasPrefix(bytes.TrimSpace(c.json[1:]), []byte("{"))
		if t != nil && t.column(c.name) >= 0 || isList && list != nil {
			return values, at, nil
		}
		if (t == nil || t.extra >= 0) && (len(w.cells) > 1 || !slices.Contains(envelopes, c.name)) {
			return values, at, nil
		}
		if isList {
			list = c.json
		}
	}
	if list == nil {
		return values, at, nil
	}
	out, lines, err := documents(list)
	before := at[0] - 1 + bytes.Count(values[0][:bytes.Index(values[0], list)], []byte("\n"))
	for i := range lines {
		lines[i] += before
	}
	return out, lines, err
}

// malformed says where a body isn't JSON.
func malformed(err error, lineOf func(int64) int) error {
	offset, why := int64(0), err
	var wrong *jsontext.SyntacticError
	if errors.As(err, &wrong) {
		offset, why = wrong.ByteOffset, wrong.Err
	}
	if errors.Is(err, io.ErrUnexpectedEOF) {
		return fault.New(fault.Invalid, "line %d: malformed JSON: it ends too early", lineOf(1<<62))
	}
	return fault.New(fault.Invalid, "line %d: malformed JSON: %v", lineOf(offset), why)
}

func shortened(value []byte) string {
	const most = 40
	if len(value) > most {
		return string(bytes.ToValidUTF8(value[:most], nil)) + "..."
	}
	return string(value)
}

// jsonRows makes rows of the objects of a body. notNumbers: NaN and infinities are in quotes.
func jsonRows(data []byte, notNumbers bool) ([]row, error) {
	values, at, err := documents(data)
	if err != nil {
		return nil, err
	}
	return rowsOf(values, at, notNumbers)
}

// rowsOf makes rows of objects, with the line that each begins in.
func rowsOf(values [][]byte, at []int, notNumbers bool) ([]row, error) {
	w := writer{notNumbers: notNumbers}
	for i, v := range values {
		if err := w.object(v); err != nil {
			return nil, fault.Wrap(fault.Invalid, err, "line %d", at[i])
		}
		if err := w.row("", at[i]); err != nil {
			return nil, err
		}
	}
	return w.rows, nil
}

// object adds the members of a JSON object.
func (w *writer) object(object []byte) error {
	dec := jsontext.NewDecoder(bytes.NewBuffer(object), lenient)
	if _, err := dec.ReadToken(); err != nil {
		return err
	}
	for dec.PeekKind() == '"' {
		name, err := dec.ReadToken()
		if err != nil {
			return err
		}
		key := name.String()
		value, err := dec.ReadValue()
		if err != nil {
			return err
		}
		end := dec.InputOffset()
		w.member(key, object[end-int64(len(value)):end])
	}
	_, err := dec.ReadToken()
	return err
}

// member adds a value of JSON with the type that it seems to be of.
func (w *writer) member(name string, value []byte) {
	switch value[0] {
	case 'n':
	case 't', 'f':
		w.raw(name, record.Boolean, value)
	case '{', '[':
		w.raw(name, record.JSONB, value)
	case '"':
		typ := record.Text
		switch text := value[1 : len(value)-1]; {
		case isTime(text):
			typ = record.TimestampTZ
		case w.notNumbers && (string(text) == "NaN" || string(text) == "Infinity" || string(text) == "-Infinity"):
			typ = record.Double
		default:
			if at, ok := quotedEpoch(name, string(text)); ok {
				w.value(name, record.Value{Type: record.TimestampTZ, Int: at})
				return
			}
		}
		w.raw(name, typ, value)
	default:
		if at, ok := epoch(string(value)); ok && slices.Contains(eventNames, plainName(name)) {
			w.value(name, record.Value{Type: record.TimestampTZ, Int: at})
			return
		}
		typ := record.Double
		if !bytes.ContainsAny(value, ".eE") {
			typ = record.Numeric // whose column takes fractions, too, should they come later
		}
		w.raw(name, typ, value)
	}
}

// zoned are the forms of a date and time with its zone that nobody writes for anything else: those of RFC 3339 and ISO 8601, and of languages that make a text of a
// time, by what stands between date and time. A fraction may follow the seconds.
var zoned = map[byte][]string{
	'T': {"2006-01-02T15:04:05Z07:00", "2006-01-02T15:04:05Z0700"},
	' ': {"2006-01-02 15:04:05Z07:00", "2006-01-02 15:04:05 Z0700"},
}

// isTime tells whether a text is a date and time with its zone.
func isTime(text []byte) bool {
	if len(text) < len("2006-01-02T15:04:05Z") || len(text) > len("2006-01-02 15:04:05.999999999 +07:00") || text[4] != '-' {
		return false
	}
	return slices.ContainsFunc(zoned[text[10]], func(layout string) bool {
		_, err := time.Parse(layout, string(text))
		return err == nil
	})
}
