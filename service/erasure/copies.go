package erasure

import (
	"context"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/offsets"
	"github.com/millrace/millrace/partition"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
)

// eraseTopics erases the records of the views' Kafka topics that are no longer rows.
func (d *derivation) eraseTopics(ctx context.Context) (busy bool, _ error) {
	for _, def := range d.c.State.Streams {
		v := d.c.Views[ids.StreamID(def.Stream.Topic.GetLaneOf())]
		if v != nil && d.firstClean[v.Id] != 0 && d.place(placeTopic, v.Name) == nil {
			return true, d.unlessPermanent(ctx, placeTopic, v.Name, d.eraseTopic(ctx, def.Stream.Id, v))
		}
	}
	return false, nil
}

func (d *derivation) eraseTopic(ctx context.Context, log uint64, v *internalv1.ViewDef) error {
	p := d.c.Objects[ids.StreamID(v.Id)].Plan
	if d.dirty[v.Id] || v.Pause != nil || p.Retention > 0 {
		return d.report(ctx, remains(placeTopic, v.Name, "it may have rows that the view has kept or that have expired; delete the topic"))
	}
	answers, err := d.askPrimaries(ctx, &internalv1.EraseRequest{
		Action: internalv1.EraseRequest_ACTION_FIND_OBSOLETE, Logs: []uint64{log}, Ticks: []uint64{d.e.DeletedTick, v.FirstTick},
	})
	if err != nil {
		return err
	}
	u := &internalv1.UpdateErasure{Places: []*internalv1.ErasurePlace{erased(placeTopic, v.Name, "only the view's rows remain")}}
	if p.Key != nil {
		u.Places[0] = remains(placeTopic, v.Name, "only the view's rows remain, and the keys of rows that were deleted before the erasure")
	}
	for _, a := range answers {
		u.Erased = append(u.Erased, a.Obsolete...)
	}
	if proto.Size(u) > catalog.MaxErasureBytes {
		return errTooMany
	}
	return d.update(ctx, u)
}

// eraseDeadJobs erases the dead letters of queues whose jobs were erased records.
func (d *derivation) eraseDeadJobs(ctx context.Context) (busy bool, _ error) {
	for _, q := range d.c.State.Queues {
		if q.DeadLetters != 0 && d.firstClean[q.Stream] != 0 && d.place(placeQueue, q.Name) == nil {
			return true, d.unlessPermanent(ctx, placeQueue, q.Name, d.eraseDeadJobsOf(ctx, q))
		}
	}
	return false, nil
}

func (d *derivation) eraseDeadJobsOf(ctx context.Context, q *internalv1.QueueDef) error {
	hidden := map[partition.Log][]offsets.Set{}
	for _, m := range d.e.Erased {
		log := partition.Log{Partition: ids.PartitionID(m.Partition), Stream: ids.StreamID(m.Log)}
		set, _ := offsets.Decode(m.Offsets) // the catalog has validated it
		hidden[log] = append(hidden[log], set)
	}
	// After a restore, a later dead letter may be about a new record that has got an erased offset.
	condition := "source_offset IS NOT NULL"
	if restored := catalog.RestoredAt(d.c.State); d.e.Tick <= uint64(restored) {
		condition += fmt.Sprintf(" AND %s <= %d", plan.ColTick, restored)
	}
	letters, err := d.newSearch(d.c.Streams[ids.StreamID(q.DeadLetters)].Stream, condition)
	if err != nil {
		return err
	}
	var found positions
	for _, s := range []search{letters, letters.aborted()} {
		err := s.each(ctx, []string{"source_partition", "source_offset"}, func(at position, source []record.Value) error {
			p, log, _ := d.c.Place(d.c.Streams[ids.StreamID(q.Stream)].Stream, int(source[0].Int))
			if slices.ContainsFunc(hidden[partition.Log{Partition: p, Stream: log}], func(s offsets.Set) bool { return s.Has(ids.Offset(source[1].Int)) }) {
				return found.add(at)
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return d.hide(ctx, q.DeadLetters, &found, erased(placeQueue, q.Name, "the jobs and their dead letters are erased"))
}

// unlessPermanent returns err, but only reports a place whose records cannot be searched or listed.
func (j *job) unlessPermanent(ctx context.Context, kind, name string, err error) error {
	if err == nil || !slices.Contains([]fault.Kind{fault.TooLarge, fault.Unsupported, fault.Invalid}, fault.KindOf(err)) {
		return err
	}
	return j.report(ctx, remains(kind, name, detailNotErased+err.Error()))
}
