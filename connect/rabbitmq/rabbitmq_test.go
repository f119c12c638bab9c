package rabbitmq

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/sinkcheck"
	"github.com/millrace/millrace/test/kit/sourcecheck"
	"github.com/millrace/millrace/test/kit/systems"
)

// server returns the URL of a RabbitMQ to test with.
func server(t *testing.T) string {
	return systems.Shared(t, "rabbitmq").Get("RABBITMQ_URL")
}

// channel connects for one test: the server may have been restarted since the last one.
func channel(t *testing.T, url string) *amqp.Channel {
	conn, err := amqp.Dial(url)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	ch, err := conn.Channel()
	if err == nil {
		err = ch.Confirm(false)
	}
	if err != nil {
		t.Fatal(err)
	}
	return ch
}

// declare makes an empty queue.
func declare(t *testing.T, url, kind string) string {
	ch := channel(t, url)
	name := strings.ReplaceAll(t.Name(), "/", ".")
	if _, err := ch.QueueDelete(name, false, false, false); err != nil {
		t.Fatal(err)
	}
	if _, err := ch.QueueDeclare(name, true, false, false, false, amqp.Table{"x-queue-type": kind}); err != nil {
		t.Fatal(err)
	}
	return name
}

func send(ctx context.Context, ch *amqp.Channel, queue string, messages ...amqp.Publishing) error {
	var sent []*amqp.DeferredConfirmation
	for _, m := range messages {
		c, err := ch.PublishWithDeferredConfirm("", queue, true, false, m)
		if err != nil {
			return err
		}
		sent = append(sent, c)
	}
	for _, c := range sent {
		if ok, err := c.WaitContext(ctx); err != nil || !ok {
			return fmt.Errorf("not confirmed: %w", err)
		}
	}
	return nil
}

// publisher writes to a queue on a connection of its own, as the server may have been restarted since.
func publisher(url, queue string) func(context.Context, []string) error {
	return func(ctx context.Context, values []string) error {
		conn, err := amqp.Dial(url)
		if err != nil {
			return err
		}
		defer conn.Close()
		ch, err := conn.Channel()
		if err == nil {
			err = ch.Confirm(false)
		}
		if err != nil {
			return err
		}
		messages := make([]amqp.Publishing, len(values))
		for i, v := range values {
			messages[i] = amqp.Publishing{Body: []byte(v), DeliveryMode: amqp.Persistent}
		}
		return send(ctx, ch, queue, messages...)
	}
}

func TestSystemSource(t *testing.T) {
	systems.RequireAll(t) // the standard set has the oracle in test/features/brokers
	url := server(t)
	for _, kind := range []string{"classic", "quorum", "stream"} {
		t.Run(kind, func(t *testing.T) {
			queue := declare(t, url, kind)
			sourcecheck.Run(t, sourcecheck.Origin{
				Connector: Connector(), Options: map[string]string{"url": url, "queue": queue, "prefetch": "700"}, Exactly: kind == "stream",
				Write: publisher(url, queue),
			})
		})
	}
}

func TestSystemMessages(t *testing.T) {
	url := server(t)
	at := time.Unix(1_700_000_000, 0)
	large := bytes.Repeat([]byte("0123456789"), 800_000)
	for _, kind := range []string{"classic", "stream"} {
		t.Run(kind, func(t *testing.T) {
			queue := declare(t, url, kind)
			if err := send(t.Context(), channel(t, url), queue,
				amqp.Publishing{Body: []byte("é"), MessageId: "m1", ContentType: "text/plain", Timestamp: at},
				amqp.Publishing{},
				amqp.Publishing{Body: []byte{0, 0xff}, Headers: amqp.Table{
					"key": "k", "int": int64(-5), "bool": true, "null": nil, "bytes": []byte{0xff}, "time": at, "list": []any{"a", int32(1)}, "map": amqp.Table{"a": 1.5},
				}},
				amqp.Publishing{Headers: amqp.Table{"key": "gone"}},
				amqp.Publishing{Body: large},
			); err != nil {
				t.Fatal(err)
			}
			got := sourcecheck.Read(t, sourcecheck.Origin{Connector: Connector(), Options: map[string]string{"url": url, "queue": queue}, Table: true}, 5)
			if string(got[0].Value) != "é" || !got[0].Time.Equal(at) || got[1].Value == nil || len(got[1].Value) > 0 || string(got[2].Value) != "\x00\xff" ||
				string(got[2].Key) != "k" || got[3].Value != nil || string(got[3].Key) != "gone" || !bytes.Equal(got[4].Value, large) {
				t.Errorf("got %.1000v", got)
			}
			headers := map[string]string{}
			for _, h := range append(got[2].Headers, got[0].Headers...) {
				headers[h.Name] = string(h.Value)
			}
			if kind == "stream" { // which keeps no lists and maps
				headers["list"], headers["map"] = `["a",1]`, `{"a":1.5}`
			}
			text, _ := json.Marshal(headers)
			want := `{"bool":"true","bytes":"\ufffd","content_type":"text/plain","int":"-5","list":"[\"a\",1]","map":"{\"a\":1.5}","message_id":"m1","null":"","routing_key":"` + queue +
				`","time":"` + string(connect.HeaderText(at)) + `"}`
			if string(text) != want {
				t.Errorf("headers %s\nwant    %s", text, want)
			}
		})
	}
}

