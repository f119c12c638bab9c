package show

import (
	"context"

	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/service/subscribers"
	"github.com/millrace/millrace/session/result"
)

// Subscribers lists the named subscribers.
type Subscribers interface {
	List(context.Context) ([]subscribers.Subscriber, error)
}

var subscribersFields = record.Schema{
	result.Text("name"), result.Text("view"), result.BigInt("tick"), result.BigInt("lag_ms"), {Name: "last_seen", Type: record.TimestampTZ},
}

// showSubscribers lists the named subscribers. The tick and the lag of one that has not committed are NULL.
func (ex *Executor) showSubscribers(ctx context.Context) (*result.Table, error) {
	list, err := ex.lists.Subscribers.List(ctx)
	if err != nil {
		return nil, err
	}
	t := result.NewTable(subscribersFields...)
	for _, s := range list {
		if s.Tick == 0 {
			t.Add(s.Name, s.View, nil, nil, moment(s.Seen))
		} else {
			t.Add(s.Name, s.View, int64(s.Tick), max(0, ex.catalog.TickAge(s.Tick).Milliseconds()), moment(s.Seen))
		}
	}
	return t, nil
}
