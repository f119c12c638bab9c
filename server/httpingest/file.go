package httpingest

import (
	"bytes"
	"context"
	"errors"
	"io"
	"mime"
	"net/http"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record/autoschema"
	"github.com/millrace/millrace/record/datafile"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/sql/fileload"
)

// decoderMemory bounds the buffers for decoding a Parquet, Avro, xlsx or ZIP body, in bytes.
const decoderMemory = 64 << 20

// isFile reports whether a body is in a format other than JSON. Only the sender can tell CSV from malformed JSON.
func isFile(r *http.Request, data []byte) bool {
	if datafile.BinaryFormat(data) != "" {
		return true
	}
	if begin := bytes.TrimLeft(data, " \t\r\n"); len(begin) == 0 || begin[0] == '{' || begin[0] == '[' && r.URL.Query().Get("format") == "" {
		return false // whatever the Content-Type says
	}
	mediaType, _, _ := mime.ParseMediaType(r.Header.Get("Content-Type"))
	format := r.URL.Query().Get("format")
	return mediaType == "text/csv" || mediaType == "application/csv" || mediaType == "text/tab-separated-values" || format == "csv" || format == "tsv"
}

// fileOptions reads the parameters that correspond to the flags of millrace send.
func (s *Server) fileOptions(r *http.Request, data []byte) (o fileload.Options, err error) {
	q := r.URL.Query()
	settings := fileload.Settings{Format: "csv", Encoding: q.Get("encoding"), Delimiter: q.Get("delimiter"), Dates: q.Get("dates"), Decimal: q.Get("decimal"),
		TimeUnit: q.Get("time_unit"), Quote: q.Get("quote"), Sheet: q.Get("sheet"), Totals: q.Get("totals"), Null: q["null"]}
	if datafile.BinaryFormat(data) != "" {
		settings.Format = "" // an archive may contain any format
	} else {
		settings.Encoding = statedEncoding(r)
	}
	if q.Has("columns") {
		settings.Columns = strings.Split(q.Get("columns"), ",")
	}
	if skip, err := strconv.Atoi(q.Get("skip")); err == nil {
		settings.Skip = &skip
	} else if q.Get("skip") != "" {
		return o, fault.New(fault.Invalid, "the parameter skip must be a number of lines, not %.40q", q.Get("skip"))
	}
	o, err = settings.Options(func(name, value string) string {
		if name == "ignore-unknown" {
			return "?unknown_fields=ignore"
		}
		return "?" + strings.ReplaceAll(name, "-", "_") + "=" + strings.Trim(value, `'"`)
	})
	o.MaxRecord, o.MaxBytes, o.Memory, o.IgnoreUnknown = s.cfg.MaxRecord, parsedBytes*s.cfg.MaxBytes, decoderMemory, optionsOf(r).ignoreUnknown
	o.MaxRecords = autoschema.MaxRows
	return o, err
}

// file loads a body as millrace send --create loads a file. t is nil if the stream does not exist.
func (s *Server) file(w http.ResponseWriter, r *http.Request, t *autoschema.Target, data []byte, memory *held) {
	var answer jsonAnswer
	b, t, err := s.readFile(r, t, data, memory, &answer)
	records := len(b.values) + len(b.rejected)
	var out outcome
	switch {
	case err != nil:
	case t.Overflow < 0:
		t.IgnoreUnknown = optionsOf(r).ignoreUnknown
		checked := checkDocuments(t, b)
		checked.rejected = append(checked.rejected, b.rejected...)
		out, err = s.append(r.Context(), t, checked)
	default:
		var rows []autoschema.Row
		if rows, err = autoschema.RowsOf(b.values, b.at, false); err == nil {
			out, err = s.store(r.Context(), optionsOf(r), t.Def.Name, autoschema.AnyShape, rows, b.rejected)
		}
	}
	if err != nil {
		failJSON(w, err)
		return
	}
	result, status := newJSONAnswer(records, out)
	result.Statement, result.Notes = answer.Statement, append(answer.Notes, result.Notes...)
	result.write(w, status, t)
}

// readFile returns the records of a file as JSON objects, and their stream, which it creates if t is nil. It sets the statement and the notes of
// the answer.
func (s *Server) readFile(r *http.Request, t *autoschema.Target, data []byte, memory *held, answer *jsonAnswer) (batch, *autoschema.Target, error) {
	ctx, name := r.Context(), r.PathValue("stream")
	o, err := s.fileOptions(r, data)
	if err == nil && datafile.BinaryFormat(data) != "" {
		err = memory.grow(ctx, decoderMemory/parsedBytes)
	}
	if err != nil {
		return batch{}, nil, err
	}
	o.Warn = func(text string) { answer.Notes = append(answer.Notes, text) }
	files := []fileload.File{fileload.Section("the body", bytes.NewReader(data), int64(len(data)))}
	if t == nil {
		table, err := fileload.Infer(ctx, files, o)
		if err != nil {
			return batch{}, nil, err
		}
		// The records are converted first, so that a file that is too large leaves no stream behind.
		plain := autoschema.PlainName(name)
		reader, err := table.NewReader(ctx, table.Definition(plain))
		if err != nil {
			return batch{}, nil, err
		}
		b, err := s.collect(ctx, reader, memory)
		if err != nil {
			return batch{}, nil, err
		}
		var created bool
		if t, created, err = s.streams.openWith(ctx, name, table.Statement(plain)); err != nil || created {
			answer.Statement, answer.Notes = table.Statement(plain), append(answer.Notes, table.Notes...)
			return b, t, err
		}
	}
	// An append without records checks the privilege. The errors of a reader must not reveal columns to a role that lacks it.
	if _, err := s.backend.Append(ctx, t.Def.Name, nil); err != nil {
		return batch{}, nil, err
	}
	def := proto.CloneOf(t.Def)
	def.Format = formats.JSON
	o.IgnoreUnknown = o.IgnoreUnknown || t.Overflow >= 0
	reader, err := fileload.NewReader(ctx, files, def, o)
	if err != nil {
		return batch{}, nil, err
	}
	b, err := s.collect(ctx, reader, memory)
	return b, t, err
}

// collect reads all records within the limits of a request, and closes the reader.
func (s *Server) collect(ctx context.Context, reader *fileload.Reader, memory *held) (b batch, err error) {
	defer reader.Close()
	const step = 1 << 20 // bytes of memory that are reserved at once
	var size, reserved int64
	for {
		value, line, err := reader.Next()
		if _, bad := errors.AsType[*datafile.LineError](err); bad {
			if len(b.rejected) > autoschema.MaxReported {
				err = b.rejected[0].Err // only the first errors are reported
			}
			b.reject(int(line), err)
		} else if errors.Is(err, io.EOF) {
			return b, nil
		} else if err != nil {
			return b, err
		} else {
			b.add(bytes.Clone(value), int(line))
		}
		if size += int64(len(value)); size > s.cfg.MaxBytes {
			return b, fault.New(fault.TooLarge, "the file's records exceed %d MiB as JSON; split it, or load it with millrace send", s.cfg.MaxBytes>>20)
		}
		for ; reserved < size; reserved += step {
			if err := memory.grow(ctx, step); err != nil {
				return b, err
			}
		}
	}
}
