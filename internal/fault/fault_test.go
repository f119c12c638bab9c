package fault

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// Errors of calls between nodes: what the other node says stays as it is, and what gRPC says becomes what a caller can act on.
func TestFromGRPC(t *testing.T) {
	for _, c := range []struct {
		err  error
		kind Kind
		text string
	}{
		{New(Denied, "not yours").GRPCStatus().Err(), Denied, "not yours"},
		{status.Error(codes.Unavailable, "EOF"), Unavailable, "was interrupted: EOF; retry"},
		{status.Error(codes.Canceled, "context canceled"), Canceled, "context canceled"},
		{status.Error(codes.Canceled, "stream terminated by RST_STREAM with error code: CANCEL"), Unavailable, "timed out; retry"},
		{status.Error(codes.DeadlineExceeded, "stream terminated by RST_STREAM with error code: CANCEL"), Deadline, "within the time limit"},
		{status.Error(codes.ResourceExhausted, "grpc: received message larger than max (9 vs. 8)"), TooLarge, "--max-message"},
	} {
		if err := FromGRPC(c.err); KindOf(err) != c.kind || !strings.Contains(err.Error(), c.text) {
			t.Errorf("%v: %v, of kind %v; want %q, %v", c.err, err, KindOf(err), c.text, c.kind)
		}
	}
}

// A status can be encoded, and keeps its kind and SQLSTATE, although its error quotes bytes that are not UTF-8.
func TestStatusWithInvalidUTF8(t *testing.T) {
	const quoted = "value a\xffé"
	own := SQL(Invalid, "22P02", quoted)
	for name, c := range map[string]struct {
		status   *status.Status
		kind     Kind
		sqlState string
	}{
		"unconverted": {status.Convert(own), Invalid, "22P02"},
		"own":         {Status(own), Invalid, "22P02"},
		"wrapped":     {Status(fmt.Errorf("%s: %w", quoted, New(NotFound, "no such row"))), NotFound, "42704"},
		"plain":       {Status(errors.New(quoted)), Internal, "XX000"},
		"canceled":    {Status(fmt.Errorf("%s: %w", quoted, context.Canceled)), Canceled, "57014"},
		"remote":      {Status(fmt.Errorf("%s: %w", quoted, SQL(Exists, "23505", "duplicate key").GRPCStatus().Err())), Exists, "23505"},
	} {
		if _, err := proto.Marshal(c.status.Proto()); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		if e := FromStatus(c.status); e.Kind != c.kind || e.SQLState != c.sqlState || !strings.HasPrefix(e.Message, "value a\ufffdé") {
			t.Errorf("%s: got %q, %v, %s; want %v, %s", name, e.Message, e.Kind, e.SQLState, c.kind, c.sqlState)
		}
	}
}
