package agent

import (
	"encoding/json"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// TestPositionsOfEarlierRelease resumes from positions that release bf9dab99 wrote for the files below. In the test data, each file's ID is replaced by
// its name. That release had sent every line except the history, including the line of the excluded file.
func TestPositionsOfEarlierRelease(t *testing.T) {
	w := newWorld(t, FileInput{Paths: []string{"logs/*.log"}, Exclude: []string{"plain-2.log"}, From: "end"})
	w.now = w.now.Add(-time.Hour)
	w.write("logs/quiet.log", "history\n")
	w.write("logs/plain.log.1", "history\n")
	w.now = time.Now()
	for name, text := range map[string]string{
		"logs/plain.log": "history\nplain 1\n", "logs/plain-2.log": "excluded 1\n", "logs/copied.log.1": "copied 1\n", "logs/copied.log": "copied 2\n",
		"logs/renamed.log.2": "renamed 1\n", "logs/renamed.log.1": "renamed 2\n", "logs/renamed.log": "renamed 3\n", "pods/0.log.1": "link 1\n", "pods/0.log": "link 2\n",
	} {
		w.write(name, text)
	}
	w.compress("logs/renamed.log.2")
	w.link("logs/link.log", "pods/0.log")

	text, err := os.ReadFile("testdata/positions-bf9dab99.json")
	w.must(err)
	since := `"since": ` + strconv.FormatInt(w.now.UnixNano(), 10)
	var byName positions
	w.must(json.Unmarshal([]byte(regexp.MustCompile(`"since": \d+`).ReplaceAllString(strings.ReplaceAll(string(text), "DIR", w.dir), since)), &byName))
	stored := positions{}
	for name, position := range byName {
		info, err := os.Stat(w.path(name))
		w.must(err)
		stored[fileID(name, info)] = position
	}
	w.must(w.queue.put(t.Context(), nil, stored, false, nil))

	// These changes happen between the stop of that release and the start of this one.
	w.write("logs/plain.log", "plain 2\n")
	w.write("logs/plain-2.log", "excluded 2\n")
	w.write("logs/renamed.log", "renamed 4\n")
	w.rename("logs/renamed.log", "logs/renamed.log.3")
	w.write("logs/renamed.log.4", "renamed 5\n")
	w.write("logs/renamed.log", "renamed 6\n")
	w.write("logs/copied.log", "copied 3\n")
	w.copy("logs/copied.log", "logs/copied.log.2")
	w.truncate("logs/copied.log")
	w.write("logs/copied.log", "copied 4\n")
	w.write("pods/0.log", "link 3\n")
	w.rename("pods/0.log", "pods/0.log.2")
	w.write("pods/0.log", "link 4\n")
	w.write("logs/new.log", "new 1\n")
	want := []string{"copied 3", "copied 4", "link 3", "link 4", "new 1", "plain 2", "renamed 4", "renamed 5", "renamed 6"}
	for range 2 {
		w.settle()
		if got := slices.Sorted(slices.Values(w.queue.messages())); !slices.Equal(got, want) {
			t.Fatalf("got %q, want %q", got, want)
		}
		w.stop()
	}
}
