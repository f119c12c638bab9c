package scenario

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/cmd/projectdir"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/node"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
)

// commandTimeout bounds one command.
const commandTimeout = 2 * time.Minute

// runner runs one script.
type runner struct {
	client  *client.Client
	session *client.Session
	ingest  millracev1.IngestClient
	clock   *clock // nil on the real clock

	tick     uint64            // of the last command
	steps    map[string]uint64 // the ticks of the commands with step=NAME
	followed []*followed
	alerts   map[string]*followed
}

// Run runs the commands, and sets their Actual. With a project, it applies that first, and only the script moves the clock. Otherwise the node is
// empty and follows the real clock. An error means that the script could not be run to its end.
func (s *Script) Run(ctx context.Context, project projectdir.Files) (err error) {
	r := &runner{steps: map[string]uint64{}, alerts: map[string]*followed{}}
	addresses, stop, err := StartNode(func(cfg *node.Config) {
		if project != nil {
			r.clock = newClock(s)
			cfg.Env.TestClock, cfg.SubscribeProgress = r.clock.read, time.Millisecond
		}
	})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, stop()) }()
	conn, err := grpc.NewClient(addresses.GRPC, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return err
	}
	defer conn.Close()
	if r.client, err = client.Dial(ctx, []string{addresses.GRPC}); err != nil {
		return err
	}
	defer r.client.Close()
	r.session, r.ingest = r.client.Session(), millracev1.NewIngestClient(conn)
	if project != nil {
		if err := r.apply(ctx, project); err != nil {
			return err
		}
	}
	for _, c := range s.Commands {
		if err := r.run(ctx, c); err != nil {
			return fmt.Errorf("%s:%d: %w", s.Path, c.Line, err)
		}
	}
	return nil
}

func (r *runner) apply(ctx context.Context, project projectdir.Files) error {
	if err := r.query(ctx, project.Statement(syntax.ApplyProject, nil), nil); err != nil {
		return err
	}
	return r.findAlerts(ctx)
}

var stepArgument = regexp.MustCompile(`(?:^| )step=(\w+)$`)

func (r *runner) run(ctx context.Context, c *Command) error {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	lines, err := r.dispatch(ctx, c, stepArgument.ReplaceAllString(c.Arguments, ""))
	if step := stepArgument.FindStringSubmatch(c.Arguments); step != nil {
		r.steps[step[1]] = r.tick
	}
	for _, f := range r.followed {
		lines = append(lines, r.changes(ctx, f)...)
	}
	c.Actual = nil
	for _, text := range lines {
		for line := range strings.SplitSeq(strings.ReplaceAll(text, "\r", `\r`), "\n") {
			if isBlank(line) { // it would end the expected output
				line = "(empty)"
			}
			c.Actual = append(c.Actual, line)
		}
	}
	return cmp.Or(err, ctx.Err(), r.clock.checkDrift(r.tick))
}

func (r *runner) dispatch(ctx context.Context, c *Command, arguments string) (lines []string, err error) {
	if arguments == "" && c.Name != "sql" && c.Name != "alerts" {
		return nil, fmt.Errorf("%s needs an argument", c.Name)
	}
	switch c.Name {
	case "sql":
		return r.sql(ctx, strings.TrimSpace(arguments+"\n"+strings.Join(c.Input, "\n"))), nil
	case "send":
		return r.send(ctx, arguments, c.Input), nil
	case "follow":
		for view := range strings.FieldsSeq(arguments) {
			r.followed = append(r.followed, &followed{name: view})
		}
		return nil, nil
	case "counts":
		for view := range strings.FieldsSeq(arguments) {
			lines = append(lines, r.counts(ctx, view))
		}
		return lines, nil
	case "alerts":
		return r.alertEvents(ctx, strings.Fields(arguments))
	}
	return nil, r.moveTime(ctx, c.Name, arguments)
}

// query runs a statement, and passes each row to fn by the names of its columns. fn may be nil.
func (r *runner) query(ctx context.Context, text string, fn func(map[string]record.Value)) error {
	rows, err := r.session.Query(ctx, text)
	if err != nil {
		return err
	}
	defer rows.Close()
	for row := map[string]record.Value{}; rows.Next(); {
		for i, v := range rows.Values() {
			row[rows.Columns()[i].Name] = v
		}
		if fn != nil {
			fn(row)
		}
	}
	r.tick = max(r.tick, rows.Tick())
	return rows.Err()
}

