package queuesql

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/queues"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/define"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
)

// Create runs CREATE QUEUE.
func (ex *Executor) Create(ctx context.Context, st *syntax.CreateQueue, out result.Output) (string, error) {
	const tag = "CREATE QUEUE"
	if err := ex.Tx.BeginDDL(tag); err != nil {
		return "", err
	}
	c := ex.Catalog.Snapshot() // the authorization has waited for an unknown relation
	source := c.ByName[st.On]
	switch {
	case source == nil:
		return "", st.Src.Fail(st.OnAt, syntax.StateNoRelation, "", "relation %q does not exist", st.On)
	case source.Kind == syntax.ObjectPlainView, c.Internal(source), source.Stream.GetSource() != nil:
		return "", st.Src.Fail(st.OnAt, "42809", "create a materialized view over it, and the queue on that view",
			"a queue cannot read %q, because it is a plain view, a generated stream or internal", st.On)
	}
	if err := ex.Auth.MayRead(st.On); err != nil { // it may have been created since the authorization
		return "", err
	}
	cmd, err := planQueue(c, st, source)
	var takeover string
	if err == nil && c.Queue(st.Name) == nil {
		takeover, err = ex.Auth.MayTakeOver(c, cmd.Def)
	}
	if err == nil {
		err = ex.Tx.CommitBeforeCreate(ctx, st.Name, false)
	}
	if err != nil {
		return "", err
	}
	res, err := ex.Tx.Propose(ctx, &internalv1.Command{Op: &internalv1.Command_CreateQueue{CreateQueue: cmd}})
	if err != nil {
		return "", err
	}
	if takeover != "" {
		if err := out.Notice("01000", takeover); err != nil {
			return "", err
		}
	}
	return tag, ex.Tx.EndCreate(res, tag, st.Name, out)
}

// planQueue returns the command that creates a queue and its streams.
func planQueue(c *catalogcache.Snapshot, st *syntax.CreateQueue, source *sql.Object) (*internalv1.CreateQueue, error) {
	for _, f := range deliveryColumns {
		if source.Columns.Index(f.Name) >= 0 {
			return nil, st.Src.Fail(st.OnAt, "42701", "rename the column", "%q has a column named %q, which RECEIVE adds to each job", source.Name, f.Name)
		}
	}
	def, letters := &internalv1.QueueDef{Name: st.Name, Stream: source.ID, Options: defaultOptions()}, freeName(c, st.Name, "_dead")
	for _, o := range st.Options {
		if err := cmp.Or(setOption(&st.Base, def, o), checkOption(c, st, source, def, o)); err != nil {
			return nil, err
		}
		if o.Name == syntax.OptionDeadLetters {
			schema, _ := c.Split(st.Name)
			letters = syntax.StoredName(schema, o.Value)
		}
	}
	parsed, err := parser.Parse("CREATE STREAM letters (" + queues.DeadLetterColumns + ") WITH (partitions = 1)")
	if err != nil {
		return nil, err
	}
	dead, err := define.StreamOf(parsed[0].(*syntax.CreateStream))
	if err != nil {
		return nil, err
	}
	dead.Name = letters
	cmd := &internalv1.CreateQueue{Def: def, IfNotExists: st.IfNotExists, DeadLetters: &internalv1.StreamDef{Stream: dead}}
	if source.Kind == syntax.ObjectStream {
		return cmd, nil
	}
	changes, err := define.ChangelogStream(freeName(c, st.Name, "_changes"), c.Objects[ids.StreamID(source.ID)], c.Views[ids.StreamID(source.ID)].Columns)
	if err != nil {
		return nil, err
	}
	changes.Topic = &millracev1.Topic{Partitions: 1} // a deletion must follow its insertion in one log, even if the view has no key
	cmd.Changes = &internalv1.StreamDef{Stream: changes, ChangelogOf: source.ID, ForQueue: true, Connector: &internalv1.Connector{Type: catalog.ChangelogConnector, NativePositions: true}}
	return cmd, nil
}

// freeName returns an unused name that consists of a queue's name, a suffix and, if necessary, a number.
func freeName(c *catalogcache.Snapshot, queue, suffix string) string {
	const digits = 4
	schema, bare := c.Split(queue)
	base := syntax.StoredName(schema, strings.ToValidUTF8(bare[:min(len(bare), catalog.MaxName-len(suffix)-digits)], "")+suffix)
	name := base
	for n := 1; c.Taken(name); n++ {
		name = base + strconv.Itoa(n)
	}
	return name
}

