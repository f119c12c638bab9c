package txn

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/service/jobs"
	"github.com/millrace/millrace/session/resolve"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/compile"
	"github.com/millrace/millrace/sql/dml"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
)

// Truncate empties tables at one tick, and then streams one at a time, after it has checked all of them.
func (wr *Writer) Truncate(ctx context.Context, st *syntax.Truncate, out result.Output) (tag string, err error) {
	var tables, streams []*sql.Object
	named := map[uint64]*syntax.Truncate{}
	for t := st; t != nil; t = t.Next {
		if stream, err := wr.streamToTruncate(ctx, t); err != nil {
			return "", err
		} else if stream != nil {
			streams = append(streams, stream)
			continue
		}
		ch, err := resolve.Plan(ctx, wr.names, func(c sql.Catalog) (*dml.Change, error) { return dml.PlanChange(t, c) })
		if err != nil {
			return "", err
		}
		if named[ch.Table.ID] == nil {
			tables = append(tables, ch.Table)
		}
		named[ch.Table.ID] = t
	}
	if st.Restart && wr.tc.tx.status != txIdle {
		return "", fault.SQL(fault.Unsupported, "0A000", "TRUNCATE ... RESTART IDENTITY is not supported in a transaction, because ROLLBACK cannot undo it; run it by itself")
	}
	if tables, err = wr.withReferring(tables, st.Cascade); err != nil {
		return "", err
	}
	var parts []*syntax.Truncate
	for _, o := range tables {
		if named[o.ID] == nil {
			all, err := parser.Parse("TRUNCATE " + resolve.Quote(o.Name))
			if err != nil {
				return "", err
			}
			named[o.ID] = all[0].(*syntax.Truncate)
		}
		parts = append(parts, named[o.ID])
	}
	if err := wr.truncateTables(ctx, parts); err != nil {
		return "", err
	}
	var emptied []string
	defer func() {
		if err != nil && len(emptied) > 0 && wr.tc.tx.status == txIdle {
			err = partlyCommitted(err, "TRUNCATE has emptied only "+strings.Join(emptied, ", "))
		}
	}()
	for _, o := range tables {
		emptied = append(emptied, strconv.Quote(o.Name))
	}
	for _, o := range tables {
		if st.Restart {
			err = wr.restartNumbers(ctx, o.Name)
		}
		if err := cmp.Or(err, wr.warnOfWithdrawnJobs(o, out)); err != nil {
			return "", err
		}
	}
	for _, o := range streams {
		if err := wr.truncateStream(ctx, o, out); err != nil {
			return "", err
		}
		emptied = append(emptied, strconv.Quote(o.Name))
	}
	return "TRUNCATE TABLE", nil
}

// truncateTables empties the table of each part, in one transaction.
func (wr *Writer) truncateTables(ctx context.Context, parts []*syntax.Truncate) error {
	each := func() error {
		for _, part := range parts {
			if _, err := wr.Change(ctx, part, nil); err != nil {
				return err
			}
		}
		return nil
	}
	if len(parts) < 2 || wr.tc.InBlock() {
		return each()
	}
	err := wr.tc.runCompound(ctx, func() error {
		wr.tc.tx.compound = nil // a foreign key must see that its other table is empty
		return each()
	})
	if f, ok := errors.AsType[*fault.Error](err); !ok || f.GetSQLState() != "53200" || wr.tc.DefaultIsolation == Serializable {
		return err
	}
	wr.tc.ReleaseRows()
	all := make([]*changeStatement, len(parts))
	for i, part := range parts {
		if all[i], err = wr.planChange(ctx, func(c sql.Catalog) (*dml.Change, error) { return dml.PlanChange(part, c) }); err != nil {
			return err
		}
	}
	if err = wr.changeInBulk(ctx, all...); errors.Is(err, errNotBulk) { // a foreign key from another table has been added
		return errOtherRules
	}
	return err
}

