package agent

import (
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"testing"
	"time"
)

var allLogs = FileInput{Paths: []string{"logs/*.log"}}

func TestRemovedDirectory(t *testing.T) {
	w := newWorld(t, FileInput{Paths: []string{"pods/*/*/*.log"}})
	w.write("pods/a/c/0.log", "a1\n")
	w.write("pods/b/c/0.log", "b1\n")
	w.settle()
	w.remove("pods/a")
	w.settle()
	w.stop()
	w.write("pods/b/c/0.log", "b2\n")
	w.rename("pods/b/c/0.log", "pods/b/c/0.log.20261226-100000")
	w.write("pods/b/c/0.log", "b3\n")
	w.expect("a1", "b1", "b2", "b3")
	w.remove("pods/b")
	w.settle()
	for key, stored := range w.queue.allPositions() {
		if strings.HasPrefix(key, fileKeyPrefix) {
			t.Errorf("a stale position remains: %s", stored)
		}
	}
}

func TestRenamedFileIsFollowedWhileItExists(t *testing.T) {
	for _, to := range []string{"logs/a.log.1", "logs/anything", "logs/old/a.log.1", "elsewhere/a"} {
		w := newWorld(t, allLogs)
		f := w.open("logs/a.log", os.O_APPEND)
		w.writeTo(f, "1\n")
		w.settle()
		w.rename("logs/a.log", to)
		w.settle()
		w.writeTo(f, "2\n")
		w.run(2 * closeIdle)
		w.writeTo(f, "3\n")
		w.settle()
		w.stop()
		w.writeTo(f, "4 without a newline")
		w.expect("1", "2", "3", "4 without a newline")
	}
}

func TestFromEnd(t *testing.T) {
	w := newWorld(t, FileInput{Paths: []string{"logs/*.log"}, From: "end"})
	w.write("logs/a.log", "history\n")
	w.write("logs/a.log.1", "history\n")
	w.write("logs/quiet.log", "history\n")
	w.write("logs/partial.log", "history\nfirst half")
	w.run(time.Second)
	w.stop()
	w.write("logs/a.log", "while stopped\n")
	w.settle()
	w.write("logs/new.log", "new 1\nnew 2\n")
	w.settle()
	w.write("logs/partial.log", ", second half\n")
	w.expect("while stopped", "new 1", "new 2", "first half, second half")

	// A pattern that is added later has its own first scan.
	w.write("more/b.log", "history\n")
	w.cfg.Paths = append(w.cfg.Paths, w.path("more/*.log"))
	w.settle()
	w.write("more/b.log", "more\n")
	w.expect("while stopped", "new 1", "new 2", "first half, second half", "more")
}

func TestSimilarNamesAreNotRotatedFiles(t *testing.T) {
	for _, cfg := range []FileInput{
		{Paths: []string{"logs/*.log"}, Exclude: []string{"app-2.log", "**/logs/app.2*.log", "app-20261226.log"}},
		{Paths: []string{"logs/app.log"}, Exclude: []string{"app-20261226.log"}},
	} {
		w := newWorld(t, cfg)
		w.write("logs/app.log", "1\n")
		w.settle()
		w.stop()
		for _, name := range []string{"app-2.log", "app.2.log", "app-20261226.log"} {
			w.write("logs/"+name, "unwanted\n")
		}
		w.rename("logs/app.log", "logs/app.log.1")
		w.write("logs/app.log", "2\n")
		w.expect("1", "2")
	}
}

func TestEqualLogsAreBothSent(t *testing.T) {
	w := newWorld(t, allLogs)
	w.write("logs/app.log", "started\n")
	w.settle()
	w.write("logs/app-2.log", "started\n")
	w.write("logs/other.log", "started\n")
	w.expect("started", "started", "started")
}

func TestRotationBehindLink(t *testing.T) {
	w := newWorld(t, allLogs)
	w.write("pods/0.log", "1\n")
	w.link("logs/a.log", "pods/0.log")
	w.link("logs/same.log", "pods/0.log")
	w.settle()
	w.stop()
	w.write("pods/0.log", "2\n")
	w.rename("pods/0.log", "pods/0.log.1")
	w.write("pods/0.log", "3\n")
	w.rename("pods/0.log", "pods/0.log.2")
	w.expect("1", "2", "3")
	w.write("pods/0.log", "4\n")
	w.expect("1", "2", "3", "4")
}

