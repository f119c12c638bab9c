package topics

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/fault"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
)

func TestExecuteWithParameters(t *testing.T) {
	n := start(t)
	n.SQL("CREATE TABLE notes (id INTEGER PRIMARY KEY, body TEXT, at TIMESTAMPTZ, tags TEXT[], price NUMERIC)")
	execute := func(sql string, parameters ...*millracev1.Value) (rows []string, _ error) {
		stream, err := millracev1.NewSqlClient(n.grpc(t)).Execute(t.Context(), &millracev1.ExecuteRequest{Sql: sql, Parameters: parameters})
		for err == nil {
			var resp *millracev1.ExecuteResponse
			resp, err = stream.Recv()
			for _, row := range resp.GetRows().GetRows() {
				rows = append(rows, row.Values[0].GetText())
			}
		}
		if errors.Is(err, io.EOF) {
			err = nil
		}
		return rows, err
	}
	text := func(s string) *millracev1.Value { return &millracev1.Value{Kind: &millracev1.Value_Text{Text: s}} }
	id, at := &millracev1.Value{Kind: &millracev1.Value_Bigint{Bigint: 7}}, &millracev1.Value{Kind: &millracev1.Value_TimestamptzUs{TimestamptzUs: 1e6}}
	const body = "'); DROP TABLE notes; --"
	rows, err := execute("BEGIN; INSERT INTO notes VALUES ($1, $2, $3, $4, $5); UPDATE notes SET price = $6 WHERE id = $1; COMMIT; SELECT body FROM notes WHERE id = $1",
		id, text(body), at, text("{a,b}"), &millracev1.Value{}, text("1.50"))
	if err != nil || len(rows) != 1 || rows[0] != body {
		t.Fatalf("got %q, %v", rows, err)
	}
	n.expect("SELECT id, at, tags, price FROM notes", "[[7 1970-01-01 00:00:01+00 {a,b} 1.50]]")
	if rows, err := execute("SELECT body FROM notes WHERE id = $1", text("7")); err != nil || len(rows) != 1 {
		t.Errorf("text for an integer: got %q, %v", rows, err)
	}
	for want, parameter := range map[string]*millracev1.Value{"$2": id, "0x00": text("a\x00")} {
		if _, err := execute("SELECT $1::text, $2::text", parameter); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want an error about %s", err, want)
		}
	}
}

// A consumer whose stored offset is ahead, as after a restore, would otherwise miss the records up to it.
func TestReadBeyondTheEnd(t *testing.T) {
	n := start(t)
	n.SQL("CREATE STREAM s (id BIGINT) WITH (partitions = 1); INSERT INTO s VALUES (1), (2)")
	read := func(offset uint64, follow bool) error {
		req := &millracev1.ReadRequest{Stream: "s", Follow: follow, Positions: []*millracev1.Position{{Offset: offset}}}
		stream, err := millracev1.NewLogClient(n.grpc(t)).Read(t.Context(), req)
		if err == nil {
			_, err = stream.Recv()
		}
		return err
	}
	if err := read(2, false); !errors.Is(err, io.EOF) {
		t.Errorf("a read from the end gives %v", err)
	}
	for _, follow := range []bool{false, true} {
		if err := read(3, follow); !fault.HasReason(fault.FromGRPC(err), "OFFSET_OUT_OF_RANGE") {
			t.Errorf("follow = %v: got %v", follow, err)
		}
	}
}