// TestSystemAnew: a stream that was deleted and made again isn't taken for the one that was read.
func TestSystemAnew(t *testing.T) {
	url := server(t)
	queue := declare(t, url, "stream")
	if err := send(t.Context(), channel(t, url), queue, make([]amqp.Publishing, 5)...); err != nil {
		t.Fatal(err)
	}
	o, err := connect.ParseOptions(append(Connector().Connection, Connector().Source...), map[string]string{"url": url, "queue": queue})
	if err != nil {
		t.Fatal(err)
	}
	src, err := openSource(t.Context(), connect.SourceSpec{Name: "clicks", Options: o})
	if err != nil {
		t.Fatal(err)
	}
	defer src.Close()
	src.(*source).probeWait = 200 * time.Millisecond
	err = src.Read(t.Context(), connect.Positions{queue: "100"}, &sourcecheck.Cluster{})
	want := "stream " + queue + " was recreated or lost data after its offset 99 was read; ALTER STREAM clicks RESUME WITH (start = 'earliest') reads it from the beginning"
	if fmt.Sprint(err) != want || connect.IsOutage(err) {
		t.Errorf("%v\nwant %s", err, want)
	}
}

// TestSystemBacklog: a queue is read, and asked how long it is, while more bytes of it are on their way than the source takes ahead.
func TestSystemBacklog(t *testing.T) {
	url := server(t)
	queue := declare(t, url, "classic")
	messages := make([]amqp.Publishing, 300)
	for i := range messages {
		messages[i].Body = make([]byte, 200_000)
	}
	if err := send(t.Context(), channel(t, url), queue, messages...); err != nil {
		t.Fatal(err)
	}
	c := Connector()
	c.OpenSource = func(ctx context.Context, spec connect.SourceSpec) (connect.Source, error) {
		s, err := openSource(ctx, spec)
		if err == nil {
			s.(*source).lagEvery = time.Millisecond
		}
		return s, err
	}
	sourcecheck.Read(t, sourcecheck.Origin{Connector: c, Options: map[string]string{"url": url, "queue": queue}}, len(messages))
}

// messagesOf returns the rows that a queue's messages come to.
func messagesOf(ctx context.Context, url, queue string) ([]sinkcheck.Row, error) {
	conn, err := amqp.Dial(url)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	ch, err := conn.Channel()
	if err != nil {
		return nil, err
	}
	rows := map[string]sinkcheck.Row{}
	for ctx.Err() == nil {
		m, ok, err := ch.Get(queue, true)
		if err != nil {
			return nil, err
		}
		if !ok {
			break
		}
		key, _ := m.Headers["key"].(string)
		if delete(rows, key); len(m.Body) > 0 {
			var r sinkcheck.Row
			if err := json.Unmarshal(m.Body, &r); err != nil {
				return nil, err
			}
			rows[key] = r
		}
		if m.MessageId == "" || m.DeliveryMode != amqp.Persistent {
			return nil, fmt.Errorf("message %q isn't kept, or has no id", m.Body)
		}
	}
	out := make([]sinkcheck.Row, 0, len(rows))
	for _, r := range rows {
		out = append(out, r)
	}
	return out, ctx.Err()
}

func TestSystemSink(t *testing.T) {
	systems.RequireAll(t) // the standard set has the oracle in test/features/brokers
	url := server(t)
	queue := declare(t, url, "classic")
	sinkcheck.Run(t, sinkcheck.Target{
		Connector: Connector(), Options: map[string]string{"url": url, "queue": queue}, Rule: sinkcheck.AtLeastOnce,
		Rows: func(ctx context.Context) ([]sinkcheck.Row, error) { return messagesOf(ctx, url, queue) },
	})
}

