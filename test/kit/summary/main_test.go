package main

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestSummarize(t *testing.T) {
	const passes = `{"Action":"output","Package":"p","Test":"TestA","Output":"    a_test.go:1: noise\n"}
{"Action":"pass","Package":"p","Test":"TestA"}
{"Action":"skip","Package":"p","Test":"TestA"}
{"Action":"output","Package":"p","Test":"TestB","Output":"    b_test.go:7: run make other\n"}
{"Action":"output","Package":"p","Test":"TestB","Output":"--- SKIP: TestB (0.00s)\n"}
{"Action":"skip","Package":"p","Test":"TestB"}
`
	const hangs = `{"Action":"output","Package":"q","Test":"TestC","Output":"panic: test timed out\n"}
{"Action":"fail","Package":"q"}
`
	const fails = `{"Action":"output","Package":"q","Test":"TestD","Output":" d_test.go:7: wrong sum\n"}
{"Action":"output","Package":"q","Test":"TestD","Output":" server.go:9: log\n"}
{"Action":"fail","Package":"q","Test":"TestD"}
`
	const slow = `{"Action":"pass","Package":"p","Test":"TestA","Elapsed":11}
{"Action":"pass","Package":"p","Test":"TestB/part","Elapsed":19}
{"Action":"pass","Package":"p","Test":"TestB","Elapsed":20}
{"Action":"pass","Package":"p","Elapsed":31}
{"Action":"pass","Package":"q","Elapsed":1}
`
	for _, c := range []struct {
		in, want string
		ok       bool
	}{
		{passes, "\nskipped 1 (such as TestB): run make other\n1 passed, 0 failed, 1 skipped\n", true},
		{slow, "\nslowest packages:\n   31 s  p\nslowest tests:\n   20 s  p TestB\n   11 s  p TestA\n3 passed, 0 failed, 0 skipped\n", true},
		{passes + hangs, "panic: test timed out\n\nskipped 1 (such as TestB): run make other\nfailed: q\n1 passed, 1 failed, 1 skipped\n", false},
		{fails, " d_test.go:7: wrong sum\n server.go:9: log\n\nfailed: q TestD\n    d_test.go:7: wrong sum\n0 passed, 1 failed, 0 skipped\n", false},
		{"go: no such package\n", "go: no such package\n\n0 passed, 0 failed, 0 skipped\n", false},
	} {
		var out strings.Builder
		if ok := summarize(strings.NewReader(c.in), &out); ok != c.ok || out.String() != c.want {
			t.Errorf("got %v and %q, want %v and %q", ok, &out, c.ok, c.want)
		}
	}
}

func TestProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		in, events := io.Pipe()
		go func() {
			defer events.Close()
			for _, step := range []struct {
				after time.Duration
				event string
			}{
				{16 * time.Second, `{"Action":"start","Package":"m/p"}`},
				{0, `{"Action":"start","Package":"m/q"}`},
				{0, `{"Action":"pass","Package":"m/p","Test":"TestA"}`},
				{16 * time.Second, `{"Action":"pass","Package":"m/p"}`},
				{14 * time.Second, `{"Action":"pass","Package":"m/q"}`},
			} {
				time.Sleep(step.after)
				fmt.Fprintln(events, step.event)
			}
		}()
		var out strings.Builder
		summarize(in, &out)
		if want := "... 15s, 0 tests passed; compiling\n... 30s, 1 tests passed; running p, q\n\n1 passed, 0 failed, 0 skipped\n"; out.String() != want {
			t.Errorf("got %q, want %q", &out, want)
		}
	})
}
