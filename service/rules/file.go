// Package rules evaluates Prometheus's recording and alerting rules.
//
// Rule files are in the catalog. Each group runs on the primary of the partition to which its name hashes. The instances of alerting rules are rows of
// internaltable.RuleAlerts, which each evaluation reads and rewrites, so another node continues with the same timers. An alert over that table passes
// them to service/alerts; this package never contacts a receiver.
package rules

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"strconv"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/rulefmt"
	"go.yaml.in/yaml/v3"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/internaltable"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/service/promquery"
	"github.com/millrace/millrace/sql/syntax"
)

const (
	defaultInterval = time.Minute
	minInterval     = 100 * time.Millisecond
	// maxRules bounds the rules of a file, after YAML's aliases have been expanded.
	maxRules = 5000
)

// Group is a group of rules, which are evaluated in order.
type Group struct {
	File, Name, Stream string
	Interval, Offset   time.Duration
	Limit              int // of each rule's series or instances; 0 is none
	Rules              []Rule
}

// Rule is a rule, whose labels include those of its group.
type Rule struct {
	rulefmt.Rule
	// id survives a reload that changes the expression, the annotations or other rules.
	id string
}

// Name returns the name of the alert or of the recorded metric.
func (r *Rule) Name() string { return r.Alert + r.Record }

// key identifies the group in the internal tables.
func (g *Group) key() string { return strconv.Quote(g.File) + " " + strconv.Quote(g.Name) }

// Parse validates a rule file. Errors: Invalid, with the line of each mistake; TooLarge.
func Parse(def *internalv1.RuleFileDef) ([]*Group, error) { return parse(def, defaultInterval) }

func parse(def *internalv1.RuleFileDef, interval time.Duration) ([]*Group, error) {
	parsed, errs := rulefmt.Parse([]byte(def.Content), false, model.UTF8Validation, promquery.Parser(), slog.New(slog.DiscardHandler))
	if len(errs) == 0 && hasSecondDocument(def.Content) { // Prometheus would ignore its rules
		errs = append(errs, errors.New("it has several YAML documents; put each into a file of its own"))
	}
	if len(errs) > 0 {
		return nil, fault.SQL(fault.Invalid, "22023", "rule file %q is invalid: %v", def.Name, errors.Join(errs[:min(len(errs), 10)]...))
	}
	var groups []*Group
	count := 0
	for _, in := range parsed.Groups {
		g := &Group{File: def.Name, Name: in.Name, Stream: def.Stream, Interval: cmp.Or(time.Duration(in.Interval), interval), Limit: in.Limit}
		if in.QueryOffset != nil {
			g.Offset = time.Duration(*in.QueryOffset)
		}
		if g.Interval < minInterval {
			return nil, fault.SQL(fault.Invalid, "22023", "the interval of group %q is %v, but must be at least %v", g.Name, g.Interval, minInterval)
		}
		if count += len(in.Rules); count > maxRules {
			return nil, fault.SQL(fault.TooLarge, "54000", "rule file %q has more than %d rules; split it", def.Name, maxRules)
		}
		g.addRules(in)
		groups = append(groups, g)
	}
	return groups, nil
}

func hasSecondDocument(content string) bool {
	decoder := yaml.NewDecoder(strings.NewReader(content))
	var first, second any
	return decoder.Decode(&first) == nil && decoder.Decode(&second) == nil && second != nil
}

func (g *Group) addRules(in rulefmt.RuleGroup) {
	seen := map[string]int{}
	for _, r := range in.Rules {
		own := r.Labels
		r.Labels = map[string]string{}
		maps.Copy(r.Labels, in.Labels)
		maps.Copy(r.Labels, own)
		id := digest(r.Alert + "/" + r.Record + labels.FromMap(r.Labels).String())
		seen[id]++
		g.Rules = append(g.Rules, Rule{r, id + strconv.Itoa(seen[id])})
	}
}

func digest(text string) string { return fmt.Sprintf("%016x", xxhash.Sum64String(text)) }

// AlertName returns the name of the alert that shows the instances of the rules with a name. Receivers get the rule's own name.
func AlertName(rule string) string {
	plain := strings.Map(func(r rune) rune {
		if r == '.' || r == '"' || r < ' ' {
			return '_'
		}
		return r
	}, rule)
	if len(plain) <= syntax.MaxNameBytes {
		return plain
	}
	return strings.ToValidUTF8(plain[:syntax.MaxNameBytes-9], "") + "_" + digest(rule)[:8]
}

// AlertQuery returns the query of that alert. Of several instances with the same labels, it has the one in the most urgent state.
func AlertQuery(alert string) string {
	return fmt.Sprintf("SELECT DISTINCT ON (labels) labels, annotations, value::float8 AS value, state AS %s, since AS %s, fired_at AS %s, resolved_at AS %s "+
		"FROM public.%s WHERE alert = %s ORDER BY labels, state, since",
		plan.ColState, plan.ColSince, plan.ColFiredAt, plan.ColResolvedAt, internaltable.RuleAlerts, syntax.LiteralText(alert))
}
