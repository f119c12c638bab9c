package mysql

import (
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

const (
	// maxCachedCharacters bounds a character set's cache. Only gb18030 has more characters.
	maxCachedCharacters = 1 << 16
	// charactersPerQuery bounds the characters that one query converts.
	charactersPerQuery = 256
)

// charset converts text to UTF-8. For character sets other than Unicode it asks the server about each character once, because the server's mappings differ
// from those of every library.
type charset struct {
	name       string
	conn       *conn
	characters map[string]character // by their bytes
	identical  [256]bool            // the bytes that are known to be their own conversion
}

type character struct {
	text       string
	valid      bool // the character has a Unicode equivalent
	reversible bool // that equivalent converts back to this character
}

func (s *server) charset(name string) *charset {
	if s.charsets[name] == nil {
		s.charsets[name] = &charset{name: name, conn: s.conn, characters: map[string]character{}}
	}
	return s.charsets[name]
}

// decode converts text. If that is not exact, it returns an approximation and an invalidValue. Two different keys must not become the same text, so a key may
// contain only reversible characters.
func (c *charset) decode(ctx context.Context, text []byte, key bool) ([]byte, error) {
	var out []byte
	valid := true
	switch c.name {
	case "", "binary", "utf8", "utf8mb3", "utf8mb4":
		out, valid = text, utf8.Valid(text)
	case "ucs2", "utf16":
		out, valid = decodeUnicode(text, 2, binary.BigEndian, c.name == "utf16")
	case "utf16le":
		out, valid = decodeUnicode(text, 2, binary.LittleEndian, true)
	case "utf32":
		out, valid = decodeUnicode(text, 4, binary.BigEndian, false)
	default:
		out = make([]byte, 0, len(text)+8)
		for len(text) > 0 {
			if c.identical[text[0]] {
				out, text = append(out, text[0]), text[1:]
				continue
			}
			n := c.width(text)
			ch, cached := c.characters[string(text[:n])]
			if !cached {
				if err := c.learn(ctx, text); err != nil {
					return nil, err
				}
				continue
			}
			valid = valid && ch.valid && (!key || ch.reversible || text[0] < utf8.RuneSelf)
			out, text = append(out, ch.text...), text[n:]
		}
	}
	if !valid {
		return out, invalidValue(fmt.Sprintf("the text has no exact conversion from %s to UTF-8", c.name))
	}
	return out, nil
}

// width returns the number of bytes of the first character.
func (c *charset) width(text []byte) int {
	lead, n := text[0], 1
	switch c.name {
	case "sjis", "cp932":
		if lead >= 0x81 && lead <= 0x9f || lead >= 0xe0 && lead <= 0xfc {
			n = 2
		}
	case "ujis", "eucjpms":
		if lead == 0x8f {
			n = 3
		} else if lead >= 0x80 {
			n = 2
		}
	case "big5", "gbk", "gb2312", "euckr", "gb18030":
		if lead > 0x80 {
			n = 2
			if c.name == "gb18030" && len(text) > 1 && text[1] >= '0' && text[1] <= '9' {
				n = 4
			}
		}
	}
	return min(n, len(text))
}

// learn caches the first character of the text, and further ones that are not cached yet.
func (c *charset) learn(ctx context.Context, text []byte) error {
	if len(c.characters) >= maxCachedCharacters {
		clear(c.characters)
	}
	var unknown, expressions []string
	for len(text) > 0 && len(unknown) < charactersPerQuery {
		raw := string(text[:c.width(text)])
		text = text[len(raw):]
		if _, cached := c.characters[raw]; !cached && !slices.Contains(unknown, raw) {
			converted := fmt.Sprintf("CONVERT(CONVERT(X'%X' USING %s) USING utf8mb4)", raw, quote(c.name))
			unknown, expressions = append(unknown, raw), append(expressions, converted, fmt.Sprintf("CONVERT(%s USING %s)", converted, quote(c.name)))
		}
	}
	rows, err := c.conn.query(ctx, "SELECT "+strings.Join(expressions, ", "))
	if err != nil {
		return explain(err, "cannot convert text from character set %s", c.name)
	}
	for i, raw := range unknown {
		converted, back := rows[0][2*i], rows[0][2*i+1]
		replaced := converted == "?" && raw != "?" || converted == string(utf8.RuneError) && back != raw
		c.identical[raw[0]] = len(raw) == 1 && raw[0] < utf8.RuneSelf && converted == raw
		c.characters[raw] = character{text: converted, valid: utf8.RuneCountInString(converted) == 1 && !replaced, reversible: back == raw}
	}
	return nil
}

// decodeUnicode converts code units of the given size. Surrogate pairs are combined if pairs is set.
func decodeUnicode(text []byte, size int, order binary.ByteOrder, pairs bool) (out []byte, valid bool) {
	out, valid = make([]byte, 0, len(text)), len(text)%size == 0
	for ; len(text) >= size; text = text[size:] {
		r := rune(order.Uint16(text))
		if size == 4 {
			r = rune(order.Uint32(text))
		}
		if pairs && utf16.IsSurrogate(r) && len(text) >= 4 {
			if pair := utf16.DecodeRune(r, rune(order.Uint16(text[2:]))); pair != utf8.RuneError {
				r, text = pair, text[2:]
			}
		}
		out, valid = utf8.AppendRune(out, r), valid && utf8.ValidRune(r)
	}
	return out, valid
}