func TestNewInodeOrDevice(t *testing.T) {
	w := newWorld(t, allLogs)
	w.write("logs/a.log", "1\n")
	want := []string{"1"}
	for _, running := range []bool{false, true} {
		if w.settle(); !running {
			w.stop()
		}
		w.copy("logs/a.log", "logs/t")
		w.rename("logs/t", "logs/a.log")
		w.settle()
		want = append(want, fmt.Sprint(running))
		w.write("logs/a.log", fmt.Sprintln(running))
	}
	w.rename("logs/a.log", "logs/a.log.1")
	w.write("logs/a.log", "2\n")
	w.expect(append(want, "2")...)
	w.queue.tamper = func(_ string, p *filePosition) bool {
		p.ID = strings.Replace(p.ID, ":", "9:", 1)
		return true
	}
	w.write("logs/a.log", "3\n")
	w.expect(append(want, "2", "3")...)
}

func TestPositionSurvivesMissingMount(t *testing.T) {
	w := newWorld(t, allLogs)
	w.write("logs/a.log", "1\n")
	w.expect("1")
	w.rename("logs", "unmounted")
	w.queue.tamper = func(_ string, p *filePosition) bool {
		p.ID = strings.Replace(p.ID, ":", "9:", 1)
		return true
	}
	w.run(time.Minute)
	w.rename("unmounted", "logs")
	w.expect("1")
}

func TestAnyDepth(t *testing.T) {
	w := newWorld(t, FileInput{Paths: []string{"logs/**/*.log"}})
	w.cfg.Exclude = []string{w.path("logs/**/skip/**")}
	for _, name := range []string{"a.log", "x/b.log", "x/y/c.log", "x/y/c.txt", "x/skip/z/d.log"} {
		w.write("logs/"+name, name+"\n")
	}
	w.link("logs/x/cycle", "logs")
	w.expect("a.log", "x/b.log", "x/y/c.log")
}

func TestRelativePatterns(t *testing.T) {
	w := newWorld(t, allLogs)
	t.Chdir(w.dir)
	for _, pattern := range []string{"./logs/*.log", "**/*.log", "logs/**.log"} {
		w.cfg.Paths, w.cfg.Exclude, w.queue = []string{pattern}, []string{"logs/a-20261226.log"}, memoryQueue{}
		w.remove("logs")
		w.write("logs/a.log", "1\n")
		w.expect("1")
		w.write("logs/a-20261226.log", "excluded\n")
		w.write("logs/a.log", "2\n")
		w.rename("logs/a.log", "logs/a.log.1")
		w.expect("1", "2")
	}
}

func TestCopyTruncateWithoutAppend(t *testing.T) {
	w := newWorld(t, allLogs)
	f := w.open("logs/a.log", 0)
	long := strings.Repeat("x", 3*readBytes)
	w.writeTo(f, long+"\n")
	w.settle()
	for i := range 3 {
		w.writeTo(f, fmt.Sprintln("unread", i))
		w.copy("logs/a.log", fmt.Sprint("logs/a.log.", i))
		if w.truncate("logs/a.log"); i == 0 {
			w.settle()
			w.stop()
		}
	}
	w.writeTo(f, "last\n")
	w.expect(long, "unread 0", "unread 1", "unread 2", "last")
}

// The copy lacks a line that the agent read just before the truncation.
func TestLineBetweenCopyAndTruncation(t *testing.T) {
	for _, multiline := range []string{"auto", "off"} {
		w := newWorld(t, FileInput{Paths: []string{"logs/*"}, Multiline: multiline})
		w.write("logs/a.log", "1\n")
		w.settle()
		w.copy("logs/a.log", "logs/a.log.1")
		w.write("logs/a.log", "2\n")
		w.run(time.Second)
		w.truncate("logs/a.log")
		w.write("logs/a.log", "3\n")
		w.expect("1", "2", "3")
	}
}

func TestCopyWithoutTruncation(t *testing.T) {
	w := newWorld(t, allLogs)
	w.write("logs/a.log", "1\n")
	w.settle()
	w.copy("logs/a.log", "logs/a.log.bak")
	w.copy("logs/a.log", "logs/a.log.1")
	w.compress("logs/a.log.1")
	w.write("logs/a.log", "2\n")
	w.expect("1", "2")
	w.remove("logs/a.log.1.gz")
	w.copy("logs/a.log", "logs/a.log.1")
	w.expect("1", "2")
	w.remove("logs/a.log")
	w.expect("1", "2")
}

func TestCompressedWhileStopped(t *testing.T) {
	w := newWorld(t, allLogs)
	w.write("logs/a.log.9", "history\n")
	w.compress("logs/a.log.9")
	w.write("logs/a.log", "1\n")
	w.expect("1")
	for _, n := range []string{"2", "3"} {
		w.write("logs/a.log", n+"\n")
		w.rename("logs/a.log", "logs/a.log."+n)
		w.compress("logs/a.log." + n)
	}
	w.write("logs/a.log", "4\n")
	w.expect("1", "2", "3", "4")
}

