package lineage

import (
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
)

// The values of the column outcome.
const (
	outcomeIncluded = "included"
	outcomeDropped  = "dropped"
	outcomePending  = "pending"
	outcomeUnknown  = "unknown"
)

// fate is what has become of a record on one of its ways through the views.
type fate struct{ outcome, view, step, detail string }

// fates collects the result of TRACE ... TO.
type fates struct {
	// records has the values of origin.names for each followed record, and then its number.
	records []row
	of      [][]fate // by number
	reached map[*view][]row
}

func (f *fates) add(number int, x fate) {
	if !slices.Contains(f.of[number], x) {
		f.of[number] = append(f.of[number], x)
	}
}

// followRecords runs TRACE ... TO.
func (s *Statement) followRecords(emit func(*record.Delta) error) error {
	const described = 4 // the columns of the result that describe a record
	rows, _, err := s.collect(s.selected, described+len(s.origin.names))
	var undecoded []row
	if err == nil && s.origin.undecoded != nil {
		undecoded, _, err = s.collect(s.origin.undecoded, described)
	}
	if err != nil {
		return err
	}
	if len(rows)+len(undecoded) > int(s.limit) {
		s.warn("the result is incomplete: the condition selects more than %d records", s.limit)
		undecoded = undecoded[:min(len(undecoded), int(s.limit))]
		rows = rows[:min(len(rows), int(s.limit)-len(undecoded))]
	}
	f := &fates{of: make([][]fate, len(rows)), reached: map[*view][]row{}}
	for n, r := range rows {
		f.records = append(f.records, append(slices.Clip(r[described:]), numberValue(n)))
	}
	included, err := f.stored(s.target)
	if err != nil {
		return err
	}
	for _, r := range included {
		f.of[numberOf(r)] = []fate{{outcome: outcomeIncluded, view: s.target.obj.Name}}
	}
	if err := s.warnOfDoubts(f); err != nil {
		return err
	}
	out := record.NewDelta(Columns(s.st), 0)
	for n, r := range rows {
		for _, x := range f.of[n] {
			appendFate(out, r[:described], x)
		}
	}
	name := record.Value{Type: record.Text, Bytes: []byte(s.origin.obj.Name)}
	for _, r := range undecoded {
		appendFate(out, row{name, r[0], r[1], asJSON(r[2].Bytes)}, fate{outcomeDropped, "", stepDecoding, string(r[3].Bytes)})
	}
	if out.N == 0 && s.limit > 0 {
		s.warnOfNoRecords()
	}
	return emit(out)
}

// warnOfDoubts warns of the views whose query may treat the records otherwise than the view has.
func (s *Statement) warnOfDoubts(f *fates) error {
	for _, id := range slices.Sorted(maps.Keys(s.views)) {
		v := s.views[id]
		if len(f.reached[v]) == 0 && !slices.ContainsFunc(slices.Concat(f.of...), func(x fate) bool { return x.view == v.obj.Name }) {
			continue
		}
		// An included record is in doubt too: removed records or an earlier definition may have made the view drop it, and left a row with its key.
		if causes := v.doubts(); len(causes) > 0 {
			s.warn("the steps in %q are those of its query over the present input: %s", v.obj.Name, strings.Join(causes, ", and "))
		}
		tied, err := v.otherChoices(everything)
		if err != nil {
			return err
		}
		if len(tied.rows) > 0 {
			s.warn("the outcome may be wrong for records that tie with others: %q has broken %d ties otherwise than its query does", v.obj.Name, len(tied.rows))
		}
	}
	return nil
}

func (s *Statement) warnOfNoRecords() {
	obj := s.origin.obj
	if obj.Kind != syntax.ObjectStream {
		s.warn("no row of %q satisfies the condition", obj.Name)
		return
	}
	s.warn("no record of %q satisfies the condition: it has not arrived, it has expired, or it is too damaged to be recognized; see dead_letters(%s)", obj.Name, syntax.Literal(obj.Name))
}

// age returns the microseconds since a followed record arrived, or -1 if it is not a stream's.
func (a ascent) age(number int) int64 {
	at := slices.Index(a.s.origin.names, plan.ColTick)
	if at < 0 || !hasPositions(a.s.origin.obj) {
		return -1
	}
	return int64(a.s.cluster.Tick()) - a.fates.records[number][at].Int
}

func appendFate(out *record.Delta, described row, x fate) {
	for i, value := range described {
		out.Cols[i].AppendValue(value)
	}
	for i, text := range []string{x.outcome, x.view, x.step, x.detail} {
		if col := &out.Cols[len(described)+i]; text == "" {
			col.AppendNull()
		} else {
			col.AppendString(text)
		}
	}
	out.N++
}

// asJSON returns the value of a dead letter as it is if it is JSON, and otherwise as a string.
func asJSON(raw []byte) record.Value {
	if v, err := record.ParseText(record.JSONB, string(raw)); err == nil {
		return v
	}
	return record.Value{Type: record.JSONB, Bytes: record.AppendJSONString(nil, raw)}
}
