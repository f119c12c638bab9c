package console

import (
	"html/template"
	"time"

	"github.com/millrace/millrace/dataflow/expr/timefn"
)

// timeLayout is PostgreSQL's text of a TIMESTAMPTZ. Pages write all times in it, and static/time.js converts them to the browser's time zone.
const timeLayout = "2006-01-02 15:04:05.999999-07"

// timeOf parses the text of a TIMESTAMPTZ. It returns zero for NULL, infinity, and years without four digits.
func timeOf(text string) time.Time {
	t, _ := time.Parse(timeLayout, text)
	return t
}

// exactMoment writes a time with its fraction of a second.
func exactMoment(t time.Time) template.HTML {
	t = t.UTC()
	return template.HTML(`<time datetime="` + t.Format(time.RFC3339Nano) + `">` + t.Format(timeLayout) + `</time>`)
}

// moment writes a time to the second.
func moment(t time.Time) template.HTML { return exactMoment(t.Truncate(time.Second)) }

// instant writes the text of a TIMESTAMPTZ value. A value that the script cannot convert remains text.
func instant(text string) template.HTML {
	if t := timeOf(text); !t.IsZero() {
		return exactMoment(t)
	}
	return template.HTML(template.HTMLEscapeString(text))
}

// zoneNamed returns the time zone that a browser has named. It is nil for UTC, and for the empty name.
func zoneNamed(name string) (*time.Location, error) {
	if name == "" {
		return nil, nil
	}
	_, zone, err := timefn.SessionZone(name)
	return zone, err
}
