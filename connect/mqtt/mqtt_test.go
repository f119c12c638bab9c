package mqtt

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/eclipse/paho.golang/paho"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/test/kit/sinkcheck"
	"github.com/millrace/millrace/test/kit/sourcecheck"
	"github.com/millrace/millrace/test/kit/systems"
)

func broker(t *testing.T) string {
	return systems.Shared(t, "mqtt").Get("MQTT_URL")
}

func publish(ctx context.Context, url string, messages ...*paho.Publish) error {
	o, err := connect.ParseOptions(Connector().Connection, map[string]string{"url": url})
	if err != nil {
		return err
	}
	c, err := dial(ctx, o, paho.ClientConfig{}, &paho.Connect{CleanStart: true}, nil)
	if err != nil {
		return err
	}
	for _, m := range messages {
		m.QoS = 1
		if _, err := c.Publish(ctx, m); err != nil {
			return err
		}
	}
	return c.close()
}

// subscribe has the source's session begin, as messages before it don't come.
func subscribe(t *testing.T, o sourcecheck.Origin) {
	c := &sourcecheck.Cluster{Origin: o}
	src, err := openSource(t.Context(), c.Spec(t))
	if err != nil {
		t.Fatal(err)
	}
	if err := src.(connect.Dropper).Drop(t.Context()); err != nil { // of an earlier run
		t.Fatal(err)
	}
	_ = src.Close()
	if src, err = openSource(t.Context(), c.Spec(t)); err != nil {
		t.Fatal(err)
	}
	if err := src.(*source).subscribe(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := src.Close(); err != nil {
		t.Fatal(err)
	}
}

func TestSystemSource(t *testing.T) {
	url := broker(t)
	o := sourcecheck.Origin{
		Connector: Connector(), Options: map[string]string{"url": url, "topic": "numbers/+, others"},
		Write: func(ctx context.Context, values []string) error {
			messages := make([]*paho.Publish, len(values))
			for i, v := range values {
				messages[i] = &paho.Publish{Topic: "numbers/" + v, Payload: []byte(v)}
			}
			return publish(ctx, url, messages...)
		},
	}
	subscribe(t, o)
	sourcecheck.Run(t, o)
}

func TestSystemMessages(t *testing.T) {
	url := broker(t)
	o := sourcecheck.Origin{Connector: Connector(), Options: map[string]string{"url": url, "topic": "m/#"}, Table: true}
	subscribe(t, o)
	if err := publish(t.Context(), url, &paho.Publish{Topic: "m/old", Payload: []byte("1")}); err != nil {
		t.Fatal(err)
	}
	subscribe(t, o) // which drops what was kept for the other
	large := bytes.Repeat([]byte("0123456789"), 800_000)
	with := func(pairs ...string) *paho.PublishProperties {
		p := &paho.PublishProperties{}
		for i := 0; i < len(pairs); i += 2 {
			p.User.Add(pairs[i], pairs[i+1])
		}
		return p
	}
	if err := publish(t.Context(), url, &paho.Publish{Topic: "m/é", Payload: []byte{0, 0xff}, Properties: with("a", "1", "a", "2")},
		&paho.Publish{Topic: "m", Properties: with("key", "gone")}, &paho.Publish{Topic: "m/l", Payload: large}); err != nil {
		t.Fatal(err)
	}
	got := sourcecheck.Read(t, o, 3)
	if string(got[0].Value) != "\x00\xff" || string(got[0].Key) != "m/é" || fmt.Sprintf("%s", got[0].Headers) != "[{topic m/é} {a 1} {a 2}]" ||
		got[1].Value != nil || string(got[1].Key) != "gone" || !bytes.Equal(got[2].Value, large) {
		for _, r := range got {
			t.Errorf("got %s: %.100q %s", r.Key, r.Value, r.Headers)
		}
	}
}

// TestSystemSink looks at the messages that the broker has retained, which are the rows.
func TestSystemSink(t *testing.T) {
	url := broker(t)
	sinkcheck.Run(t, sinkcheck.Target{
		Connector: Connector(), Options: map[string]string{"url": url, "topic": "rows/{id}", "retain": "true"}, Rule: sinkcheck.AtLeastOnce,
		Rows: func(ctx context.Context) ([]sinkcheck.Row, error) { return retained(ctx, url) },
	})
}

func retained(ctx context.Context, url string) ([]sinkcheck.Row, error) {
	o, err := connect.ParseOptions(Connector().Connection, map[string]string{"url": url})
	if err != nil {
		return nil, err
	}
	var rows []sinkcheck.Row
	var wrong error
	var once sync.Once
	done := make(chan struct{})
	c, err := dial(ctx, o, paho.ClientConfig{OnPublishReceived: []func(paho.PublishReceived) (bool, error){func(p paho.PublishReceived) (bool, error) {
		var r sinkcheck.Row
		if p.Packet.Topic == "end" {
			once.Do(func() { close(done) })
		} else {
			if err := json.Unmarshal(p.Packet.Payload, &r); err != nil {
				wrong = err
			}
			rows = append(rows, r)
		}
		return true, nil
	}}}, &paho.Connect{CleanStart: true}, nil)
	if err != nil {
		return nil, err
	}
	if _, err := c.Subscribe(ctx, &paho.Subscribe{Subscriptions: []paho.SubscribeOptions{{Topic: "rows/+"}}}); err != nil {
		return nil, err
	}
	if _, err := c.Subscribe(ctx, &paho.Subscribe{Subscriptions: []paho.SubscribeOptions{{Topic: "end"}}}); err != nil {
		return nil, err
	}
	if _, err := c.Publish(ctx, &paho.Publish{Topic: "end"}); err != nil { // it comes behind the retained ones
		return nil, err
	}
	select {
	case <-done:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if err := c.close(); err != nil {
		return nil, err
	}
	return rows, wrong
}

func TestWrongOptions(t *testing.T) {
	for topic, ok := range map[string]bool{"a/b": true, "/": true, "é b": true, "": false, "a/+": false, "#": false, strings.Repeat("x", 70000): false} {
		if err := checkTopic(topic); (err == nil) != ok {
			t.Errorf("%.20q: %v", topic, err)
		}
	}
	for filter, ok := range map[string]bool{
		"a": true, "a/+/b": true, "+": true, "#": true, "a/#": true, "/": true, "$share/g/a/#": true, "a/#/b": false, "a+": false, "a/b#": false, "a\x00": false,
	} {
		if err := checkFilter(filter); (err == nil) != ok {
			t.Errorf("%q: %v", filter, err)
		}
	}
}

func TestSystemDescribe(t *testing.T) {
	o := sourcecheck.Origin{Connector: Connector(), Options: map[string]string{"url": broker(t), "topic": "a/b"}}
	src, err := openSource(t.Context(), (&sourcecheck.Cluster{Origin: o}).Spec(t))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := src.Describe(t.Context()); err != nil {
		t.Error(err)
	}
	if err := src.Close(); err != nil {
		t.Error(err)
	}
}

// TestSystemAwkwardTopics checks that a row cannot make the broker close the connection, reach its control topics, or replace another row's retained message.
func TestSystemAwkwardTopics(t *testing.T) {
	w := sourcecheck.OpenWriter(t, Connector(), "c/1", map[string]string{"url": broker(t), "topic": "{a}/{b}", "retain": "true"})
	refused := w.Write("awkward,ok,1", "line\nfeed,x,1", "\u0085,x,1", "$CONTROL,x,1", "a/b,c,1", "+,x,1", "awkward,last,1")
	if want := []string{"line\nfeed", "\u0085", "$CONTROL", "a/b", "+"}; !slices.Equal(refused, want) {
		t.Errorf("refused %q, want %q", refused, want)
	}
}
