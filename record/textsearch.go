package record

import "github.com/millrace/millrace/record/textsearch"

// IsTextSearch reports whether t is TSVector, TSQuery or an array of either.
func (t Type) IsTextSearch() bool { return t.Elem() == TSVector || t.Elem() == TSQuery }

// appendTextSearch appends the canonical text of a TSVector or TSQuery.
func appendTextSearch(dst []byte, t Type, text []byte) ([]byte, error) {
	if err := CheckText(text); err != nil {
		return dst, err
	}
	if t == TSVector {
		v, err := textsearch.ParseVector(text)
		return v.AppendText(dst), err
	}
	q, err := textsearch.ParseQuery(text)
	if err != nil {
		return dst, err
	}
	return q.AppendText(dst)
}
