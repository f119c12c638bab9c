package inherit

import (
	"slices"

	"github.com/millrace/millrace/dataflow/aggregate"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/plan"
)

// A recomputation and a wider copy have the plan of the old view. They copy the entries of some keys unchanged.

// maxCountedGroups bounds the groups of one partition whose rows a recomputation counts.
const maxCountedGroups = 100_000

// lossAdvice ends the errors of a recomputation that would lose results.
const lossAdvice = "CONTINUE AS cannot keep them in this change; to accept the loss, add WITH (allow_data_loss = true) at the end of the statement"

// entryCopier writes the state entries of one operator.
type entryCopier interface {
	copy(key, value []byte) error
	flush() error
}

// filteringCopier implements entryCopier.
type filteringCopier struct {
	*entryFilter
	wanted rowPredicate
	write  func(e *entry, wanted bool) error
}

func (c filteringCopier) copy(key, value []byte) error { return c.add(key, value) }
func (c filteringCopier) flush() error                 { return c.drain(c.wanted, c.write) }

// wholeCopier implements entryCopier for state that is not divided.
type wholeCopier struct{ to opstate.State }

func (c wholeCopier) copy(key, value []byte) error { return c.to.Set(key, value) }
func (wholeCopier) flush() error                   { return nil }

// newShareCopier returns the copier for a wider copy, or nil if the partition gets nothing of the operator.
func (t *Transfer) newShareCopier(k *Kept, to opstate.State) (entryCopier, error) {
	switch divided := len(k.Share.Hashed) > 0; {
	case !divided && t.At.Partition < t.At.OldWidth:
		return wholeCopier{to}, nil
	case !divided && !k.Share.Broadcast && !slices.Contains([]plan.OpKind{plan.OpEmitFinal, plan.OpRetain}, t.ops[k.Op].Kind):
		return nil, nil
	}
	s, err := newEntryFilter(t.ops, k.Op)
	return filteringCopier{s, t.At.inShare(k.Share), func(e *entry, wanted bool) error {
		if wanted || e.Content == opstate.Shared || e.Right && k.Share.Broadcast {
			return to.Set(e.key, e.value)
		}
		return nil
	}}, err
}

// newUnselectedCopier returns the copier for a recomputation.
func (t *Transfer) newUnselectedCopier(k *Kept, to opstate.State) (entryCopier, error) {
	selected := t.Selection.Operators[slices.IndexFunc(t.Selection.Operators, func(o Selected) bool { return o.Stage == k.FromStage && o.Op == k.Op })]
	c, err := t.Selection.newRowSelector(selected.Values)
	if err != nil {
		return nil, err
	}
	s, err := newEntryFilter(t.ops, k.Op)
	return filteringCopier{s, c.others, func(e *entry, wanted bool) error {
		switch {
		case wanted && e.Content == opstate.AsideKey:
			return fault.SQL(fault.Conflict, "55000", "the condition does not select all keys that are set aside")
		// An operator that remembered its watermark would close windows between the pieces of the backfill. It gets the watermark again at the end.
		case wanted, e.Content == opstate.Shared && t.ops[k.Op].Kind == plan.OpRetain:
			return to.Set(e.key, e.value)
		case selected.Counted && e.bare:
			return t.expected.add(e, c.Hashes[c.Hash(c.values, e.first)])
		}
		return nil
	}}, err
}

// expectedRows has the number of input rows that a recomputation must find for each selected group, by the key of its entry.
type expectedRows map[string]int64

func (x expectedRows) add(group *entry, erased int64) error {
	if len(x) == maxCountedGroups {
		return fault.SQL(fault.Conflict, "55000", "some input has expired, and more than %d groups of a partition would have to be checked for it; "+
			"select fewer keys to keep their results; %s", maxCountedGroups, lossAdvice)
	}
	rows, err := aggregate.CountOfGroup(group.value)
	x[string(group.key)] = rows - erased
	return err
}

// check returns an error if a group has fewer rows than expected after the backfill.
func (x expectedRows) check(state opstate.State) error {
	for key, expected := range x {
		value, found, err := state.Get([]byte(key))
		rows := int64(0)
		if found {
			rows, err = aggregate.CountOfGroup(value)
		}
		if err != nil {
			return err
		}
		if rows < expected {
			return fault.SQL(fault.Conflict, "55000", "some input of the selected keys has expired, so their results cannot be computed again; %s", lossAdvice)
		}
	}
	return nil
}
