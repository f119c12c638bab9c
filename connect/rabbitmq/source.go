package rabbitmq

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace/millrace/connect"
)

const (
	// streamOffset is where a consumer of a stream begins, and where a message stands in it.
	streamOffset = "x-stream-offset"
	// batchSize bounds how many messages are handed over at once, and batchBytes how many bytes.
	batchSize  = 1000
	batchBytes = 1 << 20
	// streamCredit is how many messages of a stream are on their way. They needn't be acknowledged by the cluster.
	streamCredit = 2000
	// defaultPrefetch is how many messages of a queue may be unacknowledged by default.
	defaultPrefetch = 10_000
)

type source struct {
	spec  connect.SourceSpec
	queue string
	start connect.Start
	conn  *amqp.Connection
	gate  *connect.Gate
	// lagEvery is how often a queue is asked how many messages wait in it.
	lagEvery time.Duration
	// probeWait is the time after which a stream that delivers nothing from an offset on is taken to end before it.
	probeWait time.Duration
	// session is in the positions of a queue: a delivery's number means nothing on another connection.
	session string

	mu        sync.Mutex
	reading   *amqp.Channel // of a queue, where messages are acknowledged
	acked     uint64        // the last delivery that was acknowledged; RabbitMQ closes the channel if one is acknowledged twice
	oversized []uint64      // the later deliveries that are rejected instead, in ascending order
}

func openSource(ctx context.Context, spec connect.SourceSpec) (connect.Source, error) {
	o := spec.Options
	if n := o.Int("prefetch"); n < 1 || n > 65535 {
		return nil, &connect.OptionError{Option: "prefetch", Message: "option prefetch is out of range", Hint: "write 1 to 65535"}
	}
	start, err := connect.ParseStart(o)
	if err != nil {
		return nil, err
	}
	s := &source{
		spec: spec, queue: o.Text("queue"), start: start, gate: connect.NewGate(), lagEvery: 5 * time.Second, probeWait: patience,
		session: strconv.FormatInt(time.Now().UnixNano(), 36) + "/",
	}
	s.conn, err = dial(ctx, o, "source "+spec.Name, s.gate)
	return s, err
}

// Describe implements connect.Source.
func (s *source) Describe(ctx context.Context) (*connect.Description, error) {
	stream, err := s.isStream()
	if err != nil {
		return nil, err
	}
	d := &connect.Description{Splits: 1}
	if !stream {
		if s.start != (connect.Start{}) {
			return nil, &connect.OptionError{Option: "start", Message: fmt.Sprintf("%q is a queue, so it is always read from its first message", s.queue), Hint: "omit the option start, or read a stream"}
		}
		d.Notice = "messages from a queue are delivered at least once, so some may be repeated after a failure; messages from a RabbitMQ stream are delivered exactly once"
		return d, nil
	}
	if s.spec.Options.Int("prefetch") != defaultPrefetch {
		d.Notice = "option prefetch has no effect: the messages of a stream do not wait for acknowledgments"
	}
	if s.native() {
		c, err := dialStream(ctx, s.spec.Options, s.queue, "next")
		if err != nil {
			return nil, err
		}
		return d, c.Close()
	}
	return d, nil
}

// isStream asks for the type of the queue: only a stream's consumers take an offset.
func (s *source) isStream() (bool, error) {
	ch, _, err := s.consume(s.conn, amqp.Table{streamOffset: "next"}, 1)
	if err == nil {
		return true, ch.Close()
	}
	if refused := new(amqp.Error); errors.As(err, &refused) && refused.Code == amqp.PreconditionFailed && strings.Contains(refused.Reason, streamOffset) {
		return false, nil
	}
	return false, s.explain(err)
}

func (s *source) consume(conn *amqp.Connection, args amqp.Table, prefetch int) (*amqp.Channel, <-chan amqp.Delivery, error) {
	ch, err := conn.Channel()
	if err != nil {
		return nil, nil, err
	}
	if err = ch.Qos(prefetch, 0, false); err != nil {
		return nil, nil, err
	}
	messages, err := ch.Consume(s.queue, "", false, false, false, false, args)
	return ch, messages, err
}

func (s *source) explain(err error) error {
	if refused := new(amqp.Error); errors.As(err, &refused) && refused.Code == amqp.NotFound && !passes(refused) {
		return &connect.OptionError{Option: "queue", Message: fmt.Sprintf("RabbitMQ has no queue or stream %q", s.queue), Hint: "declare it in RabbitMQ, or specify another one"}
	}
	return explain(err, "RabbitMQ, queue "+s.queue)
}

// Read implements connect.Source. The only split is the queue.
func (s *source) Read(ctx context.Context, from connect.Positions, to connect.Intake) error {
	stream, err := s.isStream()
	if err != nil {
		return err
	}
	r := &reader{source: s, to: to, stream: stream}
	if stream {
		return r.readStream(ctx, from[s.queue])
	}
	r.ch, r.messages, err = s.consume(s.conn, nil, s.spec.Options.Int("prefetch"))
	s.mu.Lock()
	s.reading = r.ch
	s.mu.Unlock()
	if err != nil {
		return s.explain(err)
	}
	to.Behind(s.queue, -1, 0)
	return r.run(ctx)
}

// Confirm implements connect.Source: a queue forgets what the cluster has.
func (s *source) Confirm(_ context.Context, done connect.Positions) error {
	tag, ours := strings.CutPrefix(done[s.queue], s.session)
	if !ours {
		return nil
	}
	n, err := strconv.ParseUint(tag, 10, 64)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	// A rejection passes a message to the queue's dead letter exchange, if it has one.
	for ; err == nil && len(s.oversized) > 0 && s.oversized[0] <= n; s.oversized = s.oversized[1:] {
		if err = s.acknowledge(s.oversized[0] - 1); err == nil {
			s.acked++
			err = s.reading.Reject(s.acked, false)
		}
	}
	if err == nil {
		err = s.acknowledge(n)
	}
	if err != nil {
		return explain(err, "RabbitMQ, queue "+s.queue)
	}
	return nil
}

// acknowledge acknowledges the deliveries up to a tag. The caller holds s.mu.
func (s *source) acknowledge(tag uint64) error {
	if tag <= s.acked {
		return nil
	}
	s.acked = tag
	return s.reading.Ack(tag, true)
}

// Close implements connect.Source. What isn't acknowledged comes again.
func (s *source) Close() error {
	err := s.conn.CloseDeadline(time.Now().Add(time.Second))
	if errors.Is(err, amqp.ErrClosed) {
		return nil
	}
	return err
}
