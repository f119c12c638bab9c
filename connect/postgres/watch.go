package postgres

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/retry"
)

const (
	// pollEvery is the shortest time between two looks at the catalog. With very many tables or partitions, polling takes at most a tenth of the time.
	pollEvery = time.Second
	// duplicatesEvery is the shortest time between two searches for duplicate keys, which take at most a hundredth of the time.
	duplicatesEvery = 5 * time.Second
	// sessionLifetime bounds how long a session delays a smart shutdown, during which the server accepts no new ones.
	sessionLifetime = 10 * time.Second
)

// poll is the catalog's state of all tables, no older than the time given.
type poll struct {
	started time.Time
	found   []*upstream
}

// watchCatalog reads the tables' definitions periodically, because DDL does not appear in the log. It returns only with an error.
func (c *capture) watchCatalog(ctx context.Context, polls chan<- poll) error {
	var session *conn
	defer func() { _ = session.close() }()
	for wait := pollEvery; ; {
		if retry.Pause(ctx, wait) != nil {
			return context.Cause(ctx)
		}
		var err error
		if session == nil || time.Since(session.opened) > sessionLifetime {
			_ = session.close()
			session, err = c.dial(ctx, false)
		}
		if err != nil {
			return err
		}
		p := poll{started: time.Now()}
		if p.found, err = session.inspect(ctx, c.publication, c.names...); err != nil {
			return err
		}
		wait = max(pollEvery, 9*time.Since(p.started))
		if err := c.tolerate(c.unblockWrites(ctx, session, p.found)); err != nil {
			return err
		}
		select {
		case polls <- p:
		case <-time.After(sessionLifetime): // the reader is busy, and a newer poll will follow
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// unblockWrites unpublishes tables that have lost their replica identity, because the server rejects their UPDATEs and DELETEs as long as they are published.
// The tables in Millrace then stop, paused ones when they are resumed.
func (c *capture) unblockWrites(ctx context.Context, session *conn, found []*upstream) error {
	var blocked []uint32
	for _, u := range found {
		if u != nil && len(u.Membership) > 0 && slices.ContainsFunc(u.Leaves, func(l leaf) bool { return u.blocksWrites(l, session.version()) }) {
			blocked = append(blocked, u.OID)
		}
	}
	if len(blocked) == 0 {
		return nil
	}
	return c.unpublish(ctx, session, func(oid uint32) bool { return slices.Contains(blocked, oid) })
}

// duplicateQuery returns a query for a key that two rows have, or "" if an index prevents that.
func duplicateQuery(u *upstream, key []string) string {
	if u.unique(key) {
		return ""
	}
	return fmt.Sprintf("SELECT ROW(%s) FROM %s WHERE ROW(%[1]s) IS NOT NULL GROUP BY %[1]s HAVING count(*) > 1 LIMIT 1", quoteAll(key, ", "), u.from())
}

func (r *reader) duplicateQueries() map[*capturedTable]string {
	queries := map[*capturedTable]string{}
	for _, t := range r.tables {
		if t.active && !t.upstream.unique(t.Key) {
			queries[t] = duplicateQuery(t.upstream, t.Key)
		}
	}
	return queries
}

// watchKeys periodically searches the tables whose key no index enforces, because the log does not show that a new row repeats a key. It returns
// only with an error.
func (c *capture) watchKeys(ctx context.Context, queries map[*capturedTable]string, duplicates chan<- *capturedTable) error {
	for wait := duplicatesEvery; ; {
		if retry.Pause(ctx, wait) != nil {
			return context.Cause(ctx)
		}
		started := time.Now()
		session, err := c.dial(ctx, false)
		if err != nil {
			return err
		}
		var found []*capturedTable
		for t, sql := range queries {
			// A query fails if its table was altered or dropped, which watchCatalog reports.
			if row, err := session.row(ctx, sql); c.tolerate(err) == nil && row != nil {
				found = append(found, t)
			}
		}
		_ = session.close()
		wait = max(duplicatesEvery, 99*time.Since(started))
		for _, t := range found {
			select {
			case duplicates <- t:
			case <-ctx.Done():
				return ctx.Err()
			}
		}
	}
}
