// Package main is the millrace command: the node (serve) and the command-line client. Results go to stdout, messages to
// stderr, each error in one line. It exits with 0 when done, 1 when the cluster said no, 2 on wrong usage,
// and 3 when plan --fail-on-loss finds a loss.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"sync"
	"syscall"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"golang.org/x/term"

	"github.com/millrace/millrace/internal/encryption"
	"github.com/millrace/millrace/internal/javascript/worker"
)

const (
	exitDone    = 0
	exitRefused = 1 // the cluster said no
	exitUsage   = 2
	exitLoss    = 3
)

func main() {
	worker.Main()
	os.Exit(run(os.Args[1:], os.Stdin, os.Stdout, os.Stderr))
}

// app is what the commands share.
type app struct {
	args           []string // of the command line
	stdin          io.Reader
	stdout, stderr io.Writer
	keys           encryption.Master

	mu        sync.Mutex
	interrupt func() // takes the next SIGINT instead of the whole program; nil: none does
}

// run runs one command line and returns the exit code.
func run(args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	a := &app{args: args, stdin: stdin, stdout: stdout, stderr: stderr}
	ctx, stop := a.signals(context.Background())
	defer stop()
	root := a.rootCommand()
	root.SetArgs(args)
	root.SetIn(stdin)
	root.SetOut(stdout)
	root.SetErr(stderr)
	err := root.ExecuteContext(ctx)
	if err == nil {
		return exitDone
	}
	fmt.Fprintf(stderr, "millrace: %s\n", oneLine(err.Error()))
	var usage *usageError
	if errors.As(err, &usage) {
		return exitUsage
	}
	if _, ok := errors.AsType[lossError](err); ok {
		return exitLoss
	}
	return exitRefused
}

// rootCommand builds the tree of commands. A new one is added here.
func (a *app) rootCommand() *cobra.Command {
	root := &cobra.Command{
		Use:   "millrace",
		Short: "Millrace is a distributed streaming database with durable streams and continuously updated SQL views",
		Long: `Millrace is a distributed streaming database. It stores durable streams of records, and keeps SQL
views over them up to date and consistent. This binary is both the server (millrace serve) and the
client (the other commands).`,
		Example: `  millrace serve --data ./data
  millrace sql -c "CREATE STREAM bids (item TEXT, price BIGINT) WITH (format = 'json', key = 'item')"
  millrace send bids bids.jsonl
  millrace sql -c "SELECT item, max(price) FROM bids GROUP BY item"`,
	}
	root.AddCommand(
		a.withKeys(a.serveCommand()), a.sqlCommand(), a.sendCommand(), a.readCommand(), a.agentCommand(), a.rulesCommand(), a.metricsCommand(), a.typesCommand(), a.clusterCommand(),
		a.initCommand(), a.dumpCommand(), a.planCommand(), a.applyCommand(), a.testCommand(), a.rehearseCommand(),
		a.loginCommand(), a.logoutCommand(), a.tokenCommand(),
		a.certsCommand(), a.withKeys(a.backupCommand()), a.withKeys(a.restoreCommand()), a.withKeys(a.encryptCommand()),
		a.monitoringCommand(), newDemoCommand(), a.versionCommand(),
	)
	root.Version = versionLine()
	root.SetVersionTemplate("{{.Version}}\n")
	root.AddCommand(a.manCommand())
	root.SetHelpCommand(helpCommand())
	root.CompletionOptions.HiddenDefaultCmd = true
	a.prepare(root)
	return root
}

// prepare gives a command and those below it the manners that all share.
func (a *app) prepare(c *cobra.Command) {
	c.SilenceErrors, c.SilenceUsage = true, true
	c.SuggestionsMinimumDistance = 2
	c.SetFlagErrorFunc(func(c *cobra.Command, err error) error {
		return usagef("%s; see %s --help", firstLine(err), c.CommandPath())
	})
	if c.HasSubCommands() && c.RunE == nil {
		c.Args = cobra.ArbitraryArgs             // so that an unknown command comes here,
		c.FParseErrWhitelist.UnknownFlags = true // and isn't taken for a mistake in the flags that follow it
		c.RunE = func(c *cobra.Command, args []string) error {
			if len(args) > 0 && args[0] != "help" {
				return unknownCommand(c, args[0])
			}
			c.FParseErrWhitelist.UnknownFlags = false
			if err := c.ParseFlags(a.args); err != nil {
				return c.FlagErrorFunc()(c, err)
			}
			return c.Help()
		}
	} else if check := c.Args; check != nil {
		c.Args = func(c *cobra.Command, args []string) error {
			if check(c, args) == nil {
				return nil
			}
			return wrongArguments(c, args)
		}
	}
	for _, sub := range c.Commands() {
		a.prepare(sub)
	}
}