// withReferring orders tables so that each follows those that refer to it. With cascade it adds the other referencing tables.
func (wr *Writer) withReferring(tables []*sql.Object, cascade bool) ([]*sql.Object, error) {
	c := wr.catalog.Snapshot()
	for i := 0; i < len(tables); i++ {
		for _, by := range c.Referrers[ids.StreamID(tables[i].Stream.Id)] {
			if slices.ContainsFunc(tables, func(o *sql.Object) bool { return o.Stream.Id == by.Table }) {
				continue
			}
			other, err := c.CurrentTable(by.Table)
			if err != nil {
				return nil, err
			}
			if !cascade {
				const message = "cannot truncate a table referenced in a foreign key constraint"
				detail := fmt.Sprintf("Table %q references %q.", c.ShortName(other.Name), c.ShortName(tables[i].Name))
				return nil, fault.SQL(fault.Unsupported, "0A000", "%s: table %q references %q; truncate both at the same time, or use TRUNCATE ... CASCADE", message, c.ShortName(other.Name), c.ShortName(tables[i].Name)).
					WithRule(fault.Rule{Table: tables[i].Name, Message: message, Detail: detail})
			}
			tables = append(tables, other)
		}
	}
	var out []*sql.Object
	for len(tables) > 0 {
		at := max(0, slices.IndexFunc(tables, func(o *sql.Object) bool { // in a cycle, take the first
			return !slices.ContainsFunc(c.Referrers[ids.StreamID(o.Stream.Id)], func(by catalogcache.Referrer) bool {
				return by.Table != o.Stream.Id && slices.ContainsFunc(tables, func(t *sql.Object) bool { return t.Stream.Id == by.Table })
			})
		}))
		out, tables = append(out, tables[at]), slices.Delete(tables, at, at+1)
	}
	return out, nil
}

// HasOwnRecords rejects relations other than streams, and streams that only read a topic. instead is the statement to suggest for that topic.
func HasOwnRecords(o *sql.Object, instead string) error {
	switch {
	case o.Kind != syntax.ObjectStream:
		return fault.SQL(fault.Invalid, syntax.StateWrongObject, "%q is %s; only streams have a retention", o.Name, o.Kind.One())
	case o.Topic != "":
		return fault.SQL(fault.Invalid, syntax.StateWrongObject, "stream %q has no records of its own, but reads topic %q; run %s", o.Name, o.Topic, instead)
	}
	return nil
}

// namesStream reports whether a TRUNCATE lists a stream.
func (wr *Writer) namesStream(st *syntax.Truncate) bool {
	for ; st != nil; st = st.Next {
		if o := wr.catalog.Snapshot().ByName[st.Table]; o != nil && o.Kind == syntax.ObjectStream {
			return true
		}
	}
	return false
}

// streamToTruncate checks one name of a TRUNCATE. It returns nil if that is not a stream.
func (wr *Writer) streamToTruncate(ctx context.Context, t *syntax.Truncate) (*sql.Object, error) {
	o, err := resolve.Plan(ctx, wr.names, func(c sql.Catalog) (*sql.Object, error) { return dml.TruncatedStream(t, c) })
	if err != nil || o == nil {
		return nil, err
	}
	if wr.tc.tx.status != txIdle {
		return nil, fault.SQL(fault.Conflict, "25001", "TRUNCATE of stream %q cannot run inside a transaction block, because ROLLBACK cannot restore its records; run it by itself", o.Name)
	}
	err = cmp.Or(wr.tc.Writable("TRUNCATE"), wr.auth.CheckNotInternal(ctx, o.Name), HasOwnRecords(o, "TRUNCATE "+syntax.Quoted(o.Topic)),
		wr.auth.Check(access.Truncate, access.Object{Class: access.Relation, Name: o.Name, Kind: string(o.Kind)}))
	if paused := wr.catalog.Snapshot().PausedReaders(o.ID); err == nil && len(paused) > 0 {
		err = fault.SQL(fault.Conflict, "55006", "cannot truncate stream %q, because view %q is paused and holds its records; resume the view or drop it", o.Name, paused[0].Name)
	}
	return o, err
}

