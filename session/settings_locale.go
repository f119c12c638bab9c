package session

import (
	"cmp"
	"strings"

	"github.com/millrace/millrace/dataflow/expr/timefn"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/session/result"
)

// localize changes the session's time zone or date styles. It copies the locale, because existing plans refer to the old one.
func (s *Session) localize(change func(*record.Locale)) {
	l := record.Locale{}
	if s.names.Locale != nil {
		l = *s.names.Locale
	}
	change(&l)
	if s.names.Locale = &l; l == (record.Locale{}) {
		s.names.Locale = nil
	}
}

func setTimeZone(s *Session, v string) (string, error) {
	name, clocks, err := timefn.SessionZone(v)
	if err != nil {
		return "", err
	}
	s.localize(func(l *record.Locale) {
		if l.Zone, l.Clocks = name, clocks; clocks == nil {
			l.Zone = ""
		}
	})
	return name, nil
}

func setIntervalStyle(s *Session, v string) (string, error) {
	style := record.IntervalStyle(strings.ToLower(v))
	switch style {
	case record.IntervalVerbose, record.IntervalStandard, record.IntervalISO:
	case "postgres":
		style = record.IntervalPostgres
	default:
		return "", result.BadSetting("intervalstyle", v, "postgres, postgres_verbose, sql_standard or iso_8601")
	}
	s.localize(func(l *record.Locale) { l.Interval = style })
	return strings.ToLower(v), nil
}

// setDateStyle sets the output style, the order of date fields, or both. An omitted part is unchanged, except that German implies DMY.
func setDateStyle(s *Session, v string) (string, error) {
	var style, order []string
	for part := range strings.SplitSeq(strings.ToLower(v), ",") {
		word := strings.TrimSpace(part)
		has := func(prefix string) bool { return strings.HasPrefix(word, prefix) }
		switch {
		case word == "iso":
			style = append(style, "ISO")
		case word == "sql":
			style = append(style, "SQL")
		case has("postgres"):
			style = append(style, "Postgres")
		case word == "german":
			style = append(style, "German")
		case word == "ymd":
			order = append(order, "YMD")
		case word == "dmy", has("euro"):
			order = append(order, "DMY")
		case word == "mdy", word == "us", has("noneuro"):
			order = append(order, "MDY")
		case word == "default":
			style, order = append(style, "ISO"), append(order, "MDY")
		default:
			return "", fault.SQL(fault.Invalid, "22023", "invalid value for parameter \"DateStyle\": %q; expected ISO, SQL, Postgres or German, and MDY, DMY or YMD", v)
		}
	}
	hadStyle, hadOrder := "ISO", "MDY"
	if l := s.names.Locale; l != nil {
		hadStyle = cmp.Or(string(l.Dates), hadStyle)
		hadOrder = cmp.Or(strings.ToUpper(l.Order.String()), hadOrder)
	}
	if len(order) == 0 && len(style) > 0 && style[0] == "German" {
		hadOrder = "DMY"
	}
	for _, said := range []struct {
		words []string
		is    *string
	}{{style, &hadStyle}, {order, &hadOrder}} {
		for _, word := range said.words {
			if word != said.words[0] {
				return "", fault.SQL(fault.Invalid, "22023", "invalid value for parameter \"DateStyle\": %q: conflicting \"datestyle\" specifications", v)
			}
			*said.is = word
		}
	}
	s.localize(func(l *record.Locale) {
		if l.Dates = record.DateStyle(hadStyle); hadStyle == "ISO" {
			l.Dates = record.DatesISO
		}
		if l.Order, _ = record.ParseDateOrder(hadOrder); l.Order == record.MonthFirst {
			l.Order = record.OrderByValue
		}
	})
	return hadStyle + ", " + hadOrder, nil
}
