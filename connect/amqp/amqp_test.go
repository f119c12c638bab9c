package amqp

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/Azure/go-amqp"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/test/kit/sinkcheck"
	"github.com/millrace/millrace/test/kit/sourcecheck"
	"github.com/millrace/millrace/test/kit/systems"
)

func broker(t *testing.T) string {
	systems.RequireAll(t)
	return systems.Shared(t, "activemq").Get("ACTIVEMQ_URL")
}

func send(ctx context.Context, url, address string, messages ...*amqp.Message) error {
	c, err := amqp.Dial(ctx, url, &amqp.ConnOptions{SASLType: amqp.SASLTypeAnonymous()})
	if err != nil {
		return err
	}
	defer c.Close()
	session, err := c.NewSession(ctx, nil)
	if err != nil {
		return err
	}
	sender, err := session.NewSender(ctx, address, nil)
	if err != nil {
		return err
	}
	receipts := make([]amqp.SendReceipt, len(messages))
	for i, m := range messages {
		m.Header = &amqp.MessageHeader{Durable: true}
		if receipts[i], err = sender.SendWithReceipt(ctx, m, nil); err != nil {
			return err
		}
	}
	for _, r := range receipts {
		if state, err := r.Wait(ctx); err != nil {
			return err
		} else if _, ok := state.(*amqp.StateAccepted); !ok {
			return fmt.Errorf("a message is %v", state)
		}
	}
	return nil
}

// fresh is a name that no earlier run has used: ActiveMQ's queues stay.
func fresh(t *testing.T) string {
	return fmt.Sprintf("%s.%d", strings.ReplaceAll(t.Name(), "/", "."), time.Now().UnixNano())
}

func TestSystemSource(t *testing.T) {
	url := broker(t)
	for _, kind := range []string{"queue", "topic"} {
		t.Run(kind, func(t *testing.T) {
			name := fresh(t)
			o := sourcecheck.Origin{
				Connector: Connector(), Options: map[string]string{"url": url, kind: name},
				Write: func(ctx context.Context, values []string) error {
					messages := make([]*amqp.Message, len(values))
					for i, v := range values {
						messages[i] = &amqp.Message{Data: [][]byte{[]byte(v)}}
					}
					return send(ctx, url, kind+"://"+name, messages...)
				},
			}
			if kind == "topic" { // its messages are kept from the first subscription on
				src, err := openSource(t.Context(), (&sourcecheck.Cluster{Origin: o}).Spec(t))
				if err == nil {
					err = errors.Join(src.(*source).attach(t.Context(), true), src.Close())
				}
				if err != nil {
					t.Fatal(err)
				}
			}
			sourcecheck.Run(t, o)
			if kind == "topic" {
				src, err := openSource(t.Context(), (&sourcecheck.Cluster{Origin: o}).Spec(t))
				if err == nil {
					err = errors.Join(src.(connect.Dropper).Drop(t.Context()), src.Close())
				}
				if err != nil {
					t.Error(err)
				}
			}
		})
	}
}

func TestSystemMessages(t *testing.T) {
	url, name := broker(t), fresh(t)
	large := bytes.Repeat([]byte("0123456789"), 800_000)
	at, kind := time.UnixMilli(1_700_000_000_123), "text/plain"
	if err := send(t.Context(), url, name,
		&amqp.Message{Value: "é", Properties: &amqp.MessageProperties{MessageID: "m1", ContentType: &kind, CreationTime: &at}},
		&amqp.Message{Data: [][]byte{{0, 0xff}}, ApplicationProperties: map[string]any{"key": "k", "i": int64(-5), "b": true, "d": 1.5}},
		&amqp.Message{Value: map[string]any{"a": int32(1), "b": "x"}},
		&amqp.Message{Value: "", ApplicationProperties: map[string]any{"key": "gone"}},
		&amqp.Message{Data: [][]byte{large}},
	); err != nil {
		t.Fatal(err)
	}
	got := sourcecheck.Read(t, sourcecheck.Origin{Connector: Connector(), Options: map[string]string{"url": url, "queue": name}, Table: true}, 5)
	headers := map[string]string{}
	for _, h := range append(got[0].Headers, got[1].Headers...) {
		headers[h.Name] = string(h.Value)
	}
	if string(got[0].Value) != "é" || !got[0].Time.Equal(at) || string(got[1].Value) != "\x00\xff" || string(got[1].Key) != "k" || headers["i"] != "-5" || headers["b"] != "true" ||
		headers["d"] != "1.5" || headers["content_type"] != kind || !strings.Contains(headers["message_id"], "m1") || string(got[2].Value) != `{"a":1,"b":"x"}` || got[3].Value != nil ||
		string(got[3].Key) != "gone" || !bytes.Equal(got[4].Value, large) {
		t.Errorf("got %.1000v", got)
	}
}

func TestSystemSink(t *testing.T) {
	url, name := broker(t), fresh(t)
	rows := map[string]sinkcheck.Row{}
	sinkcheck.Run(t, sinkcheck.Target{
		Connector: Connector(), Options: map[string]string{"url": url, "queue": name}, Rule: sinkcheck.AtLeastOnce,
		Rows: func(ctx context.Context) ([]sinkcheck.Row, error) {
			mark := fresh(t)
			if err := send(ctx, url, name, &amqp.Message{Value: mark}); err != nil {
				return nil, err
			}
			for _, m := range sourcecheck.ReadUntil(t, sourcecheck.Origin{Connector: Connector(), Options: map[string]string{"url": url, "queue": name}}, mark) {
				if delete(rows, string(m.Key)); len(m.Value) > 0 {
					var r sinkcheck.Row
					if err := json.Unmarshal(m.Value, &r); err != nil {
						return nil, err
					}
					rows[string(m.Key)] = r
				}
			}
			out := make([]sinkcheck.Row, 0, len(rows))
			for _, r := range rows {
				out = append(out, r)
			}
			return out, nil
		},
	})
}

func TestRejections(t *testing.T) {
	full := &amqp.Error{Condition: amqp.ErrCondResourceLimitExceeded}
	for _, e := range []*amqp.Error{nil, full, {Condition: amqp.ErrCondInternalError}} {
		if blamesMessage(e) || !connect.IsOutage(rejection(e)) {
			t.Errorf("the rejection %v is not retried", e)
		}
	}
	if !blamesMessage(&amqp.Error{Condition: amqp.ErrCondDecodeError}) {
		t.Error("a malformed message is retried")
	}
}
