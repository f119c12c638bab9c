package agent

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/klauspost/compress/zlib"
)

func TestGELFMessages(t *testing.T) {
	now := time.Date(2026, 12, 20, 12, 0, 0, 0, time.UTC)
	for _, c := range []struct{ format, message, want string }{
		{formatText, `{"version":"1.1","host":"web1","short_message":"boom","full_message":"boom\n\tat main","timestamp":1766248384.123456,"level":3,"_app":"shop","_user":{"id":7},"_gone":null}`,
			`{"time":"2025-12-20T16:33:04.123456Z","severity":"err","service":"shop","host":"web1","message":"boom\n\tat main","attributes":{"user":{"id":7}}}`},
		{formatText, `{"host":"web1","short_message":"boom","full_message":"Traceback","timestamp":"1766248384"}`,
			`{"time":"2025-12-20T16:33:04.000000Z","host":"web1","message":"boom","attributes":{"full_message":"Traceback"}}`},
		{formatText, `no GELF`, `{"time":"2026-12-20T12:00:00.000000Z","host":"10.0.0.1","message":"no GELF"}`},
		{formatJSON, `{"host":"web1","short_message":"hi","level":6,"_n":1}`,
			`{"time":"2026-12-20T12:00:00.000000Z","host":"web1","severity":"info","n":1,"message":"hi"}`},
	} {
		if got := string(gelfEvent([]byte(c.message), "10.0.0.1", now).record(c.format)); got != c.want {
			t.Errorf("%s\ngot  %s\nwant %s", c.message, got, c.want)
		}
	}
}

// TestGELFChunks: a message is whole when all of its datagrams have come, in any order and some twice, and memory is bounded where they don't.
func TestGELFChunks(t *testing.T) {
	var c chunks
	now := time.Now()
	chunk := func(id string, number, count byte, text string) []byte {
		return append(append([]byte("\x1e\x0f"+id), number, count), text...)
	}
	var zipped bytes.Buffer
	z := zlib.NewWriter(&zipped)
	fmt.Fprint(z, "abc")
	z.Close()
	whole := zipped.String()
	for _, d := range [][]byte{chunk("12345678", 1, 2, whole[4:]), chunk("12345678", 1, 2, "twice"), chunk("87654321", 0, 2, "another"), chunk("12345678", 7, 2, "wrong")} {
		if got := c.add(d, "a", now); got != nil {
			t.Errorf("%q came too early", got)
		}
	}
	if got := string(inflated(c.add(chunk("12345678", 0, 2, whole[:4]), "a", now))); got != "abc" {
		t.Errorf("got %q", got)
	}
	if got := string(inflated(c.add([]byte("plain"), "a", now))); got != "plain" {
		t.Errorf("got %q", got)
	}
	for i := range 3 * maxChunked {
		c.add(chunk(fmt.Sprintf("%08d", i), 0, 2, "begun"), "a", now)
	}
	if len(c.begun) > maxChunked {
		t.Errorf("%d messages wait for their rest", len(c.begun))
	}
}

func TestGELFLossesAreCounted(t *testing.T) {
	var c chunks
	now := time.Now()
	c.add([]byte("\x1e\x0fmessage1\x00\x02a"), "here", now)
	if c.add([]byte("\x1e\x0fmessage2\x00\x02b"), "here", now.Add(2*chunkWait)); c.lost != 1 {
		t.Errorf("%d incomplete messages were counted", c.lost)
	}
	message := `{"short_message":"m","_nul":"\u0000","_large":"` + strings.Repeat("x", maxEvent) + `"}`
	if got := string(gelfEvent([]byte(message), "here", now).record(formatText)); !strings.HasSuffix(got, `{"nul":"\ufffd","dropped_fields":1}}`) {
		t.Errorf("got %.200s", got)
	}
}
