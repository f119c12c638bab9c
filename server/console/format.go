package console

import (
	"fmt"
	"html/template"
	"math"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/server/console/graph"
)

// functions are those of the templates.
var functions = template.FuncMap{
	"static": func(name string) string { return "/static/" + fingerprint + "/" + name },
	"number": number, "amount": amount, "whole": whole, "bytes": bytesText, "span": span, "plural": plural,
	"rate": rateText, "percent": percent, "sentence": sentence, "numeric": numeric, "cellclass": cellClass, "order": order, "nodemark": nodeMark, "left": moveLeft,
	"moment": moment, "exactmoment": exactMoment, "instant": instant, "zoned": zoned, "highlight": highlight,
	"json": chartJSON, "path": graph.PathOf, "join": strings.Join,
}

// number writes a count with a comma after each three digits.
func number(n any) string {
	text := fmt.Sprint(n)
	sign := ""
	if strings.HasPrefix(text, "-") {
		sign, text = "-", text[1:]
	}
	for i := len(text) - 3; i > 0; i -= 3 {
		text = text[:i] + "," + text[i:]
	}
	return sign + text
}

// amount writes a rate or mean with three digits or more.
func amount(v float64) string {
	switch a := math.Abs(v); {
	case a >= 100 || a == math.Trunc(a):
		return number(int64(math.Round(v)))
	case a >= 10:
		return strconv.FormatFloat(v, 'f', 1, 64)
	case a < 0.01:
		return "< 0.01"
	}
	return strconv.FormatFloat(v, 'f', 2, 64)
}

// whole is amount for what is known roughly: from ten on without digits behind the point.
func whole(v float64) string {
	if v >= 10 {
		v = math.Round(v)
	}
	return amount(v)
}

// bytesText writes a size in units of 1,024.
func bytesText(n any) string {
	var v float64
	switch n := n.(type) {
	case uint64:
		v = float64(n)
	case int64:
		v = float64(n)
	case int:
		v = float64(n)
	case float64:
		v = n
	}
	units := []string{"bytes", "KiB", "MiB", "GiB", "TiB", "PiB"}
	i := 0
	for ; v >= 1000 && i < len(units)-1; i++ {
		v /= 1024
	}
	if i == 0 || v >= 100 {
		return fmt.Sprintf("%.0f %s", v, units[i])
	}
	return fmt.Sprintf("%.1f %s", v, units[i])
}

// span writes a duration in the unit that suits it.
func span(d time.Duration) string {
	switch {
	case d < time.Millisecond:
		return "< 1 ms"
	case d < time.Second:
		return fmt.Sprintf("%d ms", d.Milliseconds())
	case d < 10*time.Second:
		return fmt.Sprintf("%.1f s", d.Seconds())
	case d < 2*time.Minute:
		return fmt.Sprintf("%.0f s", d.Seconds())
	case d < 2*time.Hour:
		return fmt.Sprintf("%.0f min", d.Minutes())
	case d < 48*time.Hour:
		return fmt.Sprintf("%.0f h", d.Hours())
	}
	return fmt.Sprintf("%.0f days", d.Hours()/24)
}

// rateText writes records a second; nil: not known.
func rateText(v *float64) string {
	if v == nil {
		return "-"
	}
	return amount(*v) + "/s"
}

// numeric tells whether a column's values stand to the right.
func numeric(t record.Type) bool {
	return t == record.BigInt || t == record.Double || t == record.Numeric
}

// zoned reports whether a column's values are shown in the browser's time zone.
func zoned(t record.Type) bool { return t == record.TimestampTZ }

// longCell is from how many bytes on a value takes several lines.
const longCell = 60

// cellClass is how a value stands in a table.
func cellClass(c Cell, f record.Field) string {
	switch {
	case numeric(f.Type):
		return "n"
	case len(c.Text) > longCell:
		return "long"
	}
	return ""
}

// column is the head of a column by which a list can be sorted.
type column struct {
	By, Title, Query string
	On               bool
}

func order(by, title, now, query string) column { return column{by, title, query, by == now} }

// nodeMark is the mark of a node's state.
func nodeMark(state string) string {
	switch state {
	case "alive":
		return "ok"
	case "suspect":
		return "warning"
	case "dead":
		return "critical"
	}
	return "waiting"
}

// moveLeft is how long one move takes yet; 0: not known.
func moveLeft(m *millracev1.Move) time.Duration { return timeLeft([]*millracev1.Move{m}) }

// hexDump writes bytes as two digits each, in groups.
func hexDump(b []byte) string {
	var out strings.Builder
	for i, c := range b {
		if i > 0 && i%32 == 0 {
			out.WriteByte('\n')
		} else if i > 0 && i%4 == 0 {
			out.WriteByte(' ')
		}
		fmt.Fprintf(&out, "%02x", c)
	}
	return out.String()
}

// sentence begins a text with a capital letter.
func sentence(text string) string {
	r, n := utf8.DecodeRuneInString(text)
	return string(unicode.ToUpper(r)) + text[n:]
}

// plural writes a count with its noun.
func plural(n int, one, more string) string {
	if n == 1 {
		return "1 " + one
	}
	return number(n) + " " + more
}
