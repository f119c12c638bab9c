package sealing

import (
	"bytes"
	"slices"

	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
)

// This file finds templates. A poor choice only costs space, so unlike the spellings it may change in any release.

const (
	// recentTemplates is how many templates are tried before a record is searched.
	recentTemplates = 8
	// searchFactor bounds the bytes that are searched for a record, as a multiple of its length.
	searchFactor = 64
	// Once trustAfter records of one layout in a row have had the same template, the others get it unseen. layoutSlots layouts are remembered.
	trustAfter, layoutSlots = 128, 64
	// spellAfter is how many records are compared before whole columns are spelled in advance. With layouts, most files need fewer.
	spellAfter = 8 * trustAfter
)

// matcher finds the templates of one part of the records of a file.
type matcher struct {
	sources    []source
	candidates []int // the sources that the part may contain
	spellings  spellings
	binary     bool   // values have no names, and nothing separates them
	whole      bool   // only a value that is the whole text counts
	used       []bool // by source, whether a template refers to it

	layouts  formats.RowLayouts
	byLayout [layoutSlots]layoutTemplate
	guessed  bool // some template was not compared with its record

	recent   []*recentTemplate // the most recent first
	compared int               // records
	misses   int               // records in a row that no recent template gave
	found    []placeholder
	budget   int
	printed  []byte
	name     []byte
}

type recentTemplate struct {
	template []byte
	program
}

// layoutTemplate is the template of the last records with a layout.
type layoutTemplate struct {
	layout   formats.Layout
	records  int
	template []byte
}

// template returns a template that very probably gives the text for a row. It is valid until the next call.
func (m *matcher) template(text []byte, row int32) []byte {
	layout := m.layouts.Of(int(row))
	if layout == 0 {
		return m.exact(text, row)
	}
	known := &m.byLayout[layout>>1%layoutSlots]
	if known.records >= trustAfter {
		if known.layout == layout {
			m.guessed = true
			return known.template
		}
		return m.exact(text, row)
	}
	template := m.exact(text, row)
	if known.layout != layout || !bytes.Equal(known.template, template) {
		*known = layoutTemplate{layout: layout, template: append(known.template[:0], template...)}
	}
	known.records++
	return template
}

// exact is template for a record that is compared with the result.
func (m *matcher) exact(text []byte, row int32) []byte {
	if len(m.recent) > 0 && len(m.recent[0].steps) == 0 && bytes.Equal(m.recent[0].tail, text) { // such as an empty list of headers
		m.misses = 0
		return m.recent[0].template
	}
	if m.compared++; m.compared == spellAfter {
		for _, t := range m.recent {
			t.parse(t.template, m.sources, true)
		}
	}
	// Undeclared fields can give each record a template of its own, and then the recent ones are rarely worth trying.
	for i := 0; i < len(m.recent) && (m.misses < 2*recentTemplates || m.misses%recentTemplates == 0); i++ {
		t, ok := m.recent[i], false
		if m.printed, ok = t.expand(m.printed[:0], row, len(text), text); ok {
			if m.misses = 0; i > 0 {
				copy(m.recent[1:], m.recent[:i])
				m.recent[0] = t
			}
			return t.template
		}
	}
	m.misses++
	m.found, m.budget = m.found[:0], searchFactor*len(text)
	for k, at := 0, 0; k < len(m.candidates) && row >= 0 && m.budget > 0; k++ {
		if p, ok := m.find(text, at, m.candidates[k], row); ok {
			i, _ := slices.BinarySearchFunc(m.found, p.from, func(q placeholder, from int) int { return q.from - from })
			m.found, m.used[p.source], at = slices.Insert(m.found, i, p), true, p.to
		}
	}
	if len(m.recent) < recentTemplates {
		m.recent = append(m.recent, &recentTemplate{})
	}
	t := m.recent[len(m.recent)-1]
	t.template = appendTemplate(t.template[:0], text, m.found)
	t.parse(t.template, m.sources, m.compared >= spellAfter)
	copy(m.recent[1:], m.recent)
	m.recent[0] = t
	return t.template
}

