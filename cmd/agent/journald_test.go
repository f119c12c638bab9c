package agent

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"
)

func TestJournalEntry(t *testing.T) {
	for line, want := range map[string]string{
		`{"__CURSOR":"c1","__REALTIME_TIMESTAMP":"1797933600123456","_BOOT_ID":"b","PRIORITY":"3","SYSLOG_IDENTIFIER":"nginx","_HOSTNAME":"web1","_PID":"7","_SYSTEMD_UNIT":"nginx.service","MESSAGE":"größer\nzwei","ORDER":"12"}`: `{"time":"2026-12-22T10:00:00.123456Z","severity":"err","service":"nginx","host":"web1","message":"größer\nzwei","attributes":{"process.pid":"7","systemd.unit":"nginx.service","ORDER":"12"}}`,
		`{"__CURSOR":"c1","__REALTIME_TIMESTAMP":"1797933600000000","_SYSTEMD_UNIT":"a.service","MESSAGE":[104,255,105],"A":["x","y"],"B":null}`:                                                                                    `{"time":"2026-12-22T10:00:00.000000Z","service":"a","host":"here","message":"h�i","attributes":{"systemd.unit":"a.service","A":"x\ny"}}`,
		`{"__CURSOR":"c1","__REALTIME_TIMESTAMP":"1797933600000000","SYSLOG_IDENTIFIER":"dockerd","CONTAINER_NAME":"shop","MESSAGE":"m"}`:                                                                                           `{"time":"2026-12-22T10:00:00.000000Z","service":"shop","host":"here","message":"m"}`,
	} {
		e, cursor, err := journalEntry([]byte(line), "here")
		if err != nil || cursor != "c1" {
			t.Fatalf("%s: cursor %q, %v", line, cursor, err)
		}
		if got := string(e.record(formatText)); got != want {
			t.Errorf("%s\ngot  %s\nwant %s", line, got, want)
		}
	}
	if _, _, err := journalEntry([]byte("Hint: you may not see all"), "here"); err == nil {
		t.Error("what is no JSON is an entry")
	}
}

// TestJournal: an agent that is started again goes on behind the last entry that reached its disk, also after journalctl has ended.
func TestJournal(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("it has no journal")
	}
	program := filepath.Join(t.TempDir(), "journalctl")
	// It prints the entry behind the cursor that it is given, and ends, as it does when the journal's service restarts.
	text := `#!/bin/sh
n=0
for a; do case $a in --after-cursor=*) n=${a#--after-cursor=};; esac; done
[ $n -ge 3 ] && exec sleep 1000
n=$((n+1))
echo "{\"__CURSOR\":\"$n\",\"__REALTIME_TIMESTAMP\":\"1797933600000000\",\"MESSAGE\":\"entry $n\"}"
`
	if err := os.WriteFile(program, []byte(text), 0o700); err != nil {
		t.Fatal(err)
	}
	q := opened(t, t.TempDir())
	ctx, cancel := context.WithCancel(t.Context())
	in := &journald{program: program, agent: &Config{}, out: &output{q: q, log: slog.New(slog.DiscardHandler)}}
	ended := make(chan error, 1)
	go func() { ended <- in.run(ctx) }()
	s := &script{t: t, q: q}
	s.await("entry 1", "entry 2", "entry 3")
	cancel()
	if err := <-ended; err != nil {
		t.Error(err)
	}
}

func TestRemovedJournalEntriesAreLogged(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("it has no journal")
	}
	const oldest = `echo '{"__CURSOR":"s=new;i=1;b=7;m=5","MESSAGE":"oldest"}'; exec sleep 1000`
	for _, c := range []struct {
		script, cursor string
		warns          bool
	}{{oldest, "s=old;i=9;b=7;m=5", false}, {oldest, "s=old;i=8;b=7;m=4", true}, {"exit 0", "s=old;i=8;b=7;m=4", true}, {"exit 1", "s=old;i=8;b=7;m=4", false}} {
		var log strings.Builder
		in := &journald{program: filepath.Join(t.TempDir(), "journalctl"), agent: &Config{}, out: &output{log: slog.New(slog.NewTextHandler(&log, nil))}}
		if err := os.WriteFile(in.program, []byte("#!/bin/sh\n"+c.script), 0o700); err != nil {
			t.Fatal(err)
		}
		if in.checkCursor(t.Context(), c.cursor); (log.Len() > 0) != c.warns {
			t.Errorf("%+v: the log is %q", c, &log)
		}
	}
}

func TestEntriesRemovedDuringAPauseAreLogged(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("it has no journal")
	}
	var log strings.Builder
	q := opened(t, t.TempDir())
	in := &journald{program: filepath.Join(t.TempDir(), "journalctl"), agent: &Config{}, out: &output{q: q, log: slog.New(slog.NewTextHandler(&log, nil))}}
	if err := os.WriteFile(in.program, []byte("#!/bin/sh\nexit 0"), 0o700); err != nil { // the journal is empty
		t.Fatal(err)
	}
	q.mu.Lock()
	time.AfterFunc(2*journalPause, q.mu.Unlock)
	if err := in.take(t.Context(), []byte(`{"__CURSOR":"s=old;i=8;b=7;m=4","MESSAGE":"last"}`)); err != nil || !strings.Contains(log.String(), "no longer has") {
		t.Errorf("%v; the log is %q", err, &log)
	}
}
