package scenario

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// followed is a view whose changes are reported.
type followed struct {
	name    string
	through uint64 // the last tick that has been read; 0 before the first
	ended   bool
	events  []string // of an alert, not reported yet
}

// read passes the changes of a view up to the last command to fn. A new subscription reports at once that there are none.
func (r *runner) read(ctx context.Context, f *followed, fn func(client.ChangedRow)) error {
	if f.ended || f.through > 0 && f.through >= r.tick {
		return nil
	}
	var after []client.SubscribeOption
	if f.through > 0 {
		after = append(after, client.AfterTick(f.through))
	}
	if err := r.await(ctx, f.name); err != nil {
		return err
	}
	for change, err := range r.client.Subscribe(ctx, f.name, after...) {
		if err != nil {
			return err
		}
		for _, row := range change.Rows {
			fn(row)
		}
		if f.through = change.Tick; f.through >= r.tick {
			break
		}
	}
	return nil
}

// changes returns the net change of a view since the last call.
func (r *runner) changes(ctx context.Context, f *followed) (lines []string) {
	weights := map[string]int64{}
	if err := r.read(ctx, f, func(row client.ChangedRow) { weights[r.rowText(row.Values)] += row.Weight }); err != nil {
		f.ended = true
		return []string{f.name + ": " + failure(err)}
	}
	for row, weight := range weights {
		if weight != 0 {
			lines = append(lines, fmt.Sprintf("%s: %s %+d", f.name, row, weight))
		}
	}
	slices.Sort(lines)
	return lines
}

// findAlerts collects the events of all alerts up to the last command.
func (r *runner) findAlerts(ctx context.Context) error {
	var names []string
	err := r.query(ctx, "SHOW ALERTS", func(row map[string]record.Value) { names = append(names, string(row["name"].Bytes)) })
	for _, name := range names {
		if name == catalogcache.BuiltInAlert {
			continue
		}
		f := cmp.Or(r.alerts[name], &followed{name: name})
		r.alerts[name] = f
		err = cmp.Or(err, r.read(ctx, f, func(row client.ChangedRow) {
			// A row that only changes its values keeps its times, which are then not after the tick before.
			own := len(row.Values) - len(plan.AlertColumns)
			for i, state := range []string{plan.AlertFiring, plan.AlertResolved} {
				if at := row.Values[len(row.Values)-2+i]; row.Weight > 0 && !at.Null && at.Int > int64(f.through) {
					f.events = append(f.events, fmt.Sprintf("%s %s %s: %s", r.rowText([]record.Value{at}), name, state, r.rowText(row.Values[:own])))
				}
			}
		}))
	}
	return err
}

// alertEvents returns the events of some alerts, or of all, that have not been reported yet.
func (r *runner) alertEvents(ctx context.Context, names []string) (lines []string, _ error) {
	if err := r.findAlerts(ctx); err != nil {
		return nil, err
	}
	if len(names) == 0 {
		names = slices.Sorted(maps.Keys(r.alerts))
	}
	for _, name := range names {
		f := r.alerts[name]
		if f == nil {
			return nil, fmt.Errorf("alert %q does not exist", name)
		}
		lines, f.events = append(lines, f.events...), nil
	}
	slices.Sort(lines) // by their text, because the order of timers within a second differs from run to run
	return lines, nil
}
