package postgres

import (
	"context"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/test/kit/sinkcheck"
)

func TestSystemSinkWithKilledWriters(t *testing.T) {
	given, c := server(t)
	schema := newSchema(t, c)
	given["table"], given["create"] = schema+".checked", "true"
	_, reader := server(t)
	var one sync.Mutex
	sinkcheck.Run(t, sinkcheck.Target{Connector: Connector(), Options: given, Rule: sinkcheck.Atomic,
		Rows: func(ctx context.Context) ([]sinkcheck.Row, error) {
			one.Lock()
			defer one.Unlock()
			rows, err := reader.query(ctx, "SELECT id, name, amount, (extract(epoch FROM at) * 1000)::bigint FROM "+schema+".checked")
			if err != nil {
				return nil, err
			}
			out := make([]sinkcheck.Row, len(rows))
			for i, r := range rows {
				id, _ := strconv.ParseInt(string(r[0]), 10, 64)
				amount, _ := strconv.ParseFloat(string(r[2]), 64)
				at, _ := strconv.ParseInt(string(r[3]), 10, 64)
				out[i] = sinkcheck.Row{ID: id, Name: string(r[1]), Amount: amount, At: time.UnixMilli(at).UTC()}
			}
			return out, nil
		},
		Disturb: func() error {
			return c.run(context.Background(), "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = 'millrace checked'")
		}})
}
