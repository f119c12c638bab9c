package explain

import (
	"fmt"
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
)

// remedies says how to apply each plan.Remedy.
var remedies = map[plan.Remedy]string{
	plan.RemedyTTL:          "the view option state_ttl would bound it",
	plan.RemedyFinal:        "the view option emit = 'final' would bound it, with an order by event time or _time",
	plan.RemedyRetention:    "the view option retention would bound it, with sessions over event time or _time",
	plan.RemedyTemporalJoin: "a join with FOR SYSTEM_TIME AS OF _time would not keep the stream's records",
}

// subjects names stateful operators as a statement spells them.
var subjects = map[plan.OpKind]string{
	plan.OpAggregate: "GROUP BY", plan.OpDistinct: "DISTINCT", plan.OpTopN: "top-N or deduplication", plan.OpDeduplicate: "deduplication",
	plan.OpJoin: "JOIN", plan.OpTemporalJoin: "JOIN", plan.OpWindow: "window functions", plan.OpSession: "SESSION", plan.OpSetOp: "INTERSECT or EXCEPT",
	plan.OpMultiJoin: "JOIN", plan.OpAsOfJoin: "ASOF JOIN", plan.OpMatch: "MATCH_RECOGNIZE", plan.OpRecursive: "WITH RECURSIVE",
}

// Unbounded returns a notice for each kind of state that nothing bounds in a view with this plan.
func Unbounded(view string, p *plan.Plan) (notices []string) {
	for i, stage := range p.StateBounds() {
		for j, b := range stage {
			if b == nil || b.By != "" {
				continue
			}
			kind := p.Stages[i].Ops[j].Kind
			subject, named := subjects[kind]
			if !named {
				subject = string(kind)
			}
			remedy, known := remedies[b.Remedy]
			if kind == plan.OpMatch {
				remedy = "PATTERN (...) WITHIN INTERVAL '...' would bound it"
			} else if !known {
				remedy = "no option applies to it, but a window or a condition on now() can limit its input"
			}
			if text := fmt.Sprintf("materialized view %q keeps unbounded state for %s; %s", view, subject, remedy); !slices.Contains(notices, text) {
				notices = append(notices, text)
			}
		}
	}
	return notices
}

// bound describes what bounds the state of a view's operator.
func (x *explainer) bound(op *plan.Op, b *plan.Bound) {
	switch {
	case b == nil:
	case op.TTL.Duration > 0:
		x.line(2, "state: bounded by %s of %s", b.By, syntax.DurationText(op.TTL.Duration))
	case b.By != "":
		x.line(2, "state: bounded by %s", b.By)
	case b.Remedy != "":
		x.line(2, "state: unbounded; %s", remedies[b.Remedy])
	default:
		x.line(2, "state: unbounded")
	}
}

// retention describes how long a view keeps its rows.
func (x *explainer) retention(p *plan.Plan) {
	if p.Retention > 0 {
		x.line(0, "retention: a row is removed %s after it became final", syntax.DurationText(p.Retention))
	}
}

func (x *explainer) deduplicate(d *plan.Deduplicate, in record.Schema) {
	which := "first row to arrive"
	if d.Replaces {
		which = "earliest row"
	}
	x.line(1, "deduplicate: the %s for each %s, by %s", which, names(in, d.Keys), sortText(d.Order, in))
}

func (x *explainer) retain(op *plan.Op, in record.Schema) {
	clock, plus := "the watermark", ""
	if op.ByTick {
		clock = "now()"
	}
	if op.Retain.Delay > 0 {
		plus = " + " + syntax.DurationText(op.Retain.Delay)
	}
	x.line(1, "retain: a row is final when %s reaches %s%s", clock, syntax.QuoteName(in[len(in)-1].Name), plus)
}
