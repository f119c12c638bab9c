package nats

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/test/kit/sinkcheck"
	"github.com/millrace/millrace/test/kit/sourcecheck"
	"github.com/millrace/millrace/test/kit/systems"
)

func connected(t *testing.T) (string, jetstream.JetStream) {
	url := systems.Shared(t, "nats").Get("NATS_URL")
	conn, err := nats.Connect(url, nats.MaxReconnects(-1))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(conn.Close)
	js, err := jetstream.New(conn)
	if err != nil {
		t.Fatal(err)
	}
	return url, js
}

// add makes a new stream, whose subjects begin with its name.
func add(t *testing.T, js jetstream.JetStream, c jetstream.StreamConfig) string {
	c.Name = strings.ReplaceAll(t.Name(), "/", "-")
	c.Subjects = []string{c.Name + ".>"}
	_ = js.DeleteStream(t.Context(), c.Name)
	if _, err := js.CreateStream(t.Context(), c); err != nil {
		t.Fatal(err)
	}
	return c.Name
}

func publish(ctx context.Context, js jetstream.JetStream, subject string, values ...string) error {
	for _, v := range values {
		if _, err := js.PublishAsync(subject, []byte(v)); err != nil {
			return err
		}
	}
	select {
	case <-js.PublishAsyncComplete():
	case <-ctx.Done():
	}
	return ctx.Err()
}

func TestSystemSource(t *testing.T) {
	url, js := connected(t)
	for _, by := range []string{"stream", "subject"} {
		t.Run(by, func(t *testing.T) {
			name := add(t, js, jetstream.StreamConfig{})
			options := map[string]string{"url": url, "stream": name}
			if by == "subject" {
				options = map[string]string{"url": url, "subject": name + ".a.*"}
			}
			sourcecheck.Run(t, sourcecheck.Origin{
				Connector: Connector(), Options: options, Exactly: true,
				Write: func(ctx context.Context, values []string) error {
					if by == "subject" { // others' messages between them
						if err := publish(ctx, js, name+".b", "other"); err != nil {
							return err
						}
					}
					return publish(ctx, js, name+".a.1", values...)
				},
			})
		})
	}
}

func TestSystemMessages(t *testing.T) {
	url, js := connected(t)
	name := add(t, js, jetstream.StreamConfig{})
	large := bytes.Repeat([]byte("0123456789"), 90_000)
	for _, m := range []*nats.Msg{
		{Subject: name + ".é", Data: []byte("é")}, {Subject: name + ".b"},
		{Subject: name + ".c", Data: []byte{0, 0xff}, Header: nats.Header{"Trace": {"1", "2"}, "key": {"%0Aa%25"}}},
		{Subject: name + ".d", Header: nats.Header{"key": {"gone"}}}, {Subject: name + ".e", Data: large},
	} {
		if _, err := js.PublishMsg(t.Context(), m); err != nil {
			t.Fatal(err)
		}
	}
	got := sourcecheck.Read(t, sourcecheck.Origin{Connector: Connector(), Options: map[string]string{"url": url, "stream": name}, Table: true}, 5)
	if string(got[0].Value) != "é" || string(got[0].Key) != name+".é" || got[0].Time.IsZero() || got[2].Value == nil || string(got[2].Value) != "\x00\xff" ||
		string(got[2].Key) != "\na%" || fmt.Sprintf("%s", got[2].Headers) != "[{subject "+name+".c} {Trace 1,2}]" || got[3].Value != nil ||
		string(got[3].Key) != "gone" || !bytes.Equal(got[4].Value, large) {
		t.Errorf("got %.1000v", got)
	}
}

// TestSystemGone: messages that are deleted before they were read are told, not skipped.
func TestSystemGone(t *testing.T) {
	url, js := connected(t)
	name := add(t, js, jetstream.StreamConfig{MaxMsgs: 10})
	values := make([]string, 50)
	if err := publish(t.Context(), js, name+".a", values...); err != nil {
		t.Fatal(err)
	}
	o, err := connect.ParseOptions(append(Connector().Connection, Connector().Source...), map[string]string{"url": url, "stream": name})
	if err != nil {
		t.Fatal(err)
	}
	src, err := openSource(t.Context(), connect.SourceSpec{Name: "clicks", Options: o})
	if err != nil {
		t.Fatal(err)
	}
	defer src.Close()
	err = src.Read(t.Context(), connect.Positions{name: "30"}, &sourcecheck.Cluster{})
	want := "messages 31 to 40 of stream " + name + " were deleted before they were read; ALTER STREAM clicks RESUME WITH (start = 'earliest') continues with the oldest remaining message"
	if fmt.Sprint(err) != want || connect.IsOutage(err) {
		t.Errorf("%v\nwant %s", err, want)
	}
}