// wrongArguments says which argument is missing, or which is too many, by the names that the usage line gives them.
func wrongArguments(c *cobra.Command, args []string) error {
	var names []string
	for _, word := range strings.Fields(c.Use)[1:] {
		if strings.HasPrefix(word, "--") {
			break
		}
		names = append(names, word)
	}
	see := "see " + c.CommandPath() + " --help"
	if len(args) < len(names) {
		return usagef("%s is missing: %s; %s", names[len(args)], strings.TrimSuffix(c.UseLine(), " [flags]"), see)
	}
	return usagef("unexpected argument %q for %s; %s", args[len(names)], c.CommandPath(), see)
}

// unknownCommand names the command that was meant, if one is near or below another one.
func unknownCommand(c *cobra.Command, name string) error {
	hint := "see " + c.CommandPath() + " --help"
	if near := c.SuggestionsFor(name); len(near) > 0 {
		hint = fmt.Sprintf("did you mean %q?", near[0])
	}
	for _, sub := range c.Commands() {
		for _, below := range sub.Commands() {
			if below.Name() == name {
				hint = fmt.Sprintf("did you mean %q?", below.CommandPath())
			}
		}
	}
	return usagef("unknown command %q for %q; %s", name, c.CommandPath(), hint)
}

func helpCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "help [COMMAND]",
		Short:   "Show the help of a command",
		Example: "  millrace help sql",
		Args:    cobra.ArbitraryArgs,
		RunE: func(c *cobra.Command, args []string) error {
			found, rest, err := c.Root().Find(args)
			if err != nil {
				return err
			}
			if len(rest) > 0 {
				return unknownCommand(found, rest[0])
			}
			return found.Help()
		},
	}
}

// usageError is an error of whoever typed the command.
type usageError struct{ err error }

func (e *usageError) Error() string { return e.err.Error() }
func (e *usageError) Unwrap() error { return e.err }

func usagef(format string, args ...any) error { return &usageError{fmt.Errorf(format, args...)} }

func firstLine(err error) string {
	line, _, _ := strings.Cut(err.Error(), "\n")
	return line
}

// oneLine puts a message of several lines in one.
func oneLine(s string) string {
	lines := strings.FieldsFunc(s, func(r rune) bool { return r == '\n' || r == '\r' })
	for i := range lines {
		lines[i] = strings.TrimSpace(lines[i])
	}
	return strings.Join(lines, "; ")
}

// signals returns a context that ends with SIGINT or SIGTERM. A second one kills, as it would without this.
func (a *app) signals(ctx context.Context) (context.Context, func()) {
	ctx, cancel := context.WithCancel(ctx)
	ch := make(chan os.Signal, 1)
	signal.Notify(ch, os.Interrupt, syscall.SIGTERM)
	done := make(chan struct{})
	go func() {
		defer close(done)
		for {
			select {
			case sig := <-ch:
				if sig == os.Interrupt && a.interrupted() {
					continue
				}
				signal.Stop(ch)
				cancel()
			case <-ctx.Done():
				return
			}
		}
	}()
	return ctx, func() {
		signal.Stop(ch)
		cancel()
		<-done
	}
}

func (a *app) interrupted() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.interrupt == nil {
		return false
	}
	a.interrupt()
	return true
}

// onInterrupt has f called for SIGINT until restore is.
func (a *app) onInterrupt(f func()) (restore func()) {
	a.mu.Lock()
	defer a.mu.Unlock()
	before := a.interrupt
	a.interrupt = f
	return func() {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.interrupt = before
	}
}

// isTerminal tells whether a stream of the process is a terminal.
func isTerminal(stream any) bool {
	f, ok := stream.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

// nearest returns the flag whose name is closest to name, or "".
func nearest(name string, flags *pflag.FlagSet) string {
	best, distance := "", 3
	flags.VisitAll(func(f *pflag.Flag) {
		if d := editDistance(name, f.Name); d < distance && !f.Hidden {
			best, distance = f.Name, d
		}
	})
	return best
}

// editDistance is Levenshtein's.
func editDistance(a, b string) int {
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		corner := row[0]
		row[0] = i + 1
		for j := range len(b) {
			cost := corner
			if a[i] != b[j] {
				cost++
			}
			corner = row[j+1]
			row[j+1] = min(cost, row[j]+1, row[j+1]+1)
		}
	}
	return row[len(b)]
}
