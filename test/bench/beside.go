package main

import (
	"context"
	"fmt"
	"time"
)

// heavyQuery keeps all processors busy for half a minute.
const heavyQuery = "SELECT auction % 1000 AS a, count(*) AS n, max(lower(url)) AS u FROM many GROUP BY 1"

// heavyWork is what a node may have to do while records come, as statements.
var heavyWork = map[string]string{"query": heavyQuery, "history": "CREATE MATERIALIZED VIEW heavy AS " + heavyQuery}

// beginHeavy starts one kind of heavyWork. end stops it, and says if it has failed.
func (b *bench) beginHeavy(c *nodes, kind string) (end func() error, err error) {
	_, err = c.client.Exec(b.ctx, "CREATE STREAM many WITH (source = 'nexmark', kind = 'bid', events = 400000000, rate = 100000000)")
	if err != nil {
		return nil, err
	}
	time.Sleep(4 * time.Second) // until the log has them all
	ctx, cancel := context.WithCancel(b.ctx)
	ended := make(chan error, 1)
	go func() {
		_, err := c.client.Exec(ctx, heavyWork[kind])
		if ctx.Err() != nil {
			err = nil
		}
		ended <- err
	}()
	return func() error {
		cancel()
		if err := <-ended; err != nil {
			return fmt.Errorf("the %s beside: %w", kind, err)
		}
		_, err := c.client.Exec(b.ctx, "DROP STREAM many CASCADE")
		return err
	}, nil
}
