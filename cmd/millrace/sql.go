package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/internal/fault"
)

func (a *app) sqlCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "sql [FILE]",
		Short: "Run SQL statements or start an interactive prompt",
		Long: `Run the statements given by -c and -f, in the order of the flags. Without these flags, the command
reads statements from FILE, or from stdin if there is no FILE. If stdin is a terminal, it starts an
interactive prompt. A non-interactive run stops at the first error.

The whole run is one session, even if a node fails and another takes over: SET values stay in
effect, and results never go back in time. Backslash commands such as \d and \x work with every kind
of input; \? lists them.`,
		Example: `  millrace sql
  millrace sql -c "SELECT count(*) FROM bids"
  millrace sql -c '\d'
  millrace sql --format parquet -c "SELECT * FROM bids" > bids.parquet
  millrace sql --format json -c "SUBSCRIBE TO hot"
  millrace sql --addr 127.0.0.1:7070,127.0.0.1:7170 -f views.sql`,
		Args:       cobra.MaximumNArgs(1),
		SuggestFor: []string{"psql", "query", "shell", "prompt"},
	}
	addr := addrFlag(c)
	format := c.Flags().String("format", "table", "output format: table, json, csv or parquet")
	expanded := c.Flags().BoolP("expanded", "x", false, "print each column on its own line, like \\x")
	var steps []step
	c.Flags().VarP(&stepFlag{steps: &steps}, "command", "c", "statements to run, separated by semicolons, or a backslash command such as \\d; may be repeated")
	c.Flags().VarP(&stepFlag{steps: &steps, file: true}, "file", "f", "file of statements to run, or - for stdin; may be repeated")
	c.RunE = func(c *cobra.Command, args []string) error {
		if len(steps) > 0 && len(args) > 0 {
			return usagef("specify statements either with -c and -f or in a file, not both; %q is treated as a file name", args[0])
		}
		if len(args) == 1 {
			steps = []step{{file: true, text: args[0]}}
		}
		s := &shell{app: a, sink: a.stdout, follow: true}
		if *expanded {
			s.layout = expandedOn
		}
		if err := s.setFormat(*format); err != nil {
			return err
		}
		for _, st := range steps {
			_, err := os.Stat(st.text)
			switch {
			case !st.file || st.text == "-" || err == nil:
			case errors.Is(err, os.ErrNotExist) && strings.Contains(st.text, " "):
				return usagef("file %q does not exist; use -c to pass a statement", st.text)
			default:
				return usagef("%v", err)
			}
		}
		cl, err := connect(c.Context(), *addr)
		if err != nil {
			return err
		}
		defer cl.Close()
		s.c, s.session = cl, cl.Session()
		switch {
		case len(steps) > 0:
			err = s.runSteps(c.Context(), steps)
		case isTerminal(a.stdin):
			return a.prompt(c.Context(), s)
		default:
			err = s.runScript(c.Context(), a.stdin, "stdin")
		}
		if errors.Is(err, errQuit) {
			return nil
		}
		return err
	}
	return c
}

// step is one -c or -f of the command line.
type step struct {
	file bool
	text string
}

// stepFlag gathers steps in their order.
type stepFlag struct {
	steps *[]step
	file  bool
}

func (f *stepFlag) String() string { return "" }
func (f *stepFlag) Type() string {
	if f.file {
		return "FILE"
	}
	return "SQL"
}
func (f *stepFlag) Set(text string) error {
	*f.steps = append(*f.steps, step{f.file, text})
	return nil
}

// shell runs statements in one session.
type shell struct {
	app     *app
	c       *client.Client
	session *client.Session
	follow  bool               // an interrupted SUBSCRIBE is a regular end
	held    []client.Statement // from BEGIN on: a transaction is sent as a whole

	sink   io.Writer // where results go
	pager  *pager    // the sink, if that is a terminal that people read
	out    resultWriter
	format string
	layout expandedMode
	timing bool

	typed    string       // at the prompt, and not run yet
	last     string       // what was run last there
	remember func(string) // puts a text into the history
	depth    int          // of files that include each other
}

func (s *shell) setFormat(format string) error {
	out, err := newResultWriter(format, s.sink)
	if err != nil {
		return err
	}
	if t, ok := out.(*tableWriter); ok {
		t.wish, t.people = s.layout, s.pager != nil || isTerminal(s.sink)
		if s.pager != nil {
			t.screen = s.pager.width
		}
	}
	if p, ok := out.(*parquetWriter); ok {
		if format == s.format { // the file may have been written already
			return nil
		}
		p.notice = func(text string) { s.say("NOTICE: %s", oneLine(text)) }
	}
	s.out, s.format = out, format
	return nil
}

