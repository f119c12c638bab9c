package coordinator

import (
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// TestLongOutageInLog: a node that is away for a day leaves some lines an hour in the others' logs, with its name; the next outage is told at once.
func TestLongOutageInLog(t *testing.T) {
	d, now, passed := &damper{}, time.Unix(1000, 0), 0
	for range 24 * 3600 / 5 {
		now = now.Add(5 * time.Second)
		if d.pass("dial tcp 10.0.0.3:"+now.Format("0405")+": i/o timeout", now) {
			passed++
		}
	}
	if passed < 24*6 || passed > 24*6+10 {
		t.Errorf("%d lines of a day", passed)
	}
	if now = now.Add(time.Hour); !d.pass("dial tcp 10.0.0.3:1: i/o timeout", now) || d.pass("dial tcp 10.0.0.3:2: i/o timeout", now) || !d.pass("dial tcp 10.0.0.3:3: i/o timeout", now.Add(repeatEvery)) {
		t.Error("a new outage isn't told as one")
	}

	var out strings.Builder
	l := newRaftLogger(slog.New(slog.NewTextHandler(&out, nil)), func(s string) string { return strings.ReplaceAll(s, "7fc785", "db3") })
	l.Error("failed to heartbeat to", "peer", raft.ServerID("7fc785"), "error", errors.New("no way to 7fc785"), "target", raft.Server{ID: "7fc785"}, "term", 7)
	if s := out.String(); strings.Contains(s, "7fc785") || strings.Count(s, "db3") != 3 || !strings.Contains(s, "term=7") {
		t.Errorf("the log has %s", s)
	}
}
