package ddl

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/parser/clause"
	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/token"
)

var (
	alertSettings = []string{"notify", "severity", "summary", "records"}
	alertOptions  = append([]string{"for", "keep", "until", "labels", "prometheus"}, alertSettings...)
)

// maxAlertWait bounds for and keep, in microseconds: 30 days.
const maxAlertWait = 30 * 24 * 3600 * 1_000_000

// createAlert parses what follows CREATE [OR REPLACE] ALERT.
func createAlert(c *cursor.Cursor, replace bool) (*syntax.CreateAlert, error) {
	s := &syntax.CreateAlert{CreateView: syntax.CreateView{Base: c.Base(), Replace: replace}, AlertSettings: syntax.AlertSettings{NotifyAll: true, Severity: syntax.DefaultSeverity}}
	at := c.Pos()
	if s.IfNotExists = acceptIfNotExists(c); s.IfNotExists && replace {
		return nil, c.Src.Fail(at, syntax.StateSyntax, "use only one of them", "syntax error: OR REPLACE cannot be combined with IF NOT EXISTS")
	}
	p := viewParser{c, &s.CreateView}
	if err := p.viewName(syntax.ObjectAlert); err != nil {
		return nil, err
	}
	options, err := p.options(alertOptions)
	if err != nil {
		return nil, err
	}
	for i := range options {
		if err := setAlertOption(s, &options[i]); err != nil {
			return nil, err
		}
	}
	if err := p.viewQuery(); err != nil {
		return nil, err
	}
	if s.EmitFinal {
		return nil, c.Src.Unsupported(s.EmitAt, "create a view WITH (emit = 'final'), and define the alert on that view", "EMIT ON WINDOW CLOSE of an alert is not supported")
	}
	return s, nil
}

func setAlertOption(s *syntax.CreateAlert, o *syntax.Option) (err error) {
	switch o.Name {
	case "for":
		s.For, err = alertWait(s.Src, *o)
	case "keep":
		s.Keep, err = alertWait(s.Src, *o)
	case "prometheus":
		s.Prometheus = syntax.LowerASCII(o.Value) == "true"
	case "until":
		s.Until = o
	case "labels":
		s.LabelsAt = o.ValueAt
		if s.Labels, err = nameListOption(s.Src, *o); err == nil && len(s.Labels) == 0 {
			err = s.Src.Fail(o.ValueAt, syntax.StateParameter, "omit the option to use the query's key", "option labels must list at least one column")
		}
	default:
		if o.Name == "summary" {
			s.Summarized = o
		}
		err = setAlertSetting(&s.AlertSettings, s.Src, *o)
	}
	return err
}

func setAlertSetting(a *syntax.AlertSettings, src *syntax.Source, o syntax.Option) (err error) {
	switch o.Name {
	case "notify":
		a.Notify, err = nameListOption(src, o)
		a.NotifyAll = false
	case "severity":
		if a.Severity = syntax.LowerASCII(o.Value); !slices.Contains(syntax.Severities, a.Severity) {
			return src.Fail(o.ValueAt, syntax.StateParameter, "use info, warning or critical", "unknown severity %q", o.Value)
		}
	case "summary":
		if a.Summary = o.Value; len(o.Value) > syntax.MaxSummaryBytes {
			return src.Fail(o.ValueAt, syntax.StateTooLong, "", "summary of %d bytes is over the limit of %d bytes", len(o.Value), syntax.MaxSummaryBytes)
		}
		_, err = src.Template(o)
	case "records":
		if a.Records, err = strconv.Atoi(o.Value); err != nil || a.Records < 0 || a.Records > syntax.MaxAlertRecords {
			return src.Fail(o.ValueAt, syntax.StateParameter, fmt.Sprintf("use an integer from 0 to %d", syntax.MaxAlertRecords), "invalid value %q for records", o.Value)
		}
	}
	return err
}

func alertWait(s *syntax.Source, o syntax.Option) (int64, error) {
	us, err := s.Duration(o.ValueAt, o.Value)
	if err == nil && us > maxAlertWait {
		err = s.Fail(o.ValueAt, syntax.StateParameter, "the maximum is 30 days", "%s of %q is out of range", o.Name, o.Value)
	}
	return us, err
}

// nameListOption reads names that are separated by commas, each once.
func nameListOption(s *syntax.Source, o syntax.Option) ([]string, error) {
	out := []string{}
	inner := &syntax.Source{Text: o.Value}
	tokens, err := inner.Scan()
	if err != nil || len(tokens) == 0 {
		return out, err
	}
	for c := cursor.New(inner, tokens); ; {
		name, _, err := c.Name("a name")
		if err != nil || !c.Done() && c.Tokens[c.Index].Kind != token.Comma {
			return nil, s.Fail(o.ValueAt, syntax.StateParameter, "write a comma-separated list of names: "+o.Name+" = 'a, b'", "malformed %s %q", o.Name, o.Value)
		}
		if !slices.Contains(out, name) {
			out = append(out, name)
		}
		if !c.AcceptToken(token.Comma) {
			return out, nil
		}
	}
}

// alterAlert parses what follows ALTER ALERT [IF EXISTS] name, but for RENAME.
func (p alterParser) alterAlert() (*syntax.AlterAlert, error) {
	s := &syntax.AlterAlert{Base: p.target.Base, Name: p.target.Name, IfExists: p.target.IfExists}
	switch {
	case p.Accept("set"):
		options, err := clause.OptionList(p.Cursor, alertOptions)
		if err != nil {
			return nil, err
		}
		s.Changes = options
	case p.Accept("reset"):
		if err := p.Require(token.Open, `"(" and the options`); err != nil {
			return nil, err
		}
		for more := true; more; more = p.AcceptToken(token.Comma) {
			o, err := clause.OptionName(p.Cursor, alertOptions)
			if err != nil {
				return nil, err
			}
			s.Changes = append(s.Changes, o)
		}
		if err := p.Require(token.Close, `"," or ")"`); err != nil {
			return nil, err
		}
	default:
		return nil, p.Expected("SET (option = value), RESET (option) or RENAME TO")
	}
	for _, o := range s.Changes {
		if !slices.Contains(alertSettings, o.Name) {
			return nil, p.Src.Unsupported(o.At, "use CREATE OR REPLACE ALERT", "option %s cannot be changed, because it determines how the alert is computed", o.Name)
		}
	}
	return s, p.Finish()
}

// AlterAlertSettings parses the values of the options of ALTER ALERT, and returns old with these changes. columns are the alert's.
func AlterAlertSettings(s *syntax.AlterAlert, old syntax.AlertSettings, columns record.Schema) (syntax.AlertSettings, error) {
	for _, o := range s.Changes {
		if o.ValueAt == 0 {
			switch o.Name {
			case "notify":
				old.NotifyAll, old.Notify = true, nil
			case "severity":
				old.Severity = syntax.DefaultSeverity
			case "summary":
				old.Summary = ""
			case "records":
				old.Records = 0
			}
			continue
		}
		if err := setAlertSetting(&old, s.Src, o); err != nil {
			return old, err
		}
		if o.Name == "summary" {
			if err := s.Src.CheckTemplate(o, columns); err != nil {
				return old, err
			}
		}
	}
	return old, nil
}