func TestSystemWrongOptions(t *testing.T) {
	url := server(t)
	queue := declare(t, url, "classic")
	for _, c := range []struct{ option, value, want string }{
		{"queue", "nowhere", `queue: RabbitMQ has no queue or stream "nowhere"`},
		{"prefetch", "0", "prefetch: "},
		{"start", "latest", "start: "},
		{"start", "soon", "start: "},
		{"url", "amqp://127.0.0.1:5672/shop?x", ""},
		{"password", "hidden", "refuses"},
	} {
		given := map[string]string{"url": url, "queue": queue}
		if c.option == "url" {
			given["url"] = strings.TrimSuffix(url, "/") + "/no%2fsuch"
			c.want = "no/such"
		} else if given[c.option] = c.value; c.option == "password" {
			given["user"], c.want = "guest", "refused"
		}
		o, err := connect.ParseOptions(append(Connector().Connection, Connector().Source...), given)
		if err != nil {
			t.Fatal(err)
		}
		src, err := Connector().OpenSource(t.Context(), connect.SourceSpec{Name: "s", Options: o})
		if err == nil {
			_, err = src.Describe(t.Context())
			_ = src.Close()
		}
		text := fmt.Sprint(err)
		if bad := new(connect.OptionError); errors.As(err, &bad) {
			text = bad.Option + ": " + text
		}
		if err == nil || !strings.Contains(text, c.want) || strings.Contains(text, "hidden") || connect.IsOutage(err) {
			t.Errorf("%s = %s: %s, want %s", c.option, c.value, text, c.want)
		}
	}
}

func TestWrongAnswers(t *testing.T) {
	says := func(code int, reason string) error { return &amqp.Error{Code: code, Reason: reason, Server: true} }
	for _, c := range []struct {
		err    error
		want   string
		outage bool
	}{
		{says(amqp.AccessRefused, "ACCESS_REFUSED - Login was refused"), "RabbitMQ: ACCESS_REFUSED - Login was refused", false},
		{says(amqp.NotFound, "NOT_FOUND - home node 'r@h' of durable queue 'q' in vhost '/' is down or inaccessible"), "RabbitMQ: NOT_FOUND - home node", true},
		{says(amqp.PreconditionFailed, "PRECONDITION_FAILED - queue 'q' in vhost '/' does not have a replica on the local node"), "RabbitMQ: PRECONDITION_FAILED", true},
		{amqp.ErrFrameTooLarge, "RabbitMQ cannot be reached: the server did not respond with AMQP 0-9-1; if it requires TLS, write amqps://", true},
		{amqp.ErrClosed, "RabbitMQ cannot be reached: channel/connection is not open", true},
	} {
		if err := explain(c.err, "RabbitMQ"); !strings.HasPrefix(err.Error(), c.want) || connect.IsOutage(err) != c.outage {
			t.Errorf("%v: %v, an outage: %t", c.err, err, connect.IsOutage(err))
		}
	}
}

// TestSystemLargeRow checks that a row above the broker's default limit of 16 MiB does not stop the others.
func TestSystemLargeRow(t *testing.T) {
	url := server(t)
	queue := declare(t, url, "classic")
	w := sourcecheck.OpenWriter(t, Connector(), "c/1", map[string]string{"url": url, "queue": queue})
	if refused := w.Write("large,x,"+strings.Repeat("x", 17<<20), "small,x,1"); fmt.Sprint(refused) != "[large]" {
		t.Errorf("refused %q", refused)
	}
	if m, ok, err := channel(t, url).Get(queue, true); err != nil || !ok || !bytes.Contains(m.Body, []byte("small")) {
		t.Errorf("the queue has %.100q: %v", m.Body, err)
	}
}

func TestSystemQuietStream(t *testing.T) {
	systems.RequireAll(t)
	url := systems.Start(t, "rabbitmq", "CONSUMER_TIMEOUT=4000").Get("RABBITMQ_URL")
	queue, n := declare(t, url, "stream"), process.Start(t)
	n.SQL("CREATE STREAM s (n INT) WITH (connector = 'rabbitmq', url = '%s', queue = '%s')", strings.Replace(url, "guest:guest@", "", 1), queue)
	if err := publisher(url, queue)(t.Context(), []string{`{"n": 1}`}); err != nil {
		t.Fatal(err)
	}
	process.Eventually(t, func() error {
		if problem := n.Show("SHOW SOURCES")[0]["last_error"]; problem != process.Null {
			t.Fatal(problem)
		}
		if len(n.SQL("SELECT n FROM s WHERE _time < now() - INTERVAL '10 seconds'")) == 0 {
			return errors.New("the timeout has not passed")
		}
		return nil
	})
}