// await returns when a relation is as far as the last command.
func (r *runner) await(ctx context.Context, relation string) error {
	_, err := r.session.Exec(ctx, "SELECT 1 FROM "+syntax.NameText(relation)+" LIMIT 1")
	return err
}

func (r *runner) counts(ctx context.Context, view string) string {
	line := failure(fmt.Errorf("%q is not a materialized view", view))
	if err := cmp.Or(r.await(ctx, view), r.query(ctx, "SHOW VIEWS", func(row map[string]record.Value) {
		if string(row["name"].Bytes) == view {
			line = fmt.Sprintf("%s: %d late, %d errors", view, row["late"].Int, row["errors"].Int)
		}
	})); err != nil {
		return failure(err)
	}
	return line
}

var stepName = regexp.MustCompile(`@\w+`)

// sql returns the rows of the last statement, its tag, or the error.
func (r *runner) sql(ctx context.Context, text string) []string {
	rows, err := r.session.Query(ctx, stepName.ReplaceAllStringFunc(text, func(name string) string {
		if tick, ok := r.steps[name[1:]]; ok {
			return fmt.Sprint(tick)
		}
		return name
	}))
	if err != nil {
		return []string{failure(err)}
	}
	defer rows.Close()
	for {
		var lines []string
		for rows.Next() {
			lines = append(lines, r.rowText(rows.Values()))
		}
		if rows.Columns() == nil {
			lines = []string{rows.Tag()}
		}
		if rows.NextStatement() {
			continue
		}
		if r.tick = max(r.tick, rows.Tick()); rows.Err() != nil {
			return []string{failure(rows.Err())}
		}
		return lines
	}
}

// send appends records. In a project's test it reports those that are invalid, which are most likely mistakes.
func (r *runner) send(ctx context.Context, stream string, records []string) (lines []string) {
	if err := r.append(ctx, stream, records...); err != nil {
		return []string{failure(err)}
	}
	if r.clock == nil {
		return nil
	}
	for dead, err := range r.client.Read(ctx, stream, client.DeadLetters()) {
		if err != nil {
			return []string{failure(err)}
		}
		if dead.Tick == r.tick {
			lines = append(lines, "invalid record: "+fraction.ReplaceAllString(dead.Error, "$1"))
		}
	}
	return lines
}

// append sends one batch, so that its records share a tick, and waits until that tick has ended.
func (r *runner) append(ctx context.Context, stream string, records ...string) error {
	req := &millracev1.AppendRequest{Stream: stream, Records: &millracev1.Records{}, SeenTick: r.tick}
	for _, value := range records {
		req.Records.Records = append(req.Records.Records, &millracev1.Record{Value: []byte(value)})
	}
	resp, err := r.ingest.Append(ctx, req)
	if err != nil {
		return fault.FromGRPC(err)
	}
	r.tick = max(r.tick, resp.Tick)
	r.client.See(r.tick)
	return r.await(ctx, stream)
}

var (
	longNumber = regexp.MustCompile(`\b\d{14,}\b( \([-0-9:. ]*Z\))?`) // a tick, and its time
	fraction   = regexp.MustCompile(`(\d\d:\d\d:\d\d)\.\d+`)
)

// failure returns an error with its SQLSTATE, without what differs from run to run.
func failure(err error) string {
	code := "?"
	if f, ok := errors.AsType[*fault.Error](err); ok {
		code = f.GetSQLState()
	}
	return fmt.Sprintf("error %s: %s", code, longNumber.ReplaceAllString(err.Error(), "N"))
}

func (r *runner) rowText(values []record.Value) string {
	columns := make([]string, len(values))
	for i, v := range values {
		if columns[i] = "NULL"; !v.Null {
			columns[i] = strings.TrimSuffix(string(record.AppendTextValue(nil, v)), "+00")
		}
		if r.clock != nil && v.Type.Elem().IsInstant() { // see clock
			columns[i] = fraction.ReplaceAllString(columns[i], "$1")
		}
	}
	return strings.Join(columns, " | ")
}
