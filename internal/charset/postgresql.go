package charset

import (
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/japanese"
	"golang.org/x/text/encoding/korean"
	"golang.org/x/text/encoding/simplifiedchinese"
	"golang.org/x/text/encoding/traditionalchinese"

	"github.com/millrace/millrace/internal/fault"
)

// postgresEncodings are PostgreSQL's encodings, by their names in lower case and without punctuation.
var postgresEncodings = map[string]struct {
	name  string
	codec encoding.Encoding
}{
	"utf8": {"UTF8", nil}, "unicode": {"UTF8", nil}, "sqlascii": {"SQL_ASCII", nil},
	"latin1": {"LATIN1", charmap.ISO8859_1}, "iso88591": {"LATIN1", charmap.ISO8859_1},
	"latin2": {"LATIN2", charmap.ISO8859_2}, "iso88592": {"LATIN2", charmap.ISO8859_2},
	"latin3": {"LATIN3", charmap.ISO8859_3}, "iso88593": {"LATIN3", charmap.ISO8859_3},
	"latin4": {"LATIN4", charmap.ISO8859_4}, "iso88594": {"LATIN4", charmap.ISO8859_4},
	"latin5": {"LATIN5", charmap.ISO8859_9}, "iso88599": {"LATIN5", charmap.ISO8859_9},
	"latin6": {"LATIN6", charmap.ISO8859_10}, "iso885910": {"LATIN6", charmap.ISO8859_10},
	"latin7": {"LATIN7", charmap.ISO8859_13}, "iso885913": {"LATIN7", charmap.ISO8859_13},
	"latin8": {"LATIN8", charmap.ISO8859_14}, "iso885914": {"LATIN8", charmap.ISO8859_14},
	"latin9": {"LATIN9", charmap.ISO8859_15}, "iso885915": {"LATIN9", charmap.ISO8859_15},
	"latin10": {"LATIN10", charmap.ISO8859_16}, "iso885916": {"LATIN10", charmap.ISO8859_16},
	"iso88595": {"ISO_8859_5", charmap.ISO8859_5}, "iso88596": {"ISO_8859_6", charmap.ISO8859_6},
	"iso88597": {"ISO_8859_7", charmap.ISO8859_7}, "iso88598": {"ISO_8859_8", charmap.ISO8859_8},
	"win1250": {"WIN1250", charmap.Windows1250}, "windows1250": {"WIN1250", charmap.Windows1250},
	"win1251": {"WIN1251", charmap.Windows1251}, "windows1251": {"WIN1251", charmap.Windows1251}, "win": {"WIN1251", charmap.Windows1251},
	"win1252": {"WIN1252", charmap.Windows1252}, "windows1252": {"WIN1252", charmap.Windows1252},
	"win1253": {"WIN1253", charmap.Windows1253}, "windows1253": {"WIN1253", charmap.Windows1253},
	"win1254": {"WIN1254", charmap.Windows1254}, "windows1254": {"WIN1254", charmap.Windows1254},
	"win1255": {"WIN1255", charmap.Windows1255}, "windows1255": {"WIN1255", charmap.Windows1255},
	"win1256": {"WIN1256", charmap.Windows1256}, "windows1256": {"WIN1256", charmap.Windows1256},
	"win1257": {"WIN1257", charmap.Windows1257}, "windows1257": {"WIN1257", charmap.Windows1257},
	"win1258": {"WIN1258", charmap.Windows1258}, "windows1258": {"WIN1258", charmap.Windows1258},
	"abc": {"WIN1258", charmap.Windows1258}, "tcvn": {"WIN1258", charmap.Windows1258}, "tcvn5712": {"WIN1258", charmap.Windows1258}, "vscii": {"WIN1258", charmap.Windows1258},
	"win866": {"WIN866", charmap.CodePage866}, "windows866": {"WIN866", charmap.CodePage866}, "alt": {"WIN866", charmap.CodePage866},
	"win874": {"WIN874", charmap.Windows874}, "windows874": {"WIN874", charmap.Windows874},
	"koi8": {"KOI8R", charmap.KOI8R}, "koi8r": {"KOI8R", charmap.KOI8R}, "koi8u": {"KOI8U", charmap.KOI8U},
	"eucjp": {"EUC_JP", japanese.EUCJP}, "euckr": {"EUC_KR", korean.EUCKR}, "euccn": {"EUC_CN", simplifiedchinese.GBK},
	"uhc": {"UHC", korean.EUCKR}, "win949": {"UHC", korean.EUCKR}, "windows949": {"UHC", korean.EUCKR},
	"sjis": {"SJIS", japanese.ShiftJIS}, "shiftjis": {"SJIS", japanese.ShiftJIS}, "mskanji": {"SJIS", japanese.ShiftJIS},
	"win932": {"SJIS", japanese.ShiftJIS}, "windows932": {"SJIS", japanese.ShiftJIS},
	"gbk": {"GBK", simplifiedchinese.GBK}, "win936": {"GBK", simplifiedchinese.GBK}, "windows936": {"GBK", simplifiedchinese.GBK},
	"gb18030": {"GB18030", simplifiedchinese.GB18030},
	"big5":    {"BIG5", traditionalchinese.Big5}, "win950": {"BIG5", traditionalchinese.Big5}, "windows950": {"BIG5", traditionalchinese.Big5},
}

// unsupportedByCopy are the other encodings of PostgreSQL.
var unsupportedByCopy = map[string]bool{"euctw": true, "eucjis2004": true, "johab": true, "muleinternal": true, "shiftjis2004": true}

// FindPostgreSQL returns the encoding for the option of COPY, whose names and errors are those of PostgreSQL. Some names differ in meaning from
// those of Find: LATIN1 is ISO 8859-1, and UNICODE is UTF-8.
func FindPostgreSQL(name string) (Encoding, error) {
	if name == "" {
		return Encoding{}, nil
	}
	plain := strings.Map(func(r rune) rune {
		if r < utf8.RuneSelf && (unicode.IsLetter(r) || unicode.IsDigit(r)) {
			return unicode.ToLower(r)
		}
		return -1
	}, name)
	if e, ok := postgresEncodings[plain]; ok {
		// PostgreSQL accepts control characters, but the code pages of Windows have none in that range.
		return Encoding{name: e.name, codec: e.codec, allowsC1: !strings.HasPrefix(e.name, "WIN")}, nil
	}
	if unsupportedByCopy[plain] {
		return Encoding{}, fault.SQL(fault.Unsupported, "0A000", "encoding %q is not supported in COPY; convert the file to UTF8", name)
	}
	return Encoding{}, fault.SQL(fault.Invalid, "22023", `argument to option "encoding" must be a valid encoding name`)
}
