package javascript

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"runtime"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/resource"
)

// requestTimeout ends a worker that neither answers nor enforces its own limits, for example because it has been stopped.
const requestTimeout = time.Minute

// Check compiles a function and returns its syntax error, if any.
func Check(f *Function) error { return Call(nil, f, nil, nil) }

// Call calls f once for each of at most MaxCalls argument lists, which are JSON arrays. It passes each result, or the exception of the call, to
// reply in order. The result is the JSON object {"result": value} and is valid until reply returns. The calls wait for a worker in the name of task,
// count as its CPU time, and end with its context. task may be nil.
//
// An error from Call itself means that a limit was exceeded or that the worker failed. Unlike an exception it might not occur again, so it
// must never be turned into a value.
func Call(task *resource.Meter, f *Function, calls [][]byte, reply func(call int, result []byte, exception error)) error {
	for done := 0; ; {
		l, err := workers.acquire(task, f)
		if err != nil {
			return err
		}
		skipped := done
		status, err := l.run(task, f, calls[skipped:], func(i int, result []byte, exception error) {
			done++
			reply(skipped+i, result, exception)
		})
		workers.release(l)
		switch {
		case err == nil && task != nil:
			return task.Check()
		case !errors.Is(err, errBroken):
			return err
		case l.ctx.Err() != nil:
			return interrupted(l.ctx, f)
		case status != ExitMemory || l.large:
			return failure(f, status)
		}
		workers.noteMuchMemory(f)
	}
}

// run sends a request to the lease's worker, which it starts if necessary. With errBroken, it returns the worker's exit status.
func (l *lease) run(task *resource.Meter, f *Function, calls [][]byte, reply func(int, []byte, error)) (status int, err error) {
	request := Request{Function: *f, Calls: len(calls), Memory: usualMemory}
	if l.large {
		request.Memory = MaxMemory
	}
	for {
		reused, patience := l.worker != nil, slowRequest
		if !reused {
			if l.urgent && l.claim.Consumer.WorkerPart() == 1 {
				patience += startAllowance
			}
			if l.worker, err = start(); err != nil {
				return 0, fault.Wrap(fault.Internal, err, "could not start a process for JavaScript function %q", f.Name)
			}
		}
		p := l.worker
		spare := context.AfterFunc(l.ctx, func() { p.cmd.Process.Kill() })
		unpace := p.pace(task, patience)
		unwatch := func() {}
		if l.large && task != nil {
			unwatch = task.WatchWorker(p.cmd.Process.Pid, MaxMemory)
		}
		started, err := p.exchange(request, calls, reply)
		unwatch()
		unpace()
		if spare() && !errors.Is(err, errBroken) {
			return 0, err
		}
		status, l.worker = p.stop(), nil
		// An idle worker exits by itself, so a reused one may have been gone before it saw the request.
		if started || !reused || status == ExitCPU || status == ExitMemory || l.ctx.Err() != nil {
			return status, errBroken
		}
	}
}

func interrupted(ctx context.Context, f *Function) error {
	return fault.Wrap(fault.KindOfContext(ctx), ctx.Err(), "JavaScript function %q was interrupted", f.Name)
}

func failure(f *Function, status int) error {
	switch status {
	case ExitCPU:
		return fault.SQL(fault.TooLarge, "54000", "JavaScript function %q exceeded the limit of %v of CPU time; check it for endless loops", f.Name, MaxCPU)
	case ExitMemory:
		return fault.SQL(fault.TooLarge, "54000", "JavaScript function %q exceeded the limit of %d MiB of memory", f.Name, MaxMemory>>20)
	}
	return fault.SQL(fault.Internal, "39000", "the process that ran JavaScript function %q ended unexpectedly (exit status %d)", f.Name, status)
}

// process is a running worker.
type process struct {
	cmd      *exec.Cmd
	pipes    [2]*os.File // our ends of its stdin and stdout
	requests *bufio.Writer
	replies  *bufio.Reader
	exited   chan struct{}
	lowered  atomic.Bool // its priority, which cannot be raised again without privileges
}

func start() (*process, error) {
	program := "/proc/self/exe" // still this build after an upgrade has replaced the file
	if runtime.GOOS != "linux" {
		var err error
		if program, err = os.Executable(); err != nil {
			return nil, err
		}
	}
	stdin, requests, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer stdin.Close()
	replies, stdout, err := os.Pipe()
	if err != nil {
		requests.Close()
		return nil, err
	}
	defer stdout.Close()
	p := &process{pipes: [2]*os.File{requests, replies}, requests: bufio.NewWriter(requests), replies: bufio.NewReader(replies), exited: make(chan struct{})}
	// The worker inherits no environment, which may contain credentials. Its second thread runs the watchdog.
	p.cmd = &exec.Cmd{Path: program, Args: []string{os.Args[0], WorkerFlag}, Env: []string{"GOMAXPROCS=2"}, Stdin: stdin, Stdout: stdout, SysProcAttr: workerAttributes()}
	if err := p.cmd.Start(); err != nil {
		requests.Close()
		replies.Close()
		return nil, err
	}
	live.add(p.cmd.Process.Pid)
	go func() { // ends with the worker, so that one that exits when idle does not remain as a zombie
		p.cmd.Wait()
		var cpu time.Duration
		if state := p.cmd.ProcessState; state != nil {
			cpu = state.UserTime() + state.SystemTime()
		}
		live.remove(p.cmd.Process.Pid, cpu)
		close(p.exited)
	}()
	return p, nil
}

// stop ends the worker and returns its exit status.
func (p *process) stop() int {
	p.cmd.Process.Kill() // a worker that is already exiting keeps its status
	<-p.exited
	p.pipes[0].Close()
	p.pipes[1].Close()
	return p.cmd.ProcessState.ExitCode()
}

var errBroken = errors.New("the worker does not answer")

func (p *process) setDeadline(t time.Time) {
	for _, pipe := range p.pipes {
		pipe.SetDeadline(t) // not supported on Windows, where the worker's own limits remain
	}
}

// exchange sends one request and reads its replies. started reports whether the worker answered at all.
func (p *process) exchange(f Request, calls [][]byte, reply func(int, []byte, error)) (started bool, err error) {
	p.setDeadline(time.Now().Add(requestTimeout))
	// The worker reads a whole request before it answers, so writing cannot deadlock. Flush reports the errors of the writes.
	json.NewEncoder(p.requests).Encode(f)
	for _, args := range calls {
		p.requests.Write(args)
		p.requests.WriteByte('\n')
	}
	if p.requests.Flush() != nil {
		return false, errBroken
	}
	for i := -1; i < len(calls); i++ {
		line, err := p.replies.ReadBytes('\n') // the worker limits its length
		if err != nil || len(line) < 2 {
			return i >= 0, errBroken
		}
		switch ok, rest := line[0] == ReplyResult, line[1:len(line)-1]; {
		case i < 0 && !ok:
			return true, fault.SQL(fault.Invalid, "42P13", "invalid JavaScript in function %q: %s", f.Name, rest)
		case i < 0:
		case ok:
			reply(i, rest, nil)
		default:
			reply(i, nil, fault.SQL(fault.Invalid, "38000", "JavaScript function %q failed: %s", f.Name, rest))
		}
	}
	return true, nil
}
