package mysql

import (
	"context"
	"fmt"
	"strings"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/japanese"
	"golang.org/x/text/encoding/korean"
	"golang.org/x/text/encoding/simplifiedchinese"
	"golang.org/x/text/encoding/traditionalchinese"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/encoding/unicode/utf32"
)

// The log has texts in the character set of their column.

// charsets are those whose characters have several bytes, and that aren't UTF-8.
var charsets = map[string]encoding.Encoding{
	"big5": traditionalchinese.Big5, "gbk": simplifiedchinese.GBK, "gb2312": simplifiedchinese.GBK, "gb18030": simplifiedchinese.GB18030,
	"sjis": japanese.ShiftJIS, "cp932": japanese.ShiftJIS, "ujis": japanese.EUCJP, "eucjpms": japanese.EUCJP, "euckr": korean.EUCKR,
	"ucs2": unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM), "utf16": unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM),
	"utf16le": unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM), "utf32": utf32.UTF32(utf32.BigEndian, utf32.IgnoreBOM),
}

// decoder makes UTF-8 of a text; nil: it is that already.
type decoder func(text []byte) []byte

// decoder returns that of a character set.
func (s *source) decoder(ctx context.Context, charset string) (decoder, error) {
	switch charset {
	case "", "binary", "ascii", "utf8", "utf8mb3", "utf8mb4":
		return nil, nil
	}
	if d := s.decoders[charset]; d != nil {
		return d, nil
	}
	var d decoder
	if e := charsets[charset]; e != nil {
		d = func(text []byte) []byte {
			out, err := e.NewDecoder().Bytes(text)
			if err != nil {
				return text
			}
			return out
		}
	} else {
		characters, err := s.conn.characters(ctx, charset)
		if err != nil {
			return nil, err
		}
		d = func(text []byte) []byte {
			out := make([]byte, 0, len(text)+8)
			for _, c := range text {
				if c < 0x80 {
					out = append(out, c)
				} else {
					out = append(out, characters[c-0x80]...)
				}
			}
			return out
		}
	}
	s.decoders[charset] = d
	return d, nil
}

// characters asks the server what the bytes from 0x80 on are in a character set of one byte: its latin1, say, is nobody else's.
func (c *conn) characters(ctx context.Context, charset string) ([]string, error) {
	all := make([]string, 0x80)
	for i := range all {
		all[i] = fmt.Sprintf("CONVERT(_%s X'%X' USING utf8mb4)", charset, 0x80+i)
	}
	rows, err := c.query(ctx, "SELECT "+strings.Join(all, ", "))
	if err != nil {
		return nil, explain(err, "the characters of %s can't be asked for", charset)
	}
	return rows[0], nil
}
