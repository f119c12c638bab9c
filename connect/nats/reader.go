package nats

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
)

const (
	// aheadMessages and aheadBytes bound what the client fetches in advance; batchMessages and batchBytes bound what is checked and sent together.
	aheadMessages, aheadBytes = 10_000, 16 << 20
	batchMessages, batchBytes = 2000, 4 << 20
	// batchWait is the longest time for which a batch is gathered.
	batchWait = 10 * time.Millisecond
	// idleAfter is the time without a message after which the stream's state is checked.
	idleAfter = 2 * time.Second
	// createdSplit holds the creation time of the stream, because a recreated stream numbers its messages from 1 again. No stream can have this name.
	createdSplit = "made at"
)

// reader reads one consumer. The server silently skips messages that were deleted, and the client silently replaces a consumer whose stream was recreated.
// Therefore no batch is sent before the stream's state has been checked.
type reader struct {
	*source
	to        connect.Intake
	stream    jetstream.Stream
	created   string
	last      uint64 // the position
	begun     bool   // last is valid
	history   uint64 // messages up to this one that are missing were deleted before the source was created
	delivered uint64 // the consumer's own number of the last message
	idleEnd   uint64 // the stream's last message at the previous idle check
}

type received struct {
	jetstream.Msg
	about *jetstream.MsgMetadata
}

func (r *reader) reached() { r.to.Reached(r.name, strconv.FormatUint(r.last, 10)) }

// same checks that the stream is the one in which the position was taken.
func (r *reader) same(info *jetstream.StreamInfo) error {
	if info.Cluster != nil && info.Cluster.Leader == "" && len(info.Cluster.Replicas) > 0 { // the answer came from a replica that may be lagging
		return fault.New(fault.Unavailable, "stream %s has no leader", r.name)
	}
	created := info.Created.UTC().Format(time.RFC3339Nano)
	// Some server versions reset the creation time at a restart. A stream with messages older than itself was not recreated.
	recreated := r.created != "" && r.created != created && (info.State.Msgs == 0 || !info.State.FirstTime.Before(info.Created))
	if r.begun && r.last > 0 && (recreated || info.State.LastSeq < r.last) {
		return connect.Halt(r.to, r.spec.Anew("stream "+r.name, fmt.Sprint("message ", r.last)))
	}
	if r.created != created {
		r.created = created
		r.to.Reached(createdSplit, created)
	}
	return nil
}

// supersedes reports whether the stream deletes a subject's older messages when a new one arrives, as a key-value bucket does.
func supersedes(info *jetstream.StreamInfo) bool { return info.Config.MaxMsgsPerSubject > 0 }

// retained checks the messages between the position and next, which the consumer did not deliver.
func (r *reader) retained(info *jetstream.StreamInfo, next uint64) error {
	if !r.begun || next <= r.last+1 || next-1 <= r.history {
		return nil
	}
	first, filtered := info.State.FirstSeq, len(r.subjects) > 0
	switch {
	case first > r.last+1 && !supersedes(info):
		which := fmt.Sprintf("messages %d to %d of stream %s", r.last+1, min(first, next)-1, r.name)
		if filtered {
			which += ", which may have had the source's subjects,"
		}
		return r.spec.Gone(which)
	case filtered && first <= r.last+1: // they probably have other subjects
	case !r.spec.Table || !supersedes(info): // a table only needs the latest message of a subject
		connect.Warn(r.to, "messages %d to %d of stream %s were deleted or superseded before they were read", r.last+1, next-1, r.name)
	}
	return nil
}

func (r *reader) run(ctx context.Context, consumer jetstream.Consumer) error {
	// The server never delivers a message that is larger than the request's limit.
	messages, err := consumer.Messages(jetstream.PullMaxMessagesWithBytesLimit(aheadMessages, max(aheadBytes, 2*int(r.conn.MaxPayload()))))
	if err != nil {
		return explain(err)
	}
	defer messages.Stop()
	for {
		batch, err := gather(ctx, messages)
		if err != nil {
			return err
		}
		info, err := r.stream.Info(ctx)
		if err != nil {
			return explain(err)
		}
		if err := r.same(info); err != nil {
			return err
		}
		if len(batch) == 0 {
			err = r.idle(ctx, consumer, info)
		} else {
			err = r.send(ctx, batch, info)
		}
		if err != nil {
			return err
		}
	}
}

// gather returns the next messages, or none after idleAfter.
func gather(ctx context.Context, messages jetstream.MessagesContext) (batch []received, err error) {
	deadline := time.Now().Add(idleAfter)
	for size := 0; len(batch) < batchMessages && size < batchBytes; {
		wait, cancel := context.WithDeadline(ctx, deadline)
		m, err := messages.Next(jetstream.NextContext(wait))
		expired := wait.Err() != nil
		cancel()
		switch {
		case ctx.Err() != nil:
			return nil, ctx.Err()
		case err != nil && expired:
			return batch, nil
		case err != nil:
			return nil, explain(err)
		}
		about, err := m.Metadata()
		if err != nil {
			return nil, fault.Wrap(fault.Corrupted, err, "NATS sent a message without a sequence number")
		}
		if batch, size = append(batch, received{m, about}), size+len(m.Data()); about.NumPending == 0 {
			break
		}
		if len(batch) == 1 {
			deadline = time.Now().Add(batchWait)
		}
	}
	return batch, nil
}

func (r *reader) send(ctx context.Context, batch []received, info *jetstream.StreamInfo) error {
	records := make([]connect.Record, 0, len(batch))
	var lost error
	for _, m := range batch {
		seq := m.about.Sequence.Stream
		if r.delivered = m.about.Sequence.Consumer; r.begun && seq <= r.last {
			continue
		}
		if lost = r.retained(info, seq); lost != nil {
			break
		}
		records, r.last, r.begun = append(records, r.record(m)), seq, true
	}
	if err := r.to.Send(ctx, records...); err != nil {
		return err
	}
	r.reached()
	r.to.Behind(r.name, int64(batch[len(batch)-1].about.NumPending), 0)
	return lost
}

// idle reports the lag. If the consumer has nothing left, the position moves to the stream's end, so that the deletion of other subjects' messages is no loss.
func (r *reader) idle(ctx context.Context, consumer jetstream.Consumer, info *jetstream.StreamInfo) error {
	reading, err := consumer.Info(ctx)
	if err != nil {
		return explain(err)
	}
	drained := reading.NumPending == 0 && (reading.Delivered.Consumer == r.delivered || reading.Delivered.Stream <= r.last)
	// The server updates NumPending shortly after it has stored a message, so only the end that the previous check saw is certain.
	if drained && r.idleEnd > r.last && !r.start.At.After(time.Now()) {
		if err := r.retained(info, r.idleEnd+1); err != nil {
			return err
		}
		r.last, r.begun = r.idleEnd, true
		r.reached()
	}
	r.idleEnd = info.State.LastSeq
	r.to.Behind(r.name, int64(reading.NumPending), 0)
	return nil
}

// record returns the record for a message. The subject is the default key, so that the messages of a subject keep their order.
func (r *reader) record(m received) connect.Record {
	headers := []connect.Header{{Name: "subject", Value: []byte(m.Subject())}}
	key := []byte(m.Subject())
	for name, values := range m.Headers() {
		value := strings.Join(values, ",")
		if strings.EqualFold(name, connect.KeyHeader) {
			key = []byte(unescape(value))
		} else {
			headers = append(headers, connect.Header{Name: name, Value: []byte(value)})
		}
	}
	return r.spec.Received(key, m.Data(), headers, m.about.Timestamp)
}
