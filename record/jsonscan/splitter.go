package jsonscan

// Splitter finds the members of JSON objects that belong to a list of columns. If several members have one name, the last one counts.
type Splitter struct {
	tokens [][]byte // by column
	names  fieldNames
	near   nearFields
	json   Reader
}

// NewSplitter returns a Splitter that ignores the columns that are not needed. With anyCase, a name in another case counts if the exact name is missing.
func NewSplitter(columns []string, needed func(i int) bool, anyCase bool) *Splitter {
	return &Splitter{tokens: make([][]byte, len(columns)), names: newFieldNames(columns, needed, anyCase)}
}

// Columns returns the number of columns.
func (s *Splitter) Columns() int { return len(s.tokens) }

// Column returns the column of a member's quoted name, or -1 if it has none. ordinal is the member's position in its object. If the name matches
// several columns that differ only in case, ok is false.
func (s *Splitter) Column(name []byte, ordinal int) (column int, ok bool) {
	col := s.names.find(name, ordinal)
	if col <= nearColumn {
		col = nearColumn - col
	}
	return int(col), col != severalColumn
}

// Split validates an object and returns the text of each column's value, or nil where it is missing. The result is valid until the next call.
func (s *Splitter) Split(object []byte) ([][]byte, error) { return s.tokens, s.fields(object) }

// fields validates the document and sets the tokens.
func (s *Splitter) fields(b []byte) error {
	clear(s.tokens)
	s.near.any = false // a malformed record may have left members behind
	if s.scanFields(b) {
		if !s.near.any {
			return nil
		}
		return s.near.settle(&s.names, s.tokens)
	}
	clear(s.tokens)
	s.near.any = false
	return s.parseFields(b)
}

// parseFields is fields by jsontext, for what scanFields gives up on.
func (s *Splitter) parseFields(b []byte) error {
	s.json.Reset(b)
	dec := s.json.Decoder
	if dec.PeekKind() != '{' {
		if _, err := s.json.Document(b); err != nil {
			return err
		}
		return errNotObject
	}
	if _, err := dec.ReadToken(); err != nil {
		return SyntaxError(err)
	}
	for ordinal := 0; dec.PeekKind() != '}'; ordinal++ {
		name, err := dec.ReadValue() // fails on what is neither a name nor the end
		if err != nil {
			return SyntaxError(err)
		}
		col := s.names.find(name, ordinal)
		if col == noColumn {
			if err := dec.SkipValue(); err != nil {
				return SyntaxError(err)
			}
			continue
		}
		token, err := dec.ReadValue()
		if err != nil {
			return SyntaxError(err)
		}
		if col >= 0 {
			s.tokens[col] = token
		} else {
			s.near.add(&s.names, col, name, token)
		}
	}
	if _, err := dec.ReadToken(); err != nil {
		return SyntaxError(err)
	}
	if err := s.json.End(); err != nil || !s.near.any {
		return err
	}
	return s.near.settle(&s.names, s.tokens)
}

// scanFields sets the tokens of the record that b is, as fields does. False: it gave up.
func (s *Splitter) scanFields(b []byte) bool {
	i := SkipSpace(b, 0)
	if i == len(b) || b[i] != '{' {
		return false
	}
	i = SkipSpace(b, i+1)
	if i < len(b) && b[i] == '}' {
		return SkipSpace(b, i+1) == len(b)
	}
	for ordinal := 0; ; ordinal++ {
		// Mostly the name that the record before had here.
		size, col := s.names.expect(b[i:], ordinal)
		name := b[i : i+size]
		if size == 0 {
			end := StringEnd(b, i)
			if end < 0 {
				return false
			}
			name = b[i:end]
			col = s.names.find(name, ordinal)
		}
		start := SkipColon(b, i+len(name))
		end := ValueEnd(b, start, MaxScanDepth)
		if end < 0 {
			return false
		}
		switch {
		case col >= 0:
			s.tokens[col] = b[start:end]
		case col != noColumn:
			s.near.add(&s.names, col, name, b[start:end])
		}
		if i = SkipSpace(b, end); i == len(b) {
			return false
		}
		switch b[i] {
		case ',':
			i = SkipSpace(b, i+1)
		case '}':
			return SkipSpace(b, i+1) == len(b)
		default:
			return false
		}
	}
}