// find looks for a source's value in a text. The previous value ended at a position.
func (m *matcher) find(text []byte, previous, number int, row int32) (placeholder, bool) {
	s := &m.sources[number]
	if s.Values.Null(s.Index(row)) {
		return placeholder{}, false
	}
	at := m.valueOf(text, previous, s.Name)
	for _, as := range m.spellings.of(s) {
		if as.method == isoTime && at >= 0 {
			as.options |= uint32(uint16(zoneOffset(text[at:]))) << zoneShift
		}
		if m.printed, _ = s.append(m.printed[:0], row, as); len(m.printed) == 0 {
			continue
		}
		from := -1
		switch {
		case m.whole:
			if bytes.Equal(text, m.printed) && len(m.found) == 0 {
				from = 0
			}
		case at < 0:
			if from = m.search(text, previous); from < 0 && previous > 0 {
				from = m.search(text, 0)
			}
		case m.fits(text, at):
			from = at
		case text[at] == '"' && m.fits(text, at+1):
			from = at + 1
		}
		if from >= 0 {
			return placeholder{from, from + len(m.printed), number, as}, true
		}
	}
	return placeholder{}, false
}

// valueOf returns where the value of a JSON member with a name begins, or -1. It prefers a member after a position.
func (m *matcher) valueOf(text []byte, after int, name string) int {
	if m.binary || m.whole {
		return -1
	}
	m.name = append(append(append(m.name[:0], '"'), name...), '"')
	for _, at := range [...]int{after, 0} {
		for at = m.index(text, at, m.name); at >= 0; at = m.index(text, at+1, m.name) {
			rest, isName := bytes.CutPrefix(bytes.TrimLeft(text[at+len(m.name):], " "), []byte(":"))
			if rest = bytes.TrimLeft(rest, " "); isName && len(rest) > 0 && m.isFree(len(text)-len(rest), len(text)-len(rest)+1) {
				return len(text) - len(rest)
			}
		}
	}
	return -1
}

// search returns the first position from `from` on at which the printed value fits, or -1.
func (m *matcher) search(text []byte, from int) int {
	at := m.index(text, from, m.printed)
	for at >= 0 && !m.fits(text, at) {
		at = m.index(text, at+1, m.printed)
	}
	return at
}

// index is bytes.Index from a position on, and finds nothing once the budget is spent.
func (m *matcher) index(text []byte, from int, part []byte) int {
	if m.budget <= 0 {
		return -1
	}
	i := bytes.Index(text[from:], part)
	if i < 0 {
		m.budget -= (len(text) - from) / 8 // a search without partial matches uses vector instructions
		return -1
	}
	m.budget -= i/8 + len(part)
	return from + i
}

// fits reports whether the printed value is at a position, is not a part of a longer word or number, and overlaps no placeholder.
func (m *matcher) fits(text []byte, at int) bool {
	to := at + len(m.printed)
	if !bytes.HasPrefix(text[at:], m.printed) || !m.isFree(at, to) {
		return false
	}
	return m.binary || (at == 0 || !continuesWord(text[at-1])) && (to == len(text) || !continuesWord(text[to]) || text[to] == 'Z')
}

func continuesWord(c byte) bool {
	return c == '.' || '0' <= c && c <= '9' || 'a' <= c|0x20 && c|0x20 <= 'z'
}

func (m *matcher) isFree(from, to int) bool {
	i, _ := slices.BinarySearchFunc(m.found, from+1, func(p placeholder, end int) int { return p.to - end })
	return i == len(m.found) || m.found[i].from >= to
}

