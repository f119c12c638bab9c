package pgwire

import (
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/textsearch"
)

// appendTextSearch appends a tsvector or tsquery in its binary format.
func appendTextSearch(dst []byte, t record.Type, text []byte) ([]byte, error) {
	if t == record.TSVector {
		v, err := textsearch.ParseVector(text)
		return v.AppendBinary(dst), err
	}
	q, err := textsearch.ParseQuery(text)
	return q.AppendBinary(dst), err
}

// textSearchIn decodes the binary format of a tsvector or tsquery.
func textSearchIn(t record.Type, b []byte) (record.Value, error) {
	if t == record.TSVector {
		v, err := textsearch.DecodeVector(b)
		return record.Value{Type: t, Bytes: v.AppendText(nil)}, err
	}
	q, err := textsearch.DecodeQuery(b)
	if err != nil {
		return record.Value{}, err
	}
	text, err := q.AppendText(nil)
	return record.Value{Type: t, Bytes: text}, err
}
