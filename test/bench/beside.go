package main

import (
	"context"
	"fmt"
	"strings"
)

// heavyQuery keeps all processors busy for half a minute.
const heavyQuery = "SELECT auction % 1000 AS a, count(*) AS n, max(lower(url)) AS u FROM many GROUP BY 1"

// heavyWork is what a node may have to do while records come, as statements.
var heavyWork = map[string]string{"query": heavyQuery, "history": "CREATE MATERIALIZED VIEW heavy AS " + heavyQuery}

// beginBeside starts one kind of heavyWork, or makes the objects at "rest". end stops that, and says if it has failed.
func (b *bench) beginBeside(c *nodes, kind string) (end func() error, err error) {
	if kind == "rest" {
		return b.makeResting(c)
	}
	const events = 400_000_000
	_, err = c.client.Exec(b.ctx, fmt.Sprintf("CREATE STREAM many WITH (source = 'nexmark', kind = 'bid', events = %d, rate = 100000000)", events))
	if err == nil {
		err = c.poll(b.ctx, "SHOW STREAMS", "many", "records", records("bid", events))
	}
	if err != nil {
		return nil, err
	}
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

// resting are objects that get no records, of all kinds that might have something to do with each tick; # is a number.
var resting = []string{
	"CREATE TABLE pages# (id BIGINT PRIMARY KEY, section BIGINT)",
	"INSERT INTO pages# SELECT x, x % 7 FROM generate_series(1, 100) x",
	"CREATE MATERIALIZED VIEW sections# AS SELECT section, count(*) AS n FROM pages# GROUP BY section",
	"CREATE ALERT large# WITH (for = '1 hour') AS SELECT section FROM sections# WHERE n > 3",
	"CREATE MATERIALIZED VIEW joined# AS SELECT section, count(*) AS n FROM clicks JOIN pages# p ON p.id = page GROUP BY section",
	"CREATE MATERIALIZED VIEW recent# AS SELECT page, count(*) AS n FROM clicks WHERE at > now() - INTERVAL '1 hour' GROUP BY page",
	"CREATE MATERIALIZED VIEW minutes# WITH (emit = 'final') AS SELECT page, window_start, count(*) AS n " +
		"FROM TUMBLE(clicks, at, INTERVAL '1 minute') GROUP BY page, window_start, window_end",
}

// makeResting makes about a hundred of them.
func (b *bench) makeResting(c *nodes) (drop func() error, err error) {
	create := []string{"CREATE STREAM clicks (at TIMESTAMPTZ, page BIGINT, WATERMARK FOR at AS at - INTERVAL '5 seconds')"}
	drops := []string{"DROP STREAM clicks CASCADE"}
	for i := range 16 {
		for _, s := range resting {
			create = append(create, strings.ReplaceAll(s, "#", fmt.Sprint(i)))
		}
		drops = append(drops, fmt.Sprintf("DROP TABLE pages%d CASCADE", i))
	}
	create = append(create, "INSERT INTO clicks SELECT now(), x FROM generate_series(1, 100) x")
	return func() error { return b.execAll(c, drops) }, b.execAll(c, create)
}

func (b *bench) execAll(c *nodes, statements []string) error {
	for _, s := range statements {
		if _, err := c.client.Exec(b.ctx, s); err != nil {
			return fmt.Errorf("%s: %w", s, err)
		}
	}
	return nil
}
