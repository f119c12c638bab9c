package encryption

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
)

// shellCommand prepares a command line. Where the shell is missing, as in the container image, it accepts a program with plain arguments.
func shellCommand(ctx context.Context, shell, line string) *exec.Cmd {
	cmd, words := exec.CommandContext(ctx, shell, "-c", line), strings.Fields(line)
	if _, err := os.Stat(shell); err == nil {
		return cmd
	}
	if len(words) > 0 && !strings.ContainsAny(line, "|&;<>()$`\\\"'*?\n") {
		return exec.CommandContext(ctx, words[0], words[1:]...)
	}
	cmd.Err = fmt.Errorf("there is no %s; specify a program and its arguments without quotes, variables or pipes", shell)
	return cmd
}
