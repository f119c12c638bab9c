package infer

import (
	"regexp"
	"strconv"
	"strings"
	"unicode"

	"golang.org/x/text/unicode/norm"
)

// maxName bounds the name of a column, in bytes, as SQL does.
const maxName = 63

// Name converts a heading to a column name in lower case, with one underscore between words: "Price (EUR)" becomes price_eur. A heading
// without letters or digits yields "".
func Name(heading string) string {
	heading = heading[:min(len(heading), 16*maxName)]
	words := strings.FieldsFunc(strings.ToLower(norm.NFC.String(heading)), func(r rune) bool {
		return r != '_' && !unicode.IsLetter(r) && !unicode.IsDigit(r) && !unicode.IsMark(r)
	})
	// Leading underscores are reserved for a stream's hidden columns.
	return shorten(strings.Trim(strings.Join(words, "_"), "_"), maxName)
}

// UniqueName returns name, or else the first of name_2, name_3 and so on that is not taken.
func UniqueName(name string, taken func(string) bool) string {
	unique := name
	for n := 2; taken(unique); n++ {
		suffix := "_" + strconv.Itoa(n)
		unique = shorten(name, maxName-len(suffix)) + suffix
	}
	return unique
}

func shorten(name string, size int) string {
	return strings.ToValidUTF8(name[:min(len(name), size)], "")
}

func isIdentifier(name string) bool { return name == "id" || strings.HasSuffix(name, "_id") }

// dateName matches the names of columns that usually have dates.
var dateName = regexp.MustCompile(`(?i)(^|[_ ])(date|datum|fecha|dob|birthday|deadline|expiry)([_ ]|$)|(date|datum|[_ ](at|on|dt|since|until))$|` +
	`^(day|due|start|end|born|expires|created|updated|modified|ordered|shipped|delivered|(valid|effective)_(from|to)|(start|end|first|last|due|order|ship)_day)$`)

func isDateName(name string) bool { return IsEventName(name) || dateName.MatchString(name) }