// TestSystemAnew: a stream that was deleted and made again isn't taken for the one that was read, however many messages it has.
func TestSystemAnew(t *testing.T) {
	url, js := connected(t)
	o, err := connect.ParseOptions(append(Connector().Connection, Connector().Source...), map[string]string{"url": url, "stream": t.Name()})
	if err != nil {
		t.Fatal(err)
	}
	for _, messages := range []int{0, 3, 50} {
		name := add(t, js, jetstream.StreamConfig{})
		if err := publish(t.Context(), js, name+".a", make([]string, messages)...); err != nil {
			t.Fatal(err)
		}
		src, err := openSource(t.Context(), connect.SourceSpec{Name: "clicks", Options: o})
		if err != nil {
			t.Fatal(err)
		}
		err = src.Read(t.Context(), connect.Positions{name: "30", createdSplit: "2020-01-01T00:00:00Z"}, &sourcecheck.Cluster{})
		want := "stream " + name + " was recreated or lost data after its message 30 was read; ALTER STREAM clicks RESUME WITH (start = 'earliest') reads it from the beginning"
		if fmt.Sprint(err) != want || connect.IsOutage(err) {
			t.Errorf("%d messages: %v\nwant %s", messages, err, want)
		}
		if err := src.Close(); err != nil {
			t.Error(err)
		}
	}
}

func TestSystemSink(t *testing.T) {
	url, js := connected(t)
	name := add(t, js, jetstream.StreamConfig{})
	rows := map[string]sinkcheck.Row{}
	next := uint64(1)
	sinkcheck.Run(t, sinkcheck.Target{
		Connector: Connector(), Options: map[string]string{"url": url, "subject": name + ".{id}"}, Rule: sinkcheck.AtLeastOnce,
		Rows: func(ctx context.Context) ([]sinkcheck.Row, error) {
			s, err := js.Stream(ctx, name)
			if err != nil {
				return nil, err
			}
			info, err := s.Info(ctx)
			if err != nil {
				return nil, err
			}
			ids := map[string]bool{}
			for ; next <= info.State.LastSeq; next++ {
				m, err := s.GetMsg(ctx, next)
				if err != nil {
					return nil, err
				}
				id := m.Header.Get(jetstream.MsgIDHeader)
				if ids[id] {
					return nil, errors.New("message " + id + " is there twice")
				}
				ids[id] = true
				var r sinkcheck.Row
				if delete(rows, m.Header.Get("key")); len(m.Data) > 0 {
					if err := json.Unmarshal(m.Data, &r); err != nil {
						return nil, err
					}
					rows[m.Header.Get("key")] = r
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

func TestEscape(t *testing.T) {
	for key, want := range map[string]string{"": "", "a b": "a b", " a ": "%20a%20", "50%": "50%25", "é\r\n": "é%0D%0A", `["a","b"]`: `["a","b"]`} {
		if got := escape(key); got != want || unescape(got) != key {
			t.Errorf("%q: %q, and back %q", key, got, unescape(got))
		}
	}
	for subject, ok := range map[string]bool{"a": true, "a.é-1.b": true, "": false, "a..b": false, "a.": false, "a b": false, "a.*": false, "a.>": false} {
		if err := checkSubject(subject); (err == nil) != ok {
			t.Errorf("%q: %v", subject, err)
		}
	}
}

// TestSystemAwkwardSubjects checks that a row cannot call JetStream's API or make the server close the connection.
func TestSystemAwkwardSubjects(t *testing.T) {
	url, js := connected(t)
	name := add(t, js, jetstream.StreamConfig{})
	w := sourcecheck.OpenWriter(t, Connector(), "c/1", map[string]string{"url": url, "subject": "{a}.{b}"})
	long := strings.Repeat("x", 5000)
	refused := w.Write(name+",first,1", "$JS.API.STREAM.PURGE,"+name+",1", long+",x,1", "unstored,x,1", name+",last,1")
	if want := []string{"$JS.API.STREAM.PURGE", long, "unstored"}; !slices.Equal(refused, want) {
		t.Errorf("refused %.50q, want %.50q", refused, want)
	}
	if stream, err := js.Stream(t.Context(), name); err != nil || stream.CachedInfo().State.Msgs != 2 {
		t.Errorf("the stream does not have the other two rows: %v", err)
	}
}

// TestSystemSubjectOfAnotherStream checks that a subject which would never deliver a message is rejected.
func TestSystemSubjectOfAnotherStream(t *testing.T) {
	url, js := connected(t)
	name := add(t, js, jetstream.StreamConfig{})
	c := sourcecheck.Cluster{Origin: sourcecheck.Origin{Connector: Connector(), Options: map[string]string{"url": url, "subject": name + ".a, elsewhere.b"}}}
	src, err := openSource(t.Context(), c.Spec(t))
	if err != nil {
		t.Fatal(err)
	}
	defer src.Close()
	if _, err := src.Describe(t.Context()); !strings.Contains(fmt.Sprint(err), `does not store subject "elsewhere.b"`) {
		t.Error(err)
	}
}

// TestChangedCreationTime checks that a server which resets a stream's creation time does not stop the source.
func TestChangedCreationTime(t *testing.T) {
	created := time.Unix(2000, 0)
	for first, stops := range map[int64]bool{1000: false, 3000: true} {
		r := reader{source: &source{name: "s"}, to: &sourcecheck.Cluster{}, created: "earlier", last: 5, begun: true}
		err := r.same(&jetstream.StreamInfo{Created: created, State: jetstream.StreamState{Msgs: 8, LastSeq: 8, FirstTime: time.Unix(first, 0)}})
		if (err != nil) != stops {
			t.Errorf("first message at %d: %v", first, err)
		}
	}
}
