package quarantine

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/ids"
)

func TestCulprit(t *testing.T) {
	const (
		inView  = "goroutine 7 [running labels:{\"view\": \"42\"}]:\nmain.operator()\n\t/a.go:1\nviews/scheduler.Guard(0x1)\n\t/b.go:2\n\n"
		outside = "goroutine 8 [running]:\nmain.serve()\n\t/c.go:3\n\n"
	)
	for name, c := range map[string]struct {
		report string
		want   ids.StreamID
	}{
		"in an operator":       {"fatal error: stack overflow\n\n" + inView + outside, 42},
		"on another goroutine": {"panic: boom\n\n" + outside + inView, 0},
		"an inherited label":   {"panic: boom\n\n" + strings.Replace(inView, "scheduler.Guard", "exchange.send", 1) + inView, 0},
		"a requested dump":     {"SIGQUIT: quit\n\n" + inView, 0},
		"a truncated report":   {"fatal error: out of memory\n\ngoroutine 7 [runn", 0},
	} {
		if got := culprit(c.report); got != c.want {
			t.Errorf("%s: got view %d, want %d", name, got, c.want)
		}
	}
}
