package syntax

import (
	"strconv"
	"strings"
)

// CreateAlert is CREATE [OR REPLACE] ALERT [IF NOT EXISTS] name [(columns)] [WITH (option = value, ...)] AS SELECT ...: a materialized view of
// which each row, while it is there, is something that someone wants to be told of. PlanAlert plans it.
type CreateAlert struct {
	CreateView
	AlertSettings
	Labels []string // the columns that tell instances apart; none: the query's key
	For    int64    // microseconds that a row must be there before the alert fires
	Keep   int64    // microseconds that it fires on after the row went

	Prometheus bool // the query has the instances of Prometheus rules, with their state

	LabelsAt   int
	Until      *Option // the condition that ends it; nil: the row goes
	Summarized *Option

	StaysByWindow bool // planning has found that the rows of windows that are over would fire for ever
}

// AlertSettings say who hears of an alert, and what. They can be changed without computing it anew.
type AlertSettings struct {
	NotifyAll bool     // every receiver hears of it
	Notify    []string // else these do; none: nobody
	Severity  string   // of Severities
	Summary   string   // a template over the alert's columns (ParseTemplate); empty: the labels and values say enough
	Records   int      // how many traced input records a firing notification has for each instance
}

// Severities of an alert, the worst last.
var Severities = []string{"info", "warning", "critical"}

// DefaultSeverity is the severity of an alert that does not specify one.
const DefaultSeverity = "warning"

// MaxSummaryBytes bounds the summary of an alert, and the comment of a silence.
const MaxSummaryBytes = 2000

// MaxAlertRecords bounds the option records.
const MaxAlertRecords = 10

// AlterAlert is ALTER ALERT [IF EXISTS] name SET (option = value, ...) or RESET (option, ...), of what needs no new view.
type AlterAlert struct {
	Base
	Name     string
	IfExists bool

	Changes []Option // value "" and ValueAt 0: back to the default
}

// Options writes the settings as CREATE ALERT takes them.
func (a *AlertSettings) Options() (out []string) {
	if !a.NotifyAll {
		out = append(out, "notify = "+LiteralText(NameList(a.Notify)))
	}
	if a.Severity != DefaultSeverity {
		out = append(out, "severity = "+LiteralText(a.Severity))
	}
	if a.Summary != "" {
		out = append(out, "summary = "+LiteralText(a.Summary))
	}
	if a.Records > 0 {
		out = append(out, "records = "+strconv.Itoa(a.Records))
	}
	return out
}

// Within returns a source in which the option's value stands as it is meant, without quotes, where it was written: errors then point at it.
func (o *Option) Within(src *Source) (*Source, Span) {
	text := src.Text[:o.ValueAt] + " " + o.Value
	text += strings.Repeat(" ", max(0, o.ValueEnd-len(text))) + src.Text[o.ValueEnd:]
	return &Source{Text: text}, Span{o.ValueAt, o.ValueAt + 1 + len(o.Value)}
}

// Silence is SILENCE alert [WHERE condition] FOR [INTERVAL] '2 hours' [COMMENT '...']: nobody is told of the alert's instances for which the
// condition is true, until the time is over or DROP SILENCE ends it.
type Silence struct {
	Base
	Alert     string
	Condition string // over the alert's columns, as it was written; empty: every instance. Check says whether it is one
	For       int64  // microseconds
	Comment   string

	Where Span
}