// truncateStream removes a stream's records as retention does: offsets continue, and views keep what they have computed.
func (wr *Writer) truncateStream(ctx context.Context, o *sql.Object, out result.Output) error {
	// The ends are fixed first. A job that is resumed after a failure would otherwise remove records that were appended after the statement.
	ends, last, err := wr.engine.appender.Ends(ctx, o.ID)
	if err != nil {
		return err
	}
	trim := &internalv1.Trim{Ends: ends}
	mark := &internalv1.Command{Op: &internalv1.Command_TruncateStream{TruncateStream: &internalv1.TruncateStream{Name: o.Name, LastTick: uint64(last), Truncated: wr.describeTruncated(ctx, o, ends)}}}
	_, err = wr.tc.RunJob(ctx, jobs.Request{Start: &internalv1.StartJob{
		Job: &internalv1.Job{Kind: internalv1.Job_KIND_TRUNCATE_STREAM, Object: o.ID},
		Plan: &internalv1.JobPlan{Steps: []*internalv1.JobStep{
			{Name: "mark stream", Changes: []*internalv1.Command{mark}, Irreversible: true},
			{Name: "remove records", Trim: trim},
		}},
	}})
	if err != nil {
		return err
	}
	if slices.ContainsFunc(wr.catalog.Snapshot().Graph.Readers(o.ID), depgraph.Node.IsMaterialized) {
		return out.Notice("00000", "materialized views over stream "+strconv.Quote(o.Name)+" keep the results that they have computed")
	}
	return nil
}

// truncatedScanTimeout bounds the time that TRUNCATE spends on finding the highest event time.
const truncatedScanTimeout = 2 * time.Second

// describeTruncated returns the highest event time of all records up to ends, after which views can still be recomputed. It returns nil if no view
// needs it, or if it cannot be found quickly.
func (wr *Writer) describeTruncated(ctx context.Context, o *sql.Object, ends []uint64) *internalv1.TruncatedRecords {
	c := wr.catalog.Snapshot()
	if o.Stream.WatermarkColumn == "" || !slices.ContainsFunc(c.Graph.Readers(o.ID), depgraph.Node.IsMaterialized) {
		return nil
	}
	all := &internalv1.TruncatedRecords{EventTime: math.MinInt64}
	if earlier := c.Streams[ids.StreamID(o.ID)].GetTruncated(); earlier != nil {
		all.Records, all.EventTime = earlier.Records, earlier.EventTime
	}
	ctx, cancel := context.WithTimeout(ctx, truncatedScanTimeout)
	defer cancel()
	query, err := parser.Parse("SELECT count(*), max(" + resolve.Quote(o.Stream.WatermarkColumn) + ") FROM " + resolve.Quote(o.Name))
	if err != nil || wr.reader.CatchUp(ctx) != nil {
		return nil
	}
	err = wr.auth.AsNode(func() error {
		p, snap, err := wr.reader.PlanRead(ctx, func(c sql.Catalog) (*plan.Plan, error) { return compile.PlanSelect(query[0].(*syntax.Select), c) })
		if err != nil {
			return err
		}
		return wr.reader.Run(ctx, p, snap, func(d *record.Delta) error {
			if d.N > 0 && !d.Cols[1].Null(0) {
				all.Records, all.EventTime = all.Records+uint64(d.Cols[0].Value(0).Int), max(all.EventTime, d.Cols[1].Value(0).Int)
			}
			return nil
		})
	})
	total := uint64(0)
	for _, end := range ends {
		total += end
	}
	if err != nil || all.Records != total { // the query has not seen exactly these records
		return nil
	}
	return all
}

// warnOfWithdrawnJobs names the queues on a truncated table and on the views over it. They cannot tell TRUNCATE from DELETE, so they count nothing.
func (wr *Writer) warnOfWithdrawnJobs(table *sql.Object, out result.Output) error {
	c := wr.catalog.Snapshot()
	for _, q := range c.State.Queues {
		s := c.Streams[ids.StreamID(q.Stream)]
		if out == nil || q.Name == "" || !s.ForQueue || !c.LogsOf(plan.ScanView, s.ChangelogOf)[table.Stream.Id] {
			continue
		}
		if err := out.Notice("01000", fmt.Sprintf("queue %q withdraws the unfinished jobs of the rows that TRUNCATE removes from %q", q.Name, c.QueueSource(q))); err != nil {
			return err
		}
	}
	return nil
}
