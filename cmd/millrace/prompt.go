package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"

	"github.com/chzyer/readline"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/version"
)

const (
	historyFile = ".millrace_history" // in the home folder
	historySize = 2000
)

// lineEditor is what the prompt needs of a terminal.
type lineEditor interface {
	SetPrompt(string)
	Readline() (string, error)
	SaveHistory(string) error
}

// prompt reads statements from the terminal until it is left.
func (a *app) prompt(ctx context.Context, s *shell) error {
	if f, ok := a.stdout.(*os.File); ok && isTerminal(f) {
		s.pager = &pager{terminal: f, stderr: a.stderr}
		s.sink = s.pager
		if err := s.setFormat(s.format); err != nil {
			return err
		}
	}
	cfg := &readline.Config{
		HistoryFile: historyPath(), HistoryLimit: historySize, HistorySearchFold: true, DisableAutoSaveHistory: true,
		InterruptPrompt: "^C", Stdout: a.stdout, Stderr: a.stderr, AutoComplete: &completer{s: s, ctx: ctx},
	}
	marks := runtime.GOOS != "windows" && os.Getenv("TERM") != "dumb"
	if marks {
		cfg.Stdin, cfg.Painter = &pasteReader{ReadCloser: readline.NewCancelableStdin(readline.Stdin)}, tabPainter{}
	}
	in, err := readline.NewEx(cfg)
	if err != nil {
		return err
	}
	defer in.Close()
	defer context.AfterFunc(ctx, func() { in.Close() })() // the end of the program ends the waiting for a line
	fmt.Fprintf(a.stderr, "Millrace %s. Type help for help.\n", version.Number)
	if marks {
		return a.converse(ctx, s, pastingEditor{in, a.stdout})
	}
	return a.converse(ctx, s, in)
}

// holdsSecret finds a password that somebody has typed into a statement. The history has no such statement.
var holdsSecret = regexp.MustCompile(`(?i)(password|passwd|secret|token|routing_key|api_?key)['"]?\s*=\s*['"]|\bsecret\b[^;]*\bas\s+'|://[^/\s:@']*:[^@\s']+@`)

// historyPath is the file of what was typed; "" for none. Statements hold data: nobody else may read it.
func historyPath() string {
	home, err := os.UserHomeDir()
	if err != nil {
		return ""
	}
	path := filepath.Join(home, historyFile)
	f, err := os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return ""
	}
	defer f.Close()
	_ = f.Chmod(0o600) // one that was there before; a file system without modes is the user's choice
	return path
}

// converse takes line after line. An error is shown and ends only what was typed; Ctrl-C drops that, or cancels what runs.
func (a *app) converse(ctx context.Context, s *shell, in lineEditor) error {
	s.remember = func(text string) {
		if holdsSecret.MatchString(text) {
			return
		}
		for _, line := range historyLines(text) {
			_ = in.SaveHistory(line) // what can't be kept is lost with the session
		}
	}
	for ctx.Err() == nil {
		in.SetPrompt(s.promptText())
		line, err := in.Readline()
		switch {
		case errors.Is(err, readline.ErrInterrupt):
			s.typed, s.held = "", nil
			continue
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		}
		waited := len(s.held) > 0
		if leave := a.interruptibly(ctx, func(ctx context.Context) error { return s.enter(ctx, line) }); leave {
			return nil
		}
		if len(s.held) > 0 && !waited {
			s.say("A transaction is sent as a whole: nothing runs until COMMIT. Ctrl-C discards it.")
		}
	}
	return nil
}

// interruptibly runs what was typed; Ctrl-C cancels it.
func (a *app) interruptibly(ctx context.Context, f func(context.Context) error) (leave bool) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer a.onInterrupt(cancel)()
	switch err := f(ctx); {
	case errors.Is(err, errQuit):
		return true
	case err != nil && ctx.Err() != nil && errors.Is(err, fault.Of(fault.Canceled)):
		fmt.Fprintln(a.stderr, "\nmillrace: canceled") // behind the ^C that the terminal shows
	case err != nil:
		fmt.Fprintf(a.stderr, "millrace: %s\n", oneLine(err.Error()))
	}
	return false
}

// promptText shows what the next line belongs to.
func (s *shell) promptText() string {
	mark := "="
	switch open := openIn(s.typed); {
	case open != "":
		mark = open
	case s.typed != "":
		mark = "-"
	case len(s.held) > 0:
		mark = "*" // in a transaction
	}
	return "millrace" + mark + "> "
}

// openIn returns what a text ends within: a quote, or /* for a comment; "" for neither.
func openIn(text string) string {
	const end = "\n\x01"
	tokens := client.Tokens(text + end)
	if len(tokens) == 0 {
		return "/*"
	}
	switch last := tokens[len(tokens)-1]; {
	case last == end[1:]:
		return ""
	case !strings.HasSuffix(last, end):
		return "/*"
	case last[0] == 'e' || last[0] == 'E':
		return "'"
	default:
		return last[:1]
	}
}

// words are commands for those who don't know the backslash ones.
var words = map[string]string{"help": `\?`, "exit": `\q`, "quit": `\q`}

// enter takes a line that was typed, and runs the statements that it completes.
func (s *shell) enter(ctx context.Context, line string) error {
	command := strings.TrimSpace(line)
	if known := words[strings.ToLower(strings.TrimSuffix(command, ";"))]; known != "" {
		if s.typed == "" {
			command = known
		} else {
			s.say("This line is part of the statement above, which ends with a semicolon. Type \\r to discard it, or \\q to quit.")
		}
	}
	if strings.HasPrefix(command, `\`) && openIn(s.typed) == "" {
		s.remember(command)
		if command != `\g` && command != `\gx` && command != `\G` {
			return s.backslash(ctx, command)
		}
	}
	s.typed += line + "\n"
	if text, expanded, found := cutGo(s.typed); found {
		s.typed = orText(text, s.last) + ";"
		if expanded {
			defer s.expandOnce()()
		}
	}
	return s.runTyped(ctx)
}

// cutGo cuts \g, \gx or \G off the end of a text, which stand for its semicolon.
func cutGo(text string) (before string, expanded, found bool) {
	text = strings.TrimSpace(text)
	for _, end := range []string{`\gx`, `\G`, `\g`} {
		if before, found := strings.CutSuffix(text, end); found && openIn(before) == "" {
			return strings.TrimRight(strings.TrimSpace(before), ";"), end != `\g`, true
		}
	}
	return text, false, false
}

// runTyped runs the statements of what is typed that are complete.
func (s *shell) runTyped(ctx context.Context) error {
	statements, rest := client.Split(s.typed)
	text := strings.TrimSpace(strings.TrimSuffix(s.typed, rest))
	s.typed = rest
	if len(statements) == 0 {
		return nil
	}
	s.last = text
	s.remember(text)
	return s.runAll(ctx, statements, 0)
}

// expandOnce has results laid out as with \x until restore is called.
func (s *shell) expandOnce() (restore func()) {
	before := s.layout
	set := func(mode expandedMode) {
		s.layout = mode
		_ = s.setFormat(s.format) // it was right before
	}
	set(expandedOn)
	return func() { set(before) }
}

// historyLines is a text as it can be typed again: in one line, unless a quote or a comment ends with its own.
func historyLines(text string) []string {
	lines := strings.Split(text, "\n")
	for i := range lines {
		lines[i] = strings.TrimSpace(lines[i])
	}
	if joined := strings.Join(lines, " "); slices.Equal(client.Tokens(joined), client.Tokens(text)) {
		return []string{joined}
	}
	return slices.DeleteFunc(lines, func(line string) bool { return line == "" })
}