// checkOption rejects an option that does not suit the queue's relation.
func checkOption(c *catalogcache.Snapshot, st *syntax.CreateQueue, source *sql.Object, def *internalv1.QueueDef, o syntax.Option) error {
	isStream := source.Kind == syntax.ObjectStream
	switch o.Name {
	case syntax.OptionDeliverAt, syntax.OptionDelay:
		if !isStream {
			return st.Src.Unsupported(o.At, "use a materialized view whose WHERE clause compares a column with now()", "option %q requires a stream", o.Name)
		}
		if at := source.Columns.Index(o.Value); o.Name == syntax.OptionDeliverAt && (at < 0 || source.Columns[at].Type != record.TimestampTZ && source.Columns[at].Type != record.Timestamp) {
			return st.Src.Fail(o.ValueAt, syntax.StateParameter, "", "stream %q has no column %q of type TIMESTAMPTZ", source.Name, o.Value)
		}
	case syntax.OptionOrdered:
		key, _ := source.PrimaryKey()
		if def.Options.Ordered && len(key)+len(source.Key) == 0 && (!isStream || source.Stream.Key == "" && c.LogOf(source.Stream).Format != formats.Raw) {
			return st.Src.Fail(o.At, syntax.StateParameter, "a stream gets one from WITH (key = 'column')", "an ordered queue requires a key, and %q has none", source.Name)
		}
	case syntax.OptionDeadLetters:
		if o.Value == "" || strings.Contains(o.Value, ".") {
			return st.Src.Fail(o.ValueAt, syntax.StateParameter, "the stream is created in the queue's schema", "%s must be a name without a schema", o.Name)
		}
		return syntax.CheckNameWithin(st.Src, o.ValueAt, o.Value, syntax.MaxNameBytes)
	}
	return nil
}

// Alter runs ALTER QUEUE ... SET, PAUSE, RESUME, and REDRIVE without WHERE.
func (ex *Executor) Alter(ctx context.Context, st *syntax.AlterQueue, out result.Output) (string, error) {
	const tag = "ALTER QUEUE"
	cmd := &internalv1.AlterQueue{Name: st.Name, IfExists: st.IfExists, Options: &internalv1.QueueOptions{}, Paused: st.Paused}
	err := ex.Tx.BeginDDL(tag)
	for _, o := range st.Options {
		err = cmp.Or(err, setOption(&st.Base, &internalv1.QueueDef{Options: cmd.Options}, o))
	}
	if err == nil {
		err = ex.Tx.CommitBeforeDDL(ctx)
	}
	if err == nil && st.Options == nil && st.Paused == nil {
		wait, cancel := retry.WithinDeadline(ctx, ex.Tx.Timeout())
		defer cancel()
		var tick ids.Tick
		tick, err = ex.Reader.ClosedTick(wait)
		cmd.RedriveTick = uint64(tick)
	}
	if err != nil {
		return "", err
	}
	warnings := redriveWarnings(ex.Catalog.Snapshot(), cmd)
	res, err := ex.Tx.Propose(ctx, &internalv1.Command{Op: &internalv1.Command_AlterQueue{AlterQueue: cmd}})
	if err != nil {
		return "", err
	}
	if cmd.GetPaused() && res.ObjectId != 0 {
		ex.Queues.Status(ctx, res.ObjectId) // a node answers when it has this catalog, and then delivers no more jobs
	}
	return tag, cmp.Or(result.SendNotices(res, out), result.Warn(out, warnings), ex.Tx.EndDDL(tag, out))
}

// redriveWarnings reports how the retention of a queue's own streams may affect a REDRIVE.
func redriveWarnings(c *catalogcache.Snapshot, cmd *internalv1.AlterQueue) (warnings []string) {
	q := c.Queue(cmd.Name)
	if q == nil || cmd.RedriveTick == 0 {
		return nil
	}
	if letters := c.Streams[ids.StreamID(q.DeadLetters)].Stream; mayHaveExpired(letters, max(q.RedriveTick, q.CreatedTick), cmd.RedriveTick) {
		warnings = append(warnings, fmt.Sprintf("the retention of %q may have removed dead letters, which are not redriven", letters.Name))
	}
	return append(warnings, expiredChangesWarning(c, q, cmd.RedriveTick)...)
}

func expiredChangesWarning(c *catalogcache.Snapshot, q *internalv1.QueueDef, now uint64) []string {
	if changes := c.Streams[ids.StreamID(q.Stream)]; changes.GetForQueue() && mayHaveExpired(changes.Stream, q.CreatedTick, now) {
		return []string{fmt.Sprintf("the retention of %q may have removed changes, so a redriven job's row may have left or changed", changes.Stream.Name)}
	}
	return nil
}

// mayHaveExpired reports whether retention may have removed a record of a stream between two ticks.
func mayHaveExpired(s *streamv1.Stream, since, now uint64) bool {
	return s.RetentionBytes > 0 || s.RetentionUs > 0 && int64(now)-int64(since) > s.RetentionUs
}
