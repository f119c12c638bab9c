// Package driver is the frame of a client's program: it reads a request a line and writes an answer a line, as ../README.md tells.
package driver

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"time"
)

// Record is a record as all clients can say it; a nil key or value is Kafka's null.
type Record struct {
	Offset    int64             `json:"offset"`
	Timestamp int64             `json:"timestamp,omitempty"` // Unix milliseconds; 0 when sending: the time of sending
	Key       *string           `json:"key"`
	Value     *string           `json:"value"`
	Headers   map[string]string `json:"headers,omitempty"`
}

// Request has the fields that its verb needs.
type Request struct {
	Do          string            `json:"do"`
	Topic       string            `json:"topic"`
	Group       string            `json:"group"`
	Protocol    string            `json:"protocol"` // of the group: "classic" or "consumer"
	Codec       string            `json:"codec"`
	Transaction string            `json:"transaction"` // "commit", "abort" or none
	Records     []Record          `json:"records"`
	Count       int               `json:"count"`
	Time        *int64            `json:"time"`
	Committed   bool              `json:"committed"`
	Partitions  int32             `json:"partitions"`
	Configs     map[string]string `json:"configs"`
}

// Verbs are what a client can do. Join runs until its context ends, and emits records whose offsets are committed.
type Verbs struct {
	Answer map[string]func(context.Context, Request) (any, error)
	Join   func(ctx context.Context, r Request, emit func([]Record)) error
}

const patience = 50 * time.Second // for one request

// Serve answers standard input's requests until it ends.
func Serve(v Verbs) {
	in, out := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	for {
		var r Request
		if err := in.Decode(&r); err != nil {
			return
		}
		if r.Do == "join" {
			// The member leaves when its input ends.
			ctx, leave := context.WithCancel(context.Background())
			go func() {
				in.Decode(&r)
				leave()
			}()
			emit := func(records []Record) { out.Encode(map[string]any{"records": records}) }
			if err := v.Join(ctx, r, emit); err != nil && !errors.Is(err, context.Canceled) {
				out.Encode(map[string]any{"error": err.Error()})
			}
			return
		}
		out.Encode(answer(v, r))
	}
}

func answer(v Verbs, r Request) any {
	f, ok := v.Answer[r.Do]
	if !ok {
		return map[string]any{"cannot": r.Do}
	}
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	result, err := f(ctx, r)
	switch {
	case errors.Is(err, errors.ErrUnsupported):
		return map[string]any{"cannot": r.Do}
	case err != nil:
		return map[string]any{"error": fmt.Sprint(err)}
	case result == nil:
		return map[string]any{}
	}
	return result
}

// Bytes is a key or value as clients want it: nil for null, else never nil.
func Bytes(s *string) []byte {
	if s == nil {
		return nil
	}
	return append([]byte{}, *s...)
}

// Text is the reverse of Bytes.
func Text(b []byte) *string {
	if b == nil {
		return nil
	}
	s := string(b)
	return &s
}
