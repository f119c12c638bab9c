package textfn

import (
	"bytes"
	"unicode/utf8"

	"github.com/millrace/millrace/dataflow/expr/kernel"
)

// stringToTable splits at a delimiter: at every character if it is NULL, nowhere if it is empty. Parts equal to the third argument
// are NULL.
func stringToTable(s *kernel.SetCall, i int, next func() bool) error {
	if s.Args[0].Null(i) {
		return nil
	}
	var null []byte
	hasNull := len(s.Args) == 3 && !s.Args[2].Null(i)
	if hasNull {
		null = s.Bytes(2, i)
	}
	add := func(part []byte) bool {
		if hasNull && bytes.Equal(part, null) {
			s.Elements[0].AppendNull()
		} else {
			s.Elements[0].AppendBytes(part)
		}
		return next()
	}
	text := s.Bytes(0, i)
	switch {
	case len(text) == 0:
		return nil
	case s.Args[1].Null(i):
		for len(text) > 0 {
			_, n := utf8.DecodeRune(text)
			if !add(text[:n]) {
				return nil
			}
			text = text[n:]
		}
		return nil
	}
	delimiter := s.Bytes(1, i)
	for len(delimiter) > 0 {
		part, rest, found := bytes.Cut(text, delimiter)
		if !found {
			break
		}
		if !add(part) {
			return nil
		}
		text = rest
	}
	add(text)
	return nil
}
