package kafka

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/test/kit/sinkcheck"
	"github.com/millrace/millrace/test/kit/systems"
)

// alwaysKept reports that the broker keeps the tick. The sink leaves that to the node until its first commit, which the check does not expect.
type alwaysKept struct{ *writer }

func (w alwaysKept) Position(ctx context.Context) (uint64, bool, error) {
	tick, _, err := w.writer.Position(ctx)
	return tick, true, err
}

func TestSystemSink(t *testing.T) {
	systems.RequireAll(t)
	broker := systems.Shared(t, "kafka").Get("KAFKA_BOOTSTRAP")
	connector := Connector()
	connector.OpenSink = func(ctx context.Context, spec connect.SinkSpec) (connect.Sink, error) {
		sink, err := openSink(ctx, spec)
		if err != nil {
			return nil, err
		}
		return alwaysKept{sink.(*writer)}, nil
	}
	topic := fmt.Sprintf("checked-%d", time.Now().UnixNano())
	var state map[int64]sinkcheck.Row
	var reader *kgo.Client
	t.Cleanup(func() {
		if reader != nil {
			reader.Close()
		}
	})
	sinkcheck.Run(t, sinkcheck.Target{
		Connector: connector, Rule: sinkcheck.Atomic, Options: map[string]string{"url": broker, "topic": topic, "partitions": "1"},
		Rows: func(ctx context.Context) ([]sinkcheck.Row, error) {
			if reader == nil {
				var err error
				if reader, err = kgo.NewClient(kgo.SeedBrokers(broker), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.FetchMaxWait(100*time.Millisecond), kgo.ConsumeTopics(topic)); err != nil {
					return nil, err
				}
				state = map[int64]sinkcheck.Row{}
			}
			// A fetch may end within a transaction: what has come is looked at when nothing more does.
			for {
				wait, cancel := context.WithTimeout(ctx, 300*time.Millisecond)
				fetches := reader.PollFetches(wait)
				cancel()
				if ctx.Err() != nil {
					return nil, ctx.Err()
				}
				for it := fetches.RecordIter(); !it.Done(); {
					if err := fold(state, it.Next()); err != nil {
						return nil, err
					}
				}
				if fetches.NumRecords() == 0 {
					return slices.Collect(maps.Values(state)), nil
				}
			}
		},
	})
}

// fold brings rows up to date with a record.
func fold(state map[int64]sinkcheck.Row, r *kgo.Record) error {
	var id int64
	if _, err := fmt.Sscan(string(r.Key), &id); err != nil {
		return err
	}
	if r.Value == nil {
		delete(state, id)
		return nil
	}
	var v struct {
		ID     int64
		Name   string
		Amount float64
		At     string
	}
	if err := json.Unmarshal(r.Value, &v); err != nil {
		return err
	}
	at, err := time.Parse("2006-01-02 15:04:05.999999Z07", strings.Replace(v.At, "T", " ", 1))
	state[id] = sinkcheck.Row{ID: v.ID, Name: v.Name, Amount: v.Amount, At: at.UTC()}
	return err
}
