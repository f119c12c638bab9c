// Package fanout serves subscriptions to a filter and projection of one materialized view, table or stream.
//
// A node has one reader, a feed, for each view or table, and one for each set of columns of a stream. The feed routes every tick's rows to its
// members by the columns that their queries fix with =. The cost of a change therefore depends on the subscribers that it concerns, and not on the
// number of subscribers.
//
// A feed never waits for a member. It empties the queue of a member that falls behind. That member, like one that resumes at an earlier tick, reads the
// ticks that it lacks with a reader of its own, and then returns to the feed. Either way a subscriber receives each tick whole, once and in order.
//
// Under row-level security policies with subqueries, a subscription also watches the relations that they read; see memberships.
//
// Together merges several subscriptions by tick.
package fanout
