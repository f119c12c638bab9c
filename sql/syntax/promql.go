package syntax

import (
	"strings"
)

// CreateRules is CREATE [OR REPLACE] RULES name [WITH (stream = ..., notify = ...)] AS 'a rule file of Prometheus'.
type CreateRules struct {
	Base
	Name    string
	Replace bool
	Stream  string   // empty: the default
	Notify  []string // nil: new alerts notify all receivers, and existing ones keep theirs
	Content string
}

// DropRules is DROP RULES [IF EXISTS] name.
type DropRules struct {
	Base
	Name     string
	IfExists bool
}

// PromQLFunction is the system function behind the table function promql. It returns the rows as a JSON array.
const PromQLFunction = "_promql"

// PromQLPanel returns the query of a panel that shows a PromQL expression: over the dashboard's time range as a line chart, and otherwise at its end.
func PromQLPanel(expression, panelType string) string {
	call := "pg_catalog.promql(" + LiteralText(strings.TrimSpace(expression))
	switch LowerASCII(panelType) {
	case "", "line":
		return "SELECT time, series, value FROM " + call + ", $1, $2)"
	case "number":
		return "SELECT value FROM " + call + ", $2)"
	}
	return "SELECT series, value FROM " + call + ", $2)"
}
