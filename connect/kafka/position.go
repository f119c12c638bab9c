package kafka

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
)

// A source has one split for each partition, whose position is the next offset. Hidden splits say which log these offsets belong to. Positions that lack them,
// because an earlier release stored them, are taken to belong to the current topic.
const (
	// topicSplit holds "PARTITIONS ID". The option start applies to the first PARTITIONS partitions; those that were added later are read from offset 0.
	topicSplit = connect.HiddenSplit + "topic"
	// epochSplit, followed by a partition, holds "EPOCH OFFSET": the leader epoch of the records that were read from that offset on.
	epochSplit = connect.HiddenSplit + "epoch "
	// namedGaps bounds the partitions that an error lists.
	namedGaps = 10
)

func split(partition int32) string { return strconv.Itoa(int(partition)) }

// begin finds the offset at which each partition continues, and checks that the topic still has the records after it.
func (r *reader) begin(ctx context.Context, from connect.Positions, to connect.Intake) error {
	if err := connect.Halted(from); err != nil {
		return err
	}
	count, id, _ := strings.Cut(from[topicSplit], " ")
	original, _ := strconv.Atoi(count) // 0 without the split
	r.id = id
	if err := r.sameTopic(ctx); err != nil {
		return err
	}
	first, ends, err := r.topic.extent(ctx)
	if err != nil {
		return err
	}
	if len(from) == 0 {
		original = len(first)
	}
	start, err := r.startOffsets(ctx, first, ends)
	if err != nil {
		return err
	}
	if state := fmt.Sprint(original, " ", r.id); state != from[topicSplit] {
		to.Reached(topicSplit, state)
	}
	for p := range ends {
		position, known := from[split(p)]
		switch {
		case known:
			if r.next[p], err = strconv.ParseInt(position, 10, 64); err != nil {
				return fault.New(fault.Internal, "partition %d: %q is not an offset", p, position)
			}
		case int(p) < original:
			r.next[p] = start[p]
			to.Reached(split(p), strconv.FormatInt(start[p], 10)) // "latest" would be another offset after a crash
		default:
			r.next[p] = 0
		}
	}
	if err := r.checkTruncation(ctx, from, ends, to); err != nil {
		return err
	}
	return r.checkRetention(first, to)
}

// sameTopic checks the topic's ID, or records it if none is known.
func (r *reader) sameTopic(ctx context.Context) error {
	id, exists, err := r.topic.id(ctx)
	switch {
	case err != nil:
		return err
	case !exists:
		return r.topic.missing(ctx)
	case r.id == "":
		r.id = id
	}
	return r.checkID(id)
}

func (r *reader) checkID(id string) error {
	if id == "" || r.id == "" || id == r.id {
		return nil
	}
	return fault.New(fault.Conflict, "topic %q was recreated: its ID is %s, but the stored offsets belong to ID %s; %s reads it from the beginning",
		r.topic.name, id, r.id, r.Resume())
}

// startOffsets returns the offsets that the option start selects.
func (r *reader) startOffsets(ctx context.Context, first, ends map[int32]int64) (map[int32]int64, error) {
	switch {
	case r.start.latest:
		return ends, nil
	case r.start.at.IsZero():
		return first, nil
	}
	return r.topic.offsets(ctx, func(ctx context.Context, topics ...string) (kadm.ListedOffsets, error) {
		return r.topic.admin.ListOffsetsAfterMilli(ctx, r.start.at.UnixMilli(), topics...)
	})
}

// checkTruncation detects that a partition lost records that were already read, as after an unclean leader election. Their offsets then belong to other
// records, which would be skipped.
func (r *reader) checkTruncation(ctx context.Context, from connect.Positions, ends map[int32]int64, to connect.Intake) error {
	var request kadm.OffsetForLeaderEpochRequest
	for p, next := range r.next {
		var epoch int32
		var since int64
		if _, err := fmt.Sscan(from[epochSplit+split(p)], &epoch, &since); err == nil && since < next {
			request.Add(r.topic.name, p, epoch)
			r.epochs[p] = epoch
		}
	}
	valid := maps.Clone(ends)
	if len(request) > 0 {
		ctx, cancel := context.WithTimeout(ctx, answerWithin)
		defer cancel()
		answers, err := r.topic.admin.OffsetForLeaderEpoch(ctx, request)
		if err != nil && !errors.Is(err, kerr.UnsupportedVersion) {
			return explain(err, r.Options)
		}
		for p, answer := range answers[r.topic.name] {
			if answer.Err != nil {
				return explain(answer.Err, r.Options)
			}
			if answer.EndOffset >= 0 {
				valid[p] = min(valid[p], answer.EndOffset)
			}
		}
	}
	for _, p := range slices.Sorted(maps.Keys(r.next)) {
		if _, known := from[split(p)]; known && r.next[p] > valid[p] {
			return connect.Halt(to, r.Anew(fmt.Sprintf("partition %d of topic %q", p, r.topic.name), fmt.Sprint("offset ", r.next[p]-1)))
		}
	}
	return nil
}

// checkRetention detects records that were deleted before they were read. With on_gap = 'skip' it advances past them.
func (r *reader) checkRetention(first map[int32]int64, to connect.Intake) error {
	var gaps []string
	var skipped []int32
	for _, p := range slices.Sorted(maps.Keys(r.next)) {
		if r.next[p] < first[p] {
			gaps, skipped = append(gaps, fmt.Sprintf("partition %d: offsets %d to %d", p, r.next[p], first[p]-1)), append(skipped, p)
		}
	}
	if len(gaps) == 0 {
		return nil
	}
	which := fmt.Sprintf("records of topic %q (%s)", r.topic.name, strings.Join(gaps[:min(len(gaps), namedGaps)], ", "))
	if r.Options.Text("on_gap") == "stop" {
		return fault.New(fault.Invalid, "%s were deleted before they were read; %s reads all remaining records of all partitions again, "+
			"and a source with on_gap = 'skip' continues after such a gap", which, r.Resume())
	}
	connect.Warn(to, "%s were deleted before they were read; they are skipped because of on_gap = 'skip'", which)
	for _, p := range skipped {
		r.next[p] = first[p]
		to.Reached(split(p), strconv.FormatInt(first[p], 10))
	}
	return nil
}

// noteEpoch stores the leader epoch of the record that the next position will follow. It must be called before the records are sent, so that no position is
// ever committed with an older epoch.
func (r *reader) noteEpoch(last *kgo.Record, to connect.Intake) {
	if known, ok := r.epochs[last.Partition]; !ok || known != last.LeaderEpoch {
		r.epochs[last.Partition] = last.LeaderEpoch
		state := "none" // old message formats have no epoch
		if last.LeaderEpoch >= 0 {
			state = fmt.Sprint(last.LeaderEpoch, " ", last.Offset)
		}
		to.Reached(epochSplit+split(last.Partition), state)
	}
}