func (s *shell) runSteps(ctx context.Context, steps []step) error {
	for _, st := range steps {
		var err error
		switch {
		case !st.file && strings.HasPrefix(strings.TrimSpace(st.text), `\`):
			err = s.backslash(ctx, st.text)
		case !st.file:
			err = s.runAll(ctx, client.SplitAll(st.text), 0)
		case st.text == "-":
			err = s.runScript(ctx, s.app.stdin, "stdin")
		default:
			err = s.include(ctx, st.text)
		}
		if err != nil {
			return err
		}
	}
	return s.runHeld(ctx)
}

// runAll runs statements until one fails. line is the number of the line before the text that they are from.
func (s *shell) runAll(ctx context.Context, statements []client.Statement, line int) error {
	for _, st := range statements {
		st.Line += line
		if err := s.run(ctx, st); err != nil {
			return err
		}
	}
	return nil
}

// run runs one statement and writes its result. Those of a transaction wait for its end.
func (s *shell) run(ctx context.Context, st client.Statement) error {
	if strings.HasPrefix(st.Text, `\`) { // behind a semicolon
		return s.backslash(ctx, st.Text)
	}
	begins, ends := transactionBounds(st.Text)
	if begins || len(s.held) > 0 {
		if s.held = append(s.held, st); ends {
			return s.runHeld(ctx)
		}
		return nil
	}
	if view, after, ok := parseSubscribe(st.Text); ok {
		// The Subscribe call resumes after a failure, but serves only materialized views and tables.
		if err := s.subscribe(ctx, view, after); !fault.HasReason(err, "NOT_A_VIEW") {
			return err
		}
	}
	if words := client.Tokens(st.Text); len(words) > 0 && strings.EqualFold(words[0], "subscribe") {
		return s.subscribeToQuery(ctx, atPosition(st))
	}
	return s.query(ctx, atPosition(st))
}

// runHeld runs the transaction that waits for its end, if there is one.
func (s *shell) runHeld(ctx context.Context) error {
	if len(s.held) == 0 {
		return nil
	}
	text := inPositions(s.held)
	s.held = nil
	return s.query(ctx, text)
}

// query runs a text and writes the results of its statements.
func (s *shell) query(ctx context.Context, text string) error {
	begun := time.Now()
	if s.pager != nil {
		s.pager.read = 0
	}
	defer func() {
		if s.timing {
			took := time.Since(begun)
			if s.pager != nil {
				took -= s.pager.read
			}
			s.say("Time: %.3f ms", float64(took.Microseconds())/1000)
		}
	}()
	rows, err := s.session.Query(ctx, text)
	if err != nil {
		return err
	}
	defer rows.Close()
	for {
		err := s.write(rows)
		if err != nil {
			err = errors.Join(err, s.out.flush())
		}
		if s.pager != nil {
			s.pager.finish()
		}
		if err != nil {
			return err
		}
		if !rows.NextStatement() {
			return rows.Err()
		}
	}
}

// transactionBounds tells whether a statement begins a transaction, and whether it ends one.
func transactionBounds(text string) (begins, ends bool) {
	words := client.Tokens(strings.ToUpper(text))
	switch words[0] {
	case "BEGIN", "START":
		return true, false
	case "COMMIT", "END", "ABORT", "ROLLBACK":
		chain := slices.Contains(words, "CHAIN") && !slices.Contains(words, "NO")
		return false, !chain && !slices.Contains(words, "TO")
	}
	return false, false
}

func (s *shell) write(rows *client.Rows) error {
	columns := rows.Columns()
	if columns != nil {
		if err := s.out.begin(columns); err != nil {
			return err
		}
	}
	for (s.pager == nil || !s.pager.left()) && rows.Next() {
		if err := s.out.row(rows.Values()); err != nil {
			return err
		}
	}
	if err := rows.Err(); err != nil {
		return err
	}
	for _, notice := range rows.Notices() {
		fmt.Fprintf(s.app.stderr, "NOTICE: %s\n", oneLine(notice))
	}
	if columns != nil {
		return s.out.end()
	}
	return s.out.done(rows.Tag())
}

// maxPadding bounds what atPosition adds to a statement.
const maxPadding = 64 << 10

// atPosition puts the statement at the place in a text that it has in the script, so that the line and column of the
// server's messages are those of the script.
func atPosition(st client.Statement) string {
	if st.Line+st.Column > maxPadding {
		return st.Text
	}
	return strings.Repeat("\n", st.Line-1) + strings.Repeat(" ", st.Column-1) + st.Text
}

// inPositions puts statements one behind the other, each at its place in the script where there is room.
func inPositions(statements []client.Statement) string {
	var b strings.Builder
	b.WriteString(atPosition(statements[0]))
	line := statements[0].Line + strings.Count(statements[0].Text, "\n")
	for _, st := range statements[1:] {
		b.WriteString(";\n")
		line++
		if st.Line >= line && st.Line+st.Column <= maxPadding {
			b.WriteString(strings.Repeat("\n", st.Line-line) + strings.Repeat(" ", st.Column-1))
			line = st.Line
		}
		b.WriteString(st.Text)
		line += strings.Count(st.Text, "\n")
	}
	return b.String()
}

// parseSubscribe recognises SUBSCRIBE TO view [AFTER TICK n]. Anything else that begins with SUBSCRIBE is left to the
// server, which says what is wrong with it.
func parseSubscribe(text string) (view string, after uint64, ok bool) {
	tokens := client.Tokens(text)
	if len(tokens) < 3 || !strings.EqualFold(tokens[0], "subscribe") || !strings.EqualFold(tokens[1], "to") {
		return "", 0, false
	}
	view, ok = identifier(tokens[2])
	switch {
	case !ok:
		return "", 0, false
	case len(tokens) == 3:
		return view, 0, true
	case len(tokens) == 6 && strings.EqualFold(tokens[3], "after") && strings.EqualFold(tokens[4], "tick"):
		n, err := strconv.ParseUint(tokens[5], 10, 64)
		return view, n, err == nil
	}
	return "", 0, false
}

// identifier is a name as PostgreSQL reads it: folded to lower case unless it is quoted.
func identifier(token string) (string, bool) {
	if strings.HasPrefix(token, `"`) {
		if len(token) < 3 || !strings.HasSuffix(token, `"`) {
			return "", false
		}
		return strings.ReplaceAll(token[1:len(token)-1], `""`, `"`), true
	}
	for i := range len(token) {
		c := token[i]
		if c != '_' && c != '$' && c < 0x80 && (c < '0' || c > '9') && (c|0x20 < 'a' || c|0x20 > 'z') {
			return "", false
		}
	}
	if token == "" || token[0] >= '0' && token[0] <= '9' {
		return "", false
	}
	return strings.ToLower(token), true
}

// subscribe writes a view's changes, each tick's lines together, until ctx ends.
func (s *shell) subscribe(ctx context.Context, view string, after uint64) error {
	if s.pager != nil { // it would hold changes back
		defer s.pager.live()()
	}
	begun, warning := false, ""
	for change, err := range s.c.Subscribe(ctx, view, client.AfterTick(after)) {
		if err != nil {
			if ctx.Err() != nil && errors.Is(err, fault.Of(fault.Canceled)) && s.follow {
				return nil
			}
			return err
		}
		if !begun {
			begun = true
			if err := s.out.beginChanges(change.Columns); err != nil {
				return err
			}
		}
		if change.Warning != warning && change.Warning != "" {
			fmt.Fprintf(s.app.stderr, "NOTICE: %s\n", oneLine(change.Warning))
		}
		warning = change.Warning
		if err := s.writeChange(change); err != nil {
			return err
		}
	}
	return nil
}

// subscribeToQuery runs SUBSCRIBE as a statement and writes each row as it arrives, until ctx ends.
func (s *shell) subscribeToQuery(ctx context.Context, text string) error {
	if s.pager != nil {
		defer s.pager.live()()
	}
	rows, err := s.session.Query(ctx, text)
	if err != nil {
		return err
	}
	defer rows.Close()
	const leading = 2 // _tick and _weight
	if columns := rows.Columns(); len(columns) >= leading {
		err = errors.Join(s.out.beginChanges(columns[leading:]), s.out.flush())
	}
	for err == nil && rows.Next() {
		values := rows.Values()
		err = errors.Join(s.out.change(uint64(values[0].Int), values[1].Int, values[leading:]), s.out.flush())
	}
	if err == nil && (ctx.Err() == nil || !s.follow) {
		err = rows.Err()
	}
	return err
}

func (s *shell) writeChange(change *client.Change) error {
	for _, r := range change.Rows {
		if err := s.out.change(change.Tick, r.Weight, r.Values); err != nil {
			return err
		}
	}
	if len(change.Rows) == 0 {
		if err := s.out.progress(change.Tick); err != nil {
			return err
		}
	}
	return s.out.flush()
}
