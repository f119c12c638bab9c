package infer

import (
	"bytes"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// texts is the evidence of a column's values that have no other type.
type texts struct {
	first   example    // that does not look like NULL
	like    *lookalike // what the first value that resembles another type looks like
	similar example    // that value
	checked int
	matched int
}

// lookalike is a kind of text that a user would expect to have another type.
type lookalike struct {
	pattern *regexp.Regexp
	cause   string
}

var lookalikes = []lookalike{
	{regexp.MustCompile(`^\d\d?:\d\d(:\d\d)?\pZ?[AaPp][Mm]$`), "is on a 12-hour clock; cast the column to TIME in queries"},
	{regexp.MustCompile(`^-?\d+:\d\d(:\d\d)?(\.\d+)?$`), "may be a time of day or a duration; cast the column to TIME or INTERVAL in queries"},
	{regexp.MustCompile(`^.{6,20}[ T]\d\d?:\d\d[\d:.]*( [AP]M)? ([A-Z]{3,5}|[A-Z]T|\w+/[\w/]+)( \d{4})?$`), "names its time zone instead of giving an offset such as -08:00"},
	{regexp.MustCompile(`^[-+(]?([A-Z]{0,2}\p{Sc}\pZ?|[A-Z]{3}\pZ)-?\d[\d.,'\pZ]*\)?$|^[-+]?\d[\d.,'\pZ]*(\p{Sc}|[%‰]|°[CF]?|\pZ\pL{1,3}|[kmc]?[gms])$`),
		"has a currency symbol, a percent sign or a unit; remove it to get a number"},
	{regexp.MustCompile(`^(\d{4}[-/]\d\d?([-/]\d\d?([ T][\d:.,]+)?)?|(\d\d?[-/.])?\d\d?[-/.]\d{4}|\d\d?[- ]\pL{3}[- ]\d\d)$`), "is not a complete and valid date in a known format"},
	{regexp.MustCompile(`^(\([\d.,]+\)|[\d.,]+-|\d\d?(,\d\d)+,\d{3}(\.\d+)?|[０-９．]+)$`), "is not a number in a known format"},
}

// maxChecked bounds the texts of a column that are compared with the lookalikes, and maxLookalike their length in bytes.
const maxChecked, maxLookalike = 100, 64

func (t *texts) observe(kind Kind, text []byte, at Position) {
	if t.checked == maxChecked || len(text) <= len("null") && looksNull(string(text)) {
		return
	}
	t.first.keep(text, at)
	if t.checked++; len(text) > maxLookalike || kind == Number {
		return
	}
	if i := slices.IndexFunc(lookalikes, func(l lookalike) bool { return l.pattern.Match(text) }); i >= 0 {
		if t.matched++; t.like == nil {
			t.like = &lookalikes[i]
			t.similar.keep(text, at)
		}
	}
}

// explain says why the texts have no other type, if at least half of them look as if they had one.
func (t *texts) explain() error {
	if t.like == nil || 2*t.matched < t.checked {
		return nil
	}
	return fmt.Errorf("%s %s", t.similar, t.like.cause)
}

// mayHaveType is a fast test that rules out most values of a text column as numbers and times.
func mayHaveType(text []byte) bool {
	if len(text) == 0 || len(text) > maxLookalike {
		return false
	}
	if letter := text[0] | 0x20; letter < 'a' || letter > 'z' {
		return true
	}
	return bytes.Contains(text, []byte(" 20")) || bytes.Contains(text, []byte(" 19")) // the year of Dec 31, 2025
}

func looksNull(text string) bool {
	return slices.ContainsFunc([]string{"na", "n/a", "n.a.", "#n/a", "null", "none", "nil", `\n`, "-", "?"}, func(s string) bool { return strings.EqualFold(s, text) })
}