// zoneOffset returns the offset in minutes that ends a quoted ISO 8601 time, or 0.
func zoneOffset(value []byte) int16 {
	const shortest, longest = len(`"2006-01-02T15:04:05`), len(`"2006-01-02T15:04:05.123456789+07:00"`)
	tail, _, _ := bytes.Cut(value[min(shortest, len(value)):min(longest, len(value))], []byte(`"`))
	at := bytes.IndexAny(tail, "+-")
	if at < 0 || len(tail) < at+3 {
		return 0
	}
	twoDigits := func(b []byte) int16 { return int16(b[0]-'0')*10 + int16(b[1]-'0') }
	minutes := 60 * twoDigits(tail[at+1:])
	if len(tail) >= at+5 {
		minutes += twoDigits(tail[len(tail)-2:])
	}
	if tail[at] == '-' {
		return -minutes
	}
	return minutes
}

// spellings lists what is tried for each type, in order.
type spellings map[record.Type][]spelling

var (
	textSpellings = spellings{
		record.Text: {
			{asIs, 0}, {jsonString, 0}, {jsonString, escapeUnicode}, {jsonString, escapeHTML}, {jsonString, escapeUnicode | escapeSlash}, {csvField, 0},
		},
		record.JSONB:       {{asIs, 0}, {compactJSON, 0}, {asIs, escapeUnicode}, {compactJSON, escapeUnicode}, {compactJSON, escapeHTML}},
		record.Numeric:     {{asIs, 0}},
		record.Bytea:       {{base64Text, 0}, {asIs, 0}},
		record.UUID:        {{uuidText, 0}},
		record.Inet:        {{address, 0}},
		record.BigInt:      {{decimal, unscaled}},
		record.Boolean:     {{boolText, 0}},
		record.Date:        {{isoDate, 0}},
		record.Timestamp:   timeSpellings,
		record.TimestampTZ: timeSpellings,
		record.Double: {
			{shortest, 0}, {withPoint, 0}, {fixedPoint, 2}, {fixedPoint, 3}, {fixedPoint, 4}, {fixedPoint, 5}, {fixedPoint, 6}, {shortestFloat, 0},
		},
	}
	timeSpellings = []spelling{
		{isoTime, shortFraction}, {isoTime, 3}, {isoTime, 6}, {isoTime, 9},
		{isoTime, spaceSeparator | shortFraction}, {isoTime, spaceSeparator | 3}, {isoTime, spaceSeparator | 6},
		{decimal, milliseconds}, {unixTime, shortFraction}, {unixTime, 3}, {unixTime, 6}, {decimal, unscaled}, {decimal, nanoseconds},
	}

	avroSpellings = spellings{
		record.Text:        {{asIs, avroLength}},
		record.Bytea:       {{asIs, avroLength}},
		record.JSONB:       {{unquoted, avroLength}},
		record.UUID:        {{uuidText, 0}, {asIs, 0}},
		record.BigInt:      {{zigzag, unscaled}},
		record.Boolean:     {{boolByte, 0}},
		record.Date:        {{zigzag, unscaled}},
		record.Time:        {{zigzag, unscaled}, {zigzag, milliseconds}},
		record.Double:      {{doubleBits, 0}, {floatBits, 0}},
		record.Timestamp:   avroTimeSpellings,
		record.TimestampTZ: avroTimeSpellings,
	}
	avroTimeSpellings = []spelling{{zigzag, unscaled}, {zigzag, milliseconds}, {zigzag, nanoseconds}}

	protobufSpellings = spellings{
		record.Text:        {{asIs, protobufLength}},
		record.Bytea:       {{asIs, protobufLength}},
		record.JSONB:       {{unquoted, protobufLength}},
		record.UUID:        {{uuidText, 0}, {asIs, 0}},
		record.BigInt:      {{varint, unscaled}, {zigzag, unscaled}, {fixed64, unscaled}, {fixed32, unscaled}},
		record.Double:      {{doubleBits, 0}, {floatBits, 0}},
		record.Timestamp:   protobufTimeSpellings,
		record.TimestampTZ: protobufTimeSpellings,
	}
	protobufTimeSpellings = []spelling{{timeProto, 0}, {varint, unscaled}, {varint, milliseconds}, {varint, seconds}, {fixed64, nanoseconds}}
)

func (all spellings) of(s *source) []spelling {
	if s.parent != "" {
		return all[record.JSONB]
	}
	return all[s.Type]
}