func TestCompressedContentIsSkippedUntilReplaced(t *testing.T) {
	w := newWorld(t, allLogs)
	w.write("logs/a.log", "\x1f\x8bcompressed\n")
	w.settle()
	w.truncate("logs/a.log")
	w.write("logs/a.log", "1\n")
	w.expect("1")
}

func TestMoreFilesThanCanBeOpen(t *testing.T) {
	w := newWorld(t, allLogs)
	const n = maxOpenFiles + 50
	for round := 1; round <= 2; round++ {
		for i := range n {
			w.write(fmt.Sprintf("logs/%04dx.log", i), fmt.Sprintln(round, i))
		}
		w.run(8 * time.Second)
		if got := w.queue.messages(); len(got) != round*n || len(slices.Compact(slices.Sorted(slices.Values(got)))) != round*n || w.in.open > maxOpenFiles {
			t.Fatalf("round %d: %d lines, %d open files", round, len(got), w.in.open)
		}
	}
}

func TestOverlappingInputsOfOneStream(t *testing.T) {
	w := newWorld(t, FileInput{Paths: []string{"logs/a.log"}, Multiline: "off"})
	w.write("logs/a.log", "a\n")
	w.write("logs/b.log", "b\n")
	w.expect("a")
	second := w.cfg
	second.Paths = []string{w.path("logs/*.log")}
	in := newFiles(second, []FileInput{w.cfg}, "", &w.queue, slog.New(slog.DiscardHandler))
	defer in.closeAll()
	w.write("logs/a.log", "a again\n")
	in.step(t.Context())
	w.expect("a", "b", "a again")
}

func TestLongLineIsSplitBetweenCharacters(t *testing.T) {
	w := newWorld(t, FileInput{Paths: []string{"logs/*.log"}, Multiline: "off"})
	line := "x" + strings.Repeat("é", maxRecord)
	w.write("logs/a.log", line+"\n")
	w.settle()
	if got := w.queue.messages(); len(got) < 2 || strings.Join(got, "") != line {
		t.Errorf("the line arrived as %d different parts", len(got))
	}
}

func TestRotationWhileStopped(t *testing.T) {
	for _, names := range [][2]string{{"old/a.log.2", "old/a.log.1"}, {"a.2.log", "a.1.log"}, {"a.log.old", "a-2026-12-26.log"}} {
		w := newWorld(t, FileInput{Paths: []string{"logs/a.log"}, Exclude: []string{"*.old"}})
		w.write("logs/a.log", "1\n")
		w.expect("1")
		for i, name := range names {
			w.write("logs/a.log", fmt.Sprintln(i+2))
			w.rename("logs/a.log", "logs/"+name)
		}
		w.write("logs/a.log", "4\n")
		w.settle()
		// A subdirectory is searched for unseen generations from the second scan on, so only the set of lines is checked.
		if got := slices.Sorted(slices.Values(w.queue.messages())); !slices.Equal(got, []string{"1", "2", "3", "4"}) {
			t.Errorf("%s: got %q", names, got)
		}
	}
}

func TestDeletedFileIsReadWhileItHasAWriter(t *testing.T) {
	w := newWorld(t, allLogs)
	f := w.open("logs/a.log", os.O_APPEND)
	w.writeTo(f, "1\n")
	w.settle()
	w.remove("logs/a.log")
	w.run(2 * time.Minute)
	_, err := f.WriteString("2\n")
	w.must(err)
	w.must(f.Close())
	if w.settle(); w.in.open != 0 {
		t.Error("the file stays open without a writer")
	}
	w.expect("1", "2")
}

func TestPossibleLossesAreLogged(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*world)
		want   string
	}{
		"deleted while followed": {func(*world) {}, ""},
		"deleted while stopped":  {(*world).stop, "before the agent had seen its end"},
		"without a lease":        {func(w *world) { w.in.hasWriter = func(*os.File) (bool, bool) { return false, false } }, "CAP_LEASE"},
	} {
		w := newWorld(t, allLogs)
		f := w.open("logs/a.log", os.O_APPEND)
		w.writeTo(f, "1\n")
		w.must(f.Close())
		w.settle()
		c.change(w)
		w.remove("logs/a.log")
		if w.settle(); !strings.Contains(w.log.String(), c.want) || c.want == "" && w.log.Len() > 0 {
			t.Errorf("%s: the log is %q", name, &w.log)
		}
	}
}
