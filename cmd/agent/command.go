package agent

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"os/exec"
	"runtime"
	"time"

	"github.com/millrace/millrace/internal/retry"
)

// command takes the lines that a command prints, also those of its errors.
type command struct {
	CommandInput
	agent *Config
	out   *output
}

// restartAfter is how long a command that should go on may be away.
const restartAfter = time.Second

func (in *command) run(ctx context.Context) error {
	for ctx.Err() == nil {
		began := time.Now()
		if err := in.once(ctx); err != nil && ctx.Err() == nil {
			in.out.log.Warn("a command failed", "run", in.Run, "error", err)
		}
		pause := restartAfter
		if in.Every > 0 {
			pause = time.Duration(in.Every) - time.Since(began)
		}
		_ = retry.Pause(ctx, pause)
	}
	return nil
}

func (in *command) once(ctx context.Context) error {
	if in.Every > 0 { // the next one mustn't wait for a command that hangs
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, max(time.Duration(in.Every), time.Minute))
		defer cancel()
	}
	c := exec.CommandContext(ctx, "/bin/sh", "-c", in.Run)
	if runtime.GOOS == "windows" {
		c = exec.CommandContext(ctx, "cmd", "/C", in.Run)
	}
	inGroup(c)
	c.WaitDelay = time.Second // what it has started may keep its output open
	out, printed := io.Pipe()
	c.Stdout, c.Stderr = printed, printed
	if err := c.Start(); err != nil {
		return err
	}
	ended := make(chan error, 1)
	go func() {
		err := c.Wait()
		ended <- errors.Join(err, printed.Close())
	}()
	from := source{format: in.Format, host: in.agent.Host, attributes: []string{"process.command_line", in.Run}}
	lines := bufio.NewReaderSize(out, 64<<10)
	for {
		line, err := readLine(lines)
		if line = bytes.TrimRight(line, "\r\n"); len(line) > 0 {
			in.out.put(ctx, [][]byte{from.record(line, time.Now())}, nil)
		}
		if err != nil {
			return <-ended
		}
	}
}

// readLine returns a line with its end, or as much of it as a record may have.
func readLine(in *bufio.Reader) ([]byte, error) { return readUntil(in, '\n', maxRecord) }

// readUntil returns what comes up to an end, with it, or about as much as most bytes.
func readUntil(in *bufio.Reader, end byte, most int) ([]byte, error) {
	var text []byte
	for {
		part, err := in.ReadSlice(end)
		text = append(text, part...)
		if !errors.Is(err, bufio.ErrBufferFull) || len(text) > most-in.Size() {
			if errors.Is(err, bufio.ErrBufferFull) {
				err = nil
			}
			return text, err
		}
	}
}
