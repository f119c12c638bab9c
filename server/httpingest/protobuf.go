package httpingest

import (
	"mime"
	"net/http"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record/autoschema"
	"github.com/millrace/millrace/record/formats"
)

var protobufMediaTypes = []string{"application/protobuf", "application/x-protobuf", "application/vnd.google.protobuf"}

// isProtobuf reports whether a body is one protobuf message, or a sequence of delimited ones.
func isProtobuf(r *http.Request) (ok, delimited bool) {
	mediaType, params, _ := mime.ParseMediaType(r.Header.Get("Content-Type"))
	return slices.Contains(protobufMediaTypes, mediaType), params["delimited"] == "true"
}

// protobuf appends the messages of a body unchanged. t is the stream, unless finding it has failed with err.
func (s *Server) protobuf(w http.ResponseWriter, r *http.Request, t *autoschema.Target, err error, delimited bool) {
	switch {
	case fault.KindOf(err) == fault.NotFound:
		err = fault.Wrap(fault.NotFound, err, "protobuf messages need a stream that was created from their .proto file")
	case err == nil && t.Def.Format != formats.Protobuf:
		err = fault.New(fault.Invalid, "the body is protobuf, but %q has the format %s", t.Def.Name, t.Def.Format)
	}
	if err != nil {
		failJSON(w, err)
		return
	}
	data, free, err := s.body(w, r)
	if err != nil {
		failJSON(w, err)
		return
	}
	defer free()
	b := batch{values: [][]byte{data}, at: []int{1}}
	if delimited {
		b, err = splitDelimited(data)
	}
	var out outcome
	records := len(b.values)
	if b.encoded = true; err == nil {
		out, err = s.append(withDigest(r, data).Context(), t, b)
	}
	if err != nil {
		failJSON(w, err)
		return
	}
	answer, status := newJSONAnswer(records, out)
	answer.write(w, status, nil)
}

// splitDelimited returns the messages that each follow their length as a varint.
func splitDelimited(data []byte) (b batch, _ error) {
	for len(data) > 0 {
		message, n := protowire.ConsumeBytes(data)
		switch {
		case n < 0:
			return b, fault.New(fault.Invalid, "the body ends within message %d; with delimited=true, each message must follow its length as a varint", len(b.values)+1)
		case len(b.values) == autoschema.MaxRows:
			return b, autoschema.ErrTooManyRows
		}
		b.add(message, len(b.values)+1)
		data = data[n:]
	}
	return b, nil
}
