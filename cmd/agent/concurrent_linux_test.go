package agent

import (
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/klauspost/compress/gzip"

	"github.com/millrace/millrace/test/kit/systems"
)

// rotateConcurrently writes to a log and rotates it as logrotate does, and returns the lines.
func rotateConcurrently(w *world, name string, copies, compresses bool, flags, rounds int) (lines []string) {
	check := func(err error) {
		if err != nil {
			w.t.Error(err)
		}
	}
	path, extension := w.path("logs/"+name), ""
	if compresses {
		extension = gzipExtension
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|flags, 0o600)
	check(err)
	for round := range rounds {
		for i := range 20 {
			lines = append(lines, fmt.Sprint(name, " round ", round, " line ", i))
			_, err = fmt.Fprintln(f, lines[len(lines)-1])
			check(err)
			time.Sleep(50 * time.Microsecond)
		}
		for n := round; n > 0; n-- {
			check(os.Rename(fmt.Sprint(path, ".", n, extension), fmt.Sprint(path, ".", n+1, extension)))
		}
		text, err := os.ReadFile(path)
		check(err)
		if copies {
			check(os.WriteFile(path+".1", text, 0o600))
			check(os.Truncate(path, 0))
		} else {
			check(os.Rename(path, path+".1"))
			check(f.Close())
			f, err = os.OpenFile(path, os.O_WRONLY|os.O_CREATE|flags, 0o600)
			check(err)
		}
		if compresses {
			out, err := os.Create(path + ".1.gz")
			check(err)
			z, _ := gzip.NewWriterLevel(out, gzip.StatelessCompression)
			_, err = z.Write(text)
			check(err)
			check(z.Close())
			check(out.Close())
			check(os.Remove(path + ".1"))
		}
	}
	check(f.Close())
	return lines
}

// TestRotationDuringScans covers what the model cannot: files that change between the system calls of one scan.
func TestRotationDuringScans(t *testing.T) {
	random := rand.New(rand.NewPCG(systems.Seed(t), 0))
	for range systems.Steps(t, 2) {
		w := newWorld(t, FileInput{Paths: []string{[]string{"logs/*.log", "logs/*"}[random.IntN(2)]}, Multiline: []string{"auto", "off"}[random.IntN(2)]})
		w.must(os.Mkdir(w.path("logs"), 0o700))
		start := func() {
			w.stop()
			w.in = newFiles(w.cfg, nil, "", &w.queue, slog.New(slog.DiscardHandler))
		}
		start()
		w.in.step(t.Context())
		const writers = 8
		results := make(chan []string, writers)
		for i := range writers {
			go func() {
				results <- rotateConcurrently(w, fmt.Sprintf("%c.log", 'a'+i), i&1 > 0, i&2 > 0, os.O_APPEND*(i>>2), 25)
			}()
		}
		for len(results) < writers {
			if random.IntN(10) == 0 {
				start()
			}
			w.in.scanned = time.Time{}
			w.in.step(t.Context())
		}
		w.stop()
		w.now = time.Now()
		w.settle()
		count := map[string]int{}
		for range writers {
			for _, line := range <-results {
				count[line]--
			}
		}
		for _, line := range w.queue.messages() {
			count[line]++
		}
		var problems []string
		for line, n := range count {
			if n != 0 {
				problems = append(problems, fmt.Sprintf("%+d %s", n, line))
			}
		}
		if slices.Sort(problems); len(problems) > 0 {
			t.Fatalf("%d lines are lost or repeated with %s: %.300s", len(problems), filepath.Base(w.cfg.Paths[0]), strings.Join(problems, ", "))
		}
		w.stop()
	}
}
