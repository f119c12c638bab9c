package expr

import (
	"maps"
	"slices"
	"testing"

	"github.com/millrace/millrace/dataflow/expr/timefn"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// A function that goes by the session's time zone must be one whose calls get it: see plan.Localize.
func TestLocalFunctionsGetTheirLocale(t *testing.T) {
	known := map[string]plan.Function{}
	for _, f := range plan.Functions() {
		known[f.Signature()] = f
	}
	l := &record.Locale{Zone: "Europe/Berlin"}
	var localized []string
	for _, family := range families {
		localized = slices.AppendSeq(localized, maps.Keys(family.Localized))
	}
	for _, signature := range localized {
		f, ok := known[signature]
		if !ok {
			t.Errorf("no function %s", signature)
			continue
		}
		e := plan.Expr{Kind: plan.ExprCall, Func: f.Name, Type: f.Result}
		for _, a := range f.Args {
			e.Args = append(e.Args, plan.Expr{Kind: plan.ExprConst, Type: a})
		}
		if e.Localize(l); e.Locale != l {
			t.Errorf("%s doesn't get a locale", signature)
		}
	}
}

func TestSessionZone(t *testing.T) {
	for _, c := range []struct {
		setting, name string
		offset        int64 // hours in January
	}{
		{"europe/berlin", "Europe/Berlin", 1},
		{"+02", "<+02>-02", 2},
		{"-3.0", "<-03>+03", -3},
		{"+02:00", "+02:00", -2}, // as POSIX has it
		{"UTC+3", "UTC+3", -3},
		{"interval '05:00'", "<+05>-05", 5},
		{"<+02>-02", "<+02>-02", 2},
		{"utc", "UTC", 0},
		{"CET", "CET", 1},
		{"GMT", "GMT", 0},
		{"", "", 0}, {"CEST", "", 0}, {"Mars", "", 0}, {"200", "", 0}, {"interval '1 day'", "", 0},
	} {
		name, clocks, err := timefn.SessionZone(c.setting)
		if (err != nil) != (c.name == "") || name != c.name {
			t.Errorf("%q is %q, not %q: %v", c.setting, name, c.name, err)
			continue
		}
		l := &record.Locale{Clocks: clocks}
		if got := l.Offset(1767225600_000000) / 3600_000000; got != c.offset {
			t.Errorf("%q is %d hours ahead, not %d", c.setting, got, c.offset)
		}
		if err == nil {
			if of, err := timefn.ResolveLocale(&record.Locale{Zone: name}); err != nil || of.Offset(1767225600_000000) != l.Offset(1767225600_000000) {
				t.Errorf("%q can't be found again: %v", name, err)
			}
		}
	}
}

// An array's elements are cast as they would be by themselves, also where the session's zone decides.
func TestLocalCastsOfArrays(t *testing.T) {
	l := &record.Locale{Zone: "Europe/Berlin"}
	cast := func(from, to record.Type, text string) string {
		t.Helper()
		v, err := record.ParseText(from, text)
		if err != nil {
			t.Fatal(err)
		}
		e := plan.Expr{Kind: plan.ExprCast, Type: to, Args: []plan.Expr{{Kind: plan.ExprConst, Type: from, Const: &v}}}
		e.Localize(l)
		if v, err = Evaluate(&e); err != nil {
			t.Fatalf("%s of %s to %s: %v", text, from, to, err)
		}
		out := record.NewColumn(to, 1)
		out.AppendValue(v)
		return string(record.AppendText(nil, &out, 0))
	}
	texts := map[record.Type]string{
		record.Text: "2026-07-01 23:30:00", record.Date: "2026-07-01", record.Timestamp: "2026-07-01 23:30:00", record.TimestampTZ: "2026-07-01 23:30:00+00",
	}
	for from, text := range texts {
		for to := range texts {
			if from == to {
				continue
			}
			one := cast(from, to, text)
			many := cast(record.ArrayOf(from), record.ArrayOf(to), `{"`+text+`",NULL}`)
			if many != `{"`+one+`",NULL}` && many != `{`+one+`,NULL}` {
				t.Errorf("%s to %s is %s, of an array %s", from, to, one, many)
			}
		}
	}
}
