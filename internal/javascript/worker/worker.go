// Package worker is the process that runs JavaScript functions for a node. Package javascript starts it and defines the protocol.
// A worker has no access to the node's data, and exits when it exceeds a limit, when it is idle, or when the node is gone.
package worker

import (
	"bufio"
	"encoding/json"
	"io"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"
	"unicode"

	"github.com/millrace/millrace/internal/javascript"
)

// idleTimeout is how long a worker waits for a request before it exits and frees its memory.
const idleTimeout = time.Minute

// maxMessageBytes bounds the message of an exception.
const maxMessageBytes = 500

type request struct {
	javascript.Request
	calls []string
}

// Main runs the worker and never returns, if the process was started as one. Otherwise it does nothing.
func Main() {
	if len(os.Args) != 2 || os.Args[1] != javascript.WorkerFlag {
		return
	}
	// A terminal or a service manager signals the whole process group, but the node needs its workers until it has stopped.
	signal.Ignore(os.Interrupt, syscall.SIGTERM)
	// If the machine runs out of memory, Linux should kill this process and not the node. Other systems have no such file.
	os.WriteFile("/proc/self/oom_score_adj", []byte("1000"), 0)
	time.Local = time.UTC

	requests := make(chan request)
	go func() { // reads concurrently, so that a script that loops does not outlive the node
		read(os.Stdin, requests)
		os.Exit(0)
	}()
	limits, in, out := newWatchdog(), newInterpreter(), bufio.NewWriter(os.Stdout)
	for {
		select {
		case r := <-requests:
			limits.guard(r.Memory, func() { serve(in, r, out) })
			out.Flush()
		case <-time.After(idleTimeout):
			os.Exit(0)
		}
	}
}

// read passes on requests until the input ends.
func read(input io.Reader, requests chan<- request) {
	lines := bufio.NewReader(input)
	for {
		var r request
		head, err := lines.ReadBytes('\n')
		if err != nil || json.Unmarshal(head, &r.Request) != nil {
			return
		}
		for range r.Calls {
			args, err := lines.ReadString('\n')
			if err != nil {
				return
			}
			r.calls = append(r.calls, args)
		}
		requests <- r
	}
}

func serve(in *interpreter, r request, out *bufio.Writer) {
	call, err := in.compile(&r.Function)
	reply(out, "", err)
	if err != nil {
		return
	}
	for _, args := range r.calls {
		result, err := call(args)
		reply(out, result, err)
	}
}

func reply(out *bufio.Writer, result string, err error) {
	kind := byte(javascript.ReplyResult)
	if err != nil {
		message := err.Error()
		kind, result = javascript.ReplyException, strings.Map(withoutControls, strings.ToValidUTF8(message[:min(len(message), maxMessageBytes)], ""))
	}
	out.WriteByte(kind)
	out.WriteString(result)
	out.WriteByte('\n')
}

func withoutControls(r rune) rune {
	if unicode.IsControl(r) {
		return ' '
	}
	return r
}
