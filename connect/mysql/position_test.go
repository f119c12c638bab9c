package mysql

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/record"
)

func TestPositions(t *testing.T) {
	const uuid = "3e11fa47-71ca-11e1-9e33-c80aa9429562"
	for text, want := range map[string]position{
		// Release 0.2.0 stored these.
		"0-1-22,1-2-5": {gtids: "0-1-22,1-2-5", hasGTIDs: true}, uuid + ":1-5": {gtids: uuid + ":1-5", hasGTIDs: true}, `{"at":"","whole":true}`: {hasGTIDs: true},
		"a:b.000003:1540@" + uuid:              {coordinates: coordinates{"a:b.000003", 1540}, server: uuid},
		`{"at":"b.000001:4@x=","after":["a"]}`: {coordinates: coordinates{"b.000001", 4}, server: "x="},

		"b.000001:4@x= created=7 gtids= xa=a,b": {coordinates{"b.000001", 4}, "x=", 7, "", true, []string{"a", "b"}},
	} {
		got, err := parsePosition(text)
		if err != nil || !reflect.DeepEqual(got, want) || got.created != 0 && got.String() != text {
			t.Errorf("%s is read as %#v, %v", text, got, err)
		}
	}
	for _, text := range []string{"{", "x@y", "b.1:4@x created=no"} {
		if _, err := parsePosition(text); err == nil {
			t.Errorf("%s is accepted", text)
		}
	}
	ordered := []coordinates{{}, {"b.000009", 900}, {"b.000010", 4}, {"b.000010", 5}, {"b.999999", 4}, {"b.1000000", 4}}
	for i := range ordered {
		for j := range ordered {
			if ordered[i].before(ordered[j]) != (i < j) {
				t.Errorf("%v before %v: %v", ordered[i], ordered[j], i >= j)
			}
		}
	}
}

// recorder notes what a capture does to its only table. It ends the capture once the table is complete and idle.
type recorder struct {
	connect.TableIntake // nil, so that any other call fails the test
	calls               []string
	state               tableState
	idle                bool
}

var errIdle = errors.New("the table is idle")

func (r *recorder) Table(int) connect.TableIntake { return r }
func (r *recorder) Savepoint() func() error       { return func() error { return nil } }
func (r *recorder) Behind(time.Duration)          {}
func (r *recorder) Follow()                       {}
func (r *recorder) EndSnapshot()                  { r.calls = append(r.calls, "end") }
func (r *recorder) SetState(state string) {
	r.state = tableState{}
	_ = json.Unmarshal([]byte(state), &r.state) // otherwise the test does not end
}

func (r *recorder) Send(_ context.Context, records ...connect.Record) error {
	for _, rec := range records {
		r.calls, r.idle = append(r.calls, string(rec.Value)), r.idle || strings.Contains(string(rec.Value), "changed")
	}
	return nil
}

func (r *recorder) Reached(context.Context, string) error {
	if r.idle && r.state.Definition != nil && r.state.Snapshot == nil {
		return errIdle
	}
	return nil
}

func TestSystemPositionsOfReleaseBf9dab99(t *testing.T) { onBoth(t, testOldPositions) }

func testOldPositions(t *testing.T, given map[string]string, c *conn) {
	given["table"] = "t"
	o, err := connect.ParseOptions(slices.Concat(Connector().Connection, sourceOptions), given)
	if err != nil {
		t.Fatal(err)
	}
	ask(t, c, "CREATE TABLE t (k VARCHAR(9) CHARSET latin1, n INT, PRIMARY KEY (k, n))")
	ask(t, c, "INSERT INTO t VALUES ('a', 1), ('é', 1), ('é', 2)")
	var at string
	if strings.Contains(ask(t, c, "SELECT version()"), "MariaDB") {
		at = ask(t, c, "SELECT @@gtid_binlog_pos")
	} else {
		end := strings.Split(ask(t, c, "SHOW BINARY LOG STATUS"), "|")
		at = end[0] + ":" + end[1] + "@" + ask(t, c, "SELECT @@server_uuid")
	}
	ask(t, c, "INSERT INTO t VALUES ('changed', 1)")
	for stored, want := range map[string]string{
		at: `{"k":"changed","n":1}`,
		fmt.Sprintf(`{"at":%q,"after":["é","1"]}`, at): `{"k":"changed","n":1} {"k":"é","n":2} end`,
	} {
		capture, err := Connector().OpenCapture(t.Context(), connect.CaptureSpec{ID: "cluster/1", Options: o, Log: slog.Default(), Tables: []connect.CapturedTable{{
			Name: "t", Options: o, Columns: record.Schema{{Name: "k", Type: record.Text}, {Name: "n", Type: record.BigInt}}, Key: []string{"k", "n"}, Position: stored,
		}}})
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		r := &recorder{}
		if err = capture.Read(ctx, r); !errors.Is(err, errIdle) || r.state.Stale != "" {
			t.Errorf("from %s: %v, %+v", stored, err, r.state)
		}
		cancel()
		expect(t, strings.Join(r.calls, " "), want)
	}
}
