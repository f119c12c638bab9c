package txn

import (
	"context"
	"slices"
	"time"

	"github.com/millrace/millrace/cluster/horizon"
	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/views"
)

// With consistency = 'strict', a statement gets a horizon before it resolves any name. The horizon is a further lower bound wherever the statement
// chooses a tick: in awaitSnapshot, and in newestSeen for a confirmed snapshot.

// strictState is what a Reader keeps for strict reads.
type strictState struct {
	horizon  *horizon.Horizon // of the current statement; nil if it is not strict
	query    bool             // that statement reads nothing but the inputs of its plan
	snapshot bool             // the open transaction's tick was chosen by a strict statement
}

var errEarlierSnapshot = fault.SQL(fault.Conflict, "25001", "the transaction took its snapshot before consistency was set to 'strict'; "+
	"set it before the transaction's first query")

// BeginStatement discards the horizon of the previous statement. query says that the next one is a SELECT that locks no rows.
func (rd *Reader) BeginStatement(query bool) { rd.strict.horizon, rd.strict.query = nil, query }

// Confirm gets the horizon of the current statement, if that is strict and has none yet. It must precede the use of the catalog.
func (rd *Reader) Confirm(ctx context.Context) (err error) {
	if rd.tc.tx.tick == 0 {
		rd.strict.snapshot = rd.Strict
	}
	switch {
	case !rd.Strict || rd.strict.horizon != nil:
		return nil
	case !rd.strict.snapshot:
		return errEarlierSnapshot
	}
	wait, cancel := retry.WithinDeadline(ctx, rd.engine.limits.StatementTimeout)
	defer cancel()
	rd.strict.horizon, err = rd.engine.horizons.Find(wait, rd.MaxStaleness)
	return err
}

// StrictTick returns the lowest tick at which the current statement may read any relation, or 0 if it is not strict.
func (rd *Reader) StrictTick() ids.Tick { return rd.awaiting(rd.strict.horizon.All()) }

// strictTickOf is StrictTick for some inputs. A transaction, or a statement that writes, may use its tick for other relations too.
func (rd *Reader) strictTickOf(inputs ...reading.Input) (tick ids.Tick) {
	h := rd.strict.horizon
	if h == nil || !rd.strict.query || rd.tc.tx.status != txIdle || len(inputs) == 0 {
		return h.All()
	}
	for _, in := range inputs {
		tick = max(tick, h.Of(rd.catalog.Snapshot(), in.Object))
	}
	return tick
}

// awaiting asks the leader for the tick that closes a tick of the horizon, and returns the latter.
func (rd *Reader) awaiting(tick ids.Tick) ids.Tick {
	if !rd.strict.horizon.IsClosed(tick) {
		rd.catalog.WantTick()
	}
	return tick
}

// lagProbeTimeout bounds the search for the input that has made a strict read time out.
const lagProbeTimeout = 500 * time.Millisecond

// explainLag replaces the timeout of a strict read with an error that names the lagging input, if it finds one.
func (rd *Reader) explainLag(ctx context.Context, inputs []reading.Input, needed ids.Tick, timeout error) error {
	kind, unreadable := fault.KindOf(timeout), fault.HasReason(timeout, views.ReasonNotReadable)
	unexplained := kind == fault.Unavailable && unreadable || kind == fault.Deadline && !unreadable
	if needed == 0 || !unexplained {
		return timeout
	}
	ctx, cancel := context.WithTimeout(ctx, lagProbeTimeout)
	defer cancel()
	// The first input stands for the logs. If they are behind, the views are not the cause.
	for _, in := range slices.Insert(slices.Clone(inputs), 0, reading.Input{}) {
		reached, err := rd.engine.gateway.Reached(ctx, in)
		switch {
		case err != nil || reached < needed && !in.View:
			return timeout
		case reached < needed:
			return fault.New(fault.Unavailable, "%q lags by %v, and a strict read must wait until it has applied all earlier writes; "+
				"retry later, or SET consistency = 'session' to read older rows", in.Name, rd.catalog.TickAge(reached).Round(time.Millisecond)).WithReason(views.ReasonNotReadable)
		}
	}
	return timeout
}
