package txn

import (
	"context"
	"errors"

	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/retry"
)

// changeAttempt is what the earlier attempts of an autocommit statement have decided for the next one.
type changeAttempt struct {
	failures int
	byKey    bool // a confirmed snapshot may be used
	current  bool // the read includes all writes that precede the statement
}

// changeOutcome is how an attempt has ended.
type changeOutcome uint8

const (
	changeFinished     changeOutcome = iota // it has committed, or failed permanently
	changeRowChanged                        // the primary has not confirmed the row, so the statement needs an ordinary snapshot
	changeOutdatedPlan                      // the table or its rules have changed since the statement was planned
	changeLostInput                         // a partition has moved after it had returned rows, or the tick has expired
	changeUnconfirmed                       // the result may come from an old read, and no conditional write would detect that
	changeConflict                          // another writer has changed one of the rows
)

// run evaluates and commits the statement, and repeats it until it has finished.
func (c *changeStatement) run(ctx context.Context) error {
	leave := func() {}
	defer func() { leave() }()
	defer c.wr.reader.changed.endStatement()
	for a := (changeAttempt{byKey: true, current: c.wr.reader.strict.horizon != nil}); ; {
		outcome, err := c.attempt(ctx, &a)
		// Such a statement needs only the next tick; see finderFor.
		if a.byKey && (outcome == changeRowChanged || outcome == changeConflict) {
			c.wr.reader.changed.found = true
		}
		switch outcome {
		case changeFinished:
			return err
		case changeRowChanged:
			a.byKey = false
			continue // this is not a failure
		case changeOutdatedPlan:
			err = c.replan(ctx)
		case changeLostInput:
			if retry.Pause(ctx, retry.Soon) == nil {
				err = nil
			}
		case changeUnconfirmed: // the next attempt includes all earlier writes, so its result stands
			a.current, err = true, c.wr.reader.CatchUp(ctx)
		case changeConflict:
			if a.byKey = false; a.failures == 0 {
				// Statements that conflict take turns. Otherwise all but one would fail again.
				endTurn, err := c.takeTurn(ctx)
				if err != nil {
					return err
				}
				leave = endTurn
			}
			err = c.pauseAfterConflict(ctx, a.failures+1)
		}
		if err != nil {
			return err
		}
		a.failures++
	}
}

// attempt reads at one tick, computes the new rows, and commits them on the condition that the old ones have not changed since.
func (c *changeStatement) attempt(ctx context.Context, a *changeAttempt) (_ changeOutcome, err error) {
	r := snapshotRequest{plan: c.readPlan(), purpose: forCommit}
	if a.byKey {
		r.key = c.keyAccess()
	}
	snap, err := c.wr.reader.chooseSnapshot(ctx, r)
	a.byKey = snap != nil && snap.MustSee != 0
	if reading.IsReplaced(err) {
		return changeOutdatedPlan, nil
	} else if err != nil {
		return changeFinished, err
	}

	writes, err := c.evaluateAutocommit(ctx, snap)
	switch {
	case a.byKey && needsOrdinarySnapshot(err):
		return changeRowChanged, nil
	case reading.IsReplaced(err) || errors.Is(err, errOtherRules):
		return changeOutdatedPlan, nil
	case reading.Elsewhere(err) || reading.TickExpired(err) && a.failures < reading.MaxExpiredRetries:
		return changeLostInput, err
	case fault.Retryable(err) || errors.Is(err, errNeedsBulk):
		return changeFinished, err
	case !a.current && !a.byKey && !c.confirms(writes, err): // before the next case: an old read can also cause an error, such as a duplicate key
		return changeUnconfirmed, nil
	case err != nil:
		return changeFinished, err
	}

	if c.counted != nil { // a retry keeps the generated values
		c.given = c.counted
	}
	c.reads = readBy(snap)
	conflict, err := c.commit(ctx, writes, snap.Tick)
	switch {
	case errors.Is(err, errOtherRules):
		return changeOutdatedPlan, nil
	case err == nil && conflict:
		return changeConflict, nil
	}
	return changeFinished, err
}

func (c *changeStatement) pauseAfterConflict(ctx context.Context, failures int) error {
	c.wr.engine.leader.RequestTick() // it includes the conflicting change
	if err := retry.Pause(ctx, retry.AfterConflict(failures)); err != nil {
		return fault.Wrap(fault.Unavailable, err, "table %q: too many concurrent changes of the same rows; retry", c.ch.Table.Name).WithReason("TABLE_BUSY")
	}
	return nil
}
