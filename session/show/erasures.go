package show

import (
	"cmp"
	"context"
	"slices"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/session/result"
)

var erasuresFields = record.Schema{
	result.BigInt("job"), result.Text("relation"), result.BigInt("erased"), timeField("started"), result.Text("state"),
	result.Text("place"), result.Text("name"), {Name: "may_remain", Type: record.Boolean}, result.Text("detail"),
}

// showErasures lists the reports of the erasures, with the newest first. They name the objects of other roles, so they are only for the
// relation's owner and for monitors.
func (ex *Executor) showErasures(ctx context.Context) (*result.Table, error) {
	if err := ex.catalog.Sync(ctx); err != nil {
		return nil, err
	}
	c, t := ex.catalog.Snapshot(), result.NewTable(erasuresFields...)
	monitors := c.Policy.Monitor(ex.auth.Current(), "") == nil
	for _, e := range slices.Backward(c.State.Erasures) {
		name := c.Streams[ids.StreamID(e.Log)].GetStream().GetName()
		if !monitors && (name == "" || ex.auth.Owns(name) != nil) {
			continue
		}
		state, places := "succeeded", e.Places
		if catalog.IsErasing(c.State, e) {
			state, places = "running", append(slices.Clip(places), &internalv1.ErasurePlace{Kind: "views and files", Remains: true, Detail: "the job has not finished; see SHOW JOBS"})
		}
		for _, p := range places {
			t.Add(int64(e.Job), cmp.Or(name, e.Name), int64(e.Count), timeOrNull(e.TimeUs), state, p.Kind, result.OrNull(p.Name), p.Remains, p.Detail)
		}
	}
	return t, nil
}
