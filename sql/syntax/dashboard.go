package syntax

import (
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/millrace/millrace/sql/token"
)

// CreateDashboard is CREATE [OR REPLACE] DASHBOARD [IF NOT EXISTS] name [WITH (option = value, ...)] [(panel, ...)].
type CreateDashboard struct {
	Base
	Name        string
	IfNotExists bool
	Replace     bool
	Options     map[string]string
	Panels      []*Panel
}

// Panel is PANEL name [WITH (option = value, ...)] AS (query).
type Panel struct {
	Name    string
	Options map[string]string
	Query   *Select
}

// DashboardAction is the change that ALTER DASHBOARD makes.
type DashboardAction uint8

// The actions of ALTER DASHBOARD. OWNER TO is a ChangeOwner.
const (
	AddPanel DashboardAction = iota
	ReplacePanel
	DropPanel
	MovePanel
	SetDashboardOptions
	RenameDashboard
)

// AlterDashboard is ALTER DASHBOARD [IF EXISTS] name action.
type AlterDashboard struct {
	Base
	Name     string
	IfExists bool
	Action   DashboardAction

	Panel         *Panel            // DropPanel and MovePanel set only its name
	IfPanelExists bool              // of DropPanel
	Anchor        string            // the panel beside which MovePanel puts the panel
	After         bool              // of MovePanel
	Options       map[string]string // of SetDashboardOptions; RESET gives empty values
	To            string            // of RenameDashboard
}

// HasParameters reports whether the text of a query contains a parameter such as $1.
func (s *Select) HasParameters() bool {
	return slices.ContainsFunc(s.Src.tokens, func(t token.Token) bool { return t.Kind == token.Param && s.Base.From <= t.From && t.To <= s.To })
}

// The options of dashboards and panels, in the order in which SHOW CREATE DASHBOARD writes them.
var (
	DashboardOptions = []string{"title", "time_range", "refresh"}
	PanelOptions     = []string{"type", "title", "width", "height", "format", "decimals", "prefix", "unit", "time_column"}
)

// The values of the panel options type and format.
var (
	PanelTypes   = []string{"line", "bar", "number", "table", "map"}
	PanelFormats = []string{"number", "compact", "percent", "bytes", "seconds", "milliseconds", "plain"}
)

// MaxTimeRange bounds the time range of a dashboard.
const MaxTimeRange = 100 * 365 * 24 * time.Hour

// The bounds of options: the values of integers, the lengths of texts in characters, and durations.
var (
	integerOptions  = map[string][2]int{"width": {1, 12}, "height": {1, 6}, "decimals": {0, 10}}
	textOptions     = map[string]int{"title": 200, "prefix": 20, "unit": 20, "time_column": MaxNameBytes}
	durationOptions = map[string]struct {
		least, most time.Duration
		hint        string
	}{
		"time_range": {time.Second, MaxTimeRange, "use 1 second to 36500 days, or omit the option to show all time"},
		"refresh":    {250 * time.Millisecond, time.Hour, "use 250 milliseconds to 1 hour"},
	}
)

// DisplayOption validates an option of a dashboard or panel, and returns the value to store.
func (s *Source) DisplayOption(o Option) (string, error) {
	invalid := func(hint string) error {
		return s.Fail(o.ValueAt, StateParameter, hint, "invalid value %q for option %s", Shorten(o.Value), o.Name)
	}
	if o.Value == "" {
		return "", nil
	}
	if bounds, ok := integerOptions[o.Name]; ok {
		n, err := strconv.Atoi(o.Value)
		if err != nil || n < bounds[0] || n > bounds[1] {
			return "", invalid("use an integer from " + strconv.Itoa(bounds[0]) + " to " + strconv.Itoa(bounds[1]))
		}
		return strconv.Itoa(n), nil
	}
	if most, ok := textOptions[o.Name]; ok {
		if utf8.RuneCountInString(o.Value) > most || strings.ContainsFunc(o.Value, unicode.IsControl) {
			return "", invalid("use one line of at most " + strconv.Itoa(most) + " characters")
		}
		return o.Value, nil
	}
	if bounds, ok := durationOptions[o.Name]; ok {
		us, err := s.Duration(o.ValueAt, o.Value)
		if err == nil && (us < bounds.least.Microseconds() || us > bounds.most.Microseconds() || len(o.Value) > MaxNameBytes) {
			err = invalid(bounds.hint)
		}
		return o.Value, err
	}
	values := PanelTypes
	if o.Name == "format" {
		values = PanelFormats
	}
	if !slices.Contains(values, LowerASCII(o.Value)) {
		return "", invalid("use one of " + strings.Join(values, ", "))
	}
	return LowerASCII(o.Value), nil
}

// ParseDuration returns the length of an interval such as '15 minutes'. It returns 0 for a text that is not one, or is longer than MaxTimeRange.
func ParseDuration(text string) time.Duration {
	us, err := (&Source{Text: text}).Duration(0, text)
	if err != nil || us > MaxTimeRange.Microseconds() {
		return 0
	}
	return time.Duration(us) * time.Microsecond
}

// withText returns a WITH clause with a leading space, or "" if no option has a value.
func withText(known []string, options map[string]string) string {
	var items []string
	for _, name := range known {
		value := options[name]
		if value == "" {
			continue
		}
		_, integer := integerOptions[name]
		if _, err := strconv.ParseUint(value, 10, 16); !integer || err != nil {
			value = LiteralText(value)
		}
		items = append(items, name+" = "+value)
	}
	if len(items) == 0 {
		return ""
	}
	return " WITH (" + strings.Join(items, ", ") + ")"
}

// PanelDefinition returns the PANEL clause of a statement. The query is not reformatted, because its string literals may contain line breaks.
func PanelDefinition(name string, options map[string]string, query string) string {
	return "PANEL " + NameText(name) + withText(PanelOptions, options) + " AS (\n    " + query + "\n  )"
}

// DashboardDefinition returns the statement that creates a dashboard, with panels from PanelDefinition.
func DashboardDefinition(name string, options map[string]string, panels []string) string {
	text := "CREATE DASHBOARD " + NameText(name) + withText(DashboardOptions, options)
	if len(panels) == 0 {
		return text
	}
	return text + " (\n  " + strings.Join(panels, ",\n  ") + "\n)"
}
