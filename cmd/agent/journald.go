package agent

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/retry"
)

// JournaldInput reads the journal of systemd.
type JournaldInput struct {
	Units     []string // those alone; empty: all
	Directory string   // of the journal's files; empty: the machine's own
	From      string   // where the agent begins when it first runs: start or end
	Stream    string
	Format    string // text or json
}

func (in *JournaldInput) validate() error {
	in.Stream, in.From = orElse(in.Stream, "logs"), orElse(in.From, "start")
	return errors.Join(checkFrom(in.From), checkFormat(&in.Format))
}

// journald follows the journal by journalctl, which knows the files of all versions.
type journald struct {
	JournaldInput
	program string // journalctl
	checked string // the last cursor that checkCursor has looked up
	agent   *Config
	out     *output
}

// position is the name under which the queue has the cursor of the last entry.
func (in *journald) position() string {
	return strings.Join(append([]string{"journal", in.Directory}, in.Units...), " ")
}

// firstRun returns the time from which from = "end" reads until there is a cursor. It is stored, so that the entries of a downtime are not skipped.
func (in *journald) firstRun(ctx context.Context) (time.Time, error) {
	name, first := "first run of "+in.position(), time.Now()
	if stored := in.out.q.allPositions()[name]; stored != nil {
		err := json.Unmarshal(stored, &first)
		return first, err
	}
	stored, err := json.Marshal(first)
	if err != nil {
		return first, err
	}
	return first, in.out.q.put(ctx, nil, positions{name: stored}, true, func() {}) // a waiter makes the queue write at once
}

// arguments returns the arguments of journalctl to resume after a cursor or, without one, at a time. A zero time means the start of the journal.
func (in *journald) arguments(cursor string, since time.Time) []string {
	args := []string{"--follow", "--quiet", "--output=json", "--all"} // without all it leaves out what is long
	switch {
	case cursor != "":
		args = append(args, "--no-tail", "--after-cursor="+cursor)
	case !since.IsZero():
		args = append(args, "--no-tail", fmt.Sprintf("--since=@%d.%06d", since.Unix(), since.Nanosecond()/1000))
	default:
		args = append(args, "--no-tail")
	}
	return append(args, in.selection()...)
}

// selection returns the arguments of journalctl that select the input's entries.
func (in *journald) selection() (args []string) {
	if in.Directory != "" {
		args = append(args, "--directory="+in.Directory)
	}
	for _, unit := range in.Units {
		args = append(args, "--unit="+unit)
	}
	return args
}

func (in *journald) run(ctx context.Context) error {
	told := ""
	for ctx.Err() == nil {
		err := in.once(ctx)
		if text := fmt.Sprint(err); ctx.Err() == nil && text != told {
			in.out.log.Warn("cannot follow the journal; retrying", "error", text)
			told = text
		}
		_ = retry.Pause(ctx, restartAfter)
	}
	return nil
}

// once follows until journalctl ends.
func (in *journald) once(ctx context.Context) error {
	cursor := ""
	if at := in.out.q.allPositions()[in.position()]; at != nil {
		_ = json.Unmarshal(at, &cursor) // it was written here
	}
	in.checkCursor(ctx, cursor)
	var since time.Time
	if cursor == "" && in.From == "end" {
		var err error
		if since, err = in.firstRun(ctx); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	c := exec.CommandContext(ctx, in.program, in.arguments(cursor, since)...)
	c.WaitDelay = time.Second
	var problems bytes.Buffer
	c.Stderr = &problems
	printed, err := c.StdoutPipe()
	if err != nil {
		return err
	}
	if err := c.Start(); err != nil {
		return err
	}
	lines := bufio.NewReaderSize(printed, 64<<10)
	for err == nil {
		var line []byte
		if line, err = readUntil(lines, '\n', maxEvent); err == nil {
			err = in.take(ctx, line)
		}
	}
	cancel()
	ended := c.Wait()
	if text := strings.TrimSpace(problems.String()); text != "" {
		return errors.New(text)
	}
	return fmt.Errorf("%s ended: %w", in.program, errors.Join(err, ended))
}

const (
	// checkTimeout bounds the lookup of a cursor.
	checkTimeout = 10 * time.Second
	// journalPause is a wait for the buffer after which the journal may have removed entries that were not read.
	journalPause = time.Second
)

// checkCursor warns if the journal no longer has the entry that was read last. journalctl would silently continue with the oldest one.
func (in *journald) checkCursor(ctx context.Context, cursor string) {
	if cursor == "" || cursor == in.checked {
		return
	}
	in.checked = cursor
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	c := exec.CommandContext(ctx, in.program, append(in.selection(), "--quiet", "--output=json", "--cursor="+cursor)...)
	c.WaitDelay = time.Second
	printed, err := c.StdoutPipe()
	if err != nil || c.Start() != nil {
		return // following the journal fails too, and reports why
	}
	line, err := readUntil(bufio.NewReader(printed), '\n', maxEvent)
	if err == nil {
		cancel()
	}
	ended := c.Wait()
	_, first, invalid := journalEntry(line, in.agent.Host)
	if len(line) == 0 && ended == nil || invalid == nil && entryOf(first) != entryOf(cursor) {
		in.out.log.Warn("the journal no longer has the entry that was read last; any entries that were removed with it are lost", "cursor", cursor)
	}
}

// entryOf returns the part of a cursor that stays the same when journald moves the entry to another file.
func entryOf(cursor string) string { return cursor[max(0, strings.Index(cursor, ";b=")):] }

// take puts an entry into the queue, with its cursor. It waits for room: the journal keeps what comes meanwhile.
func (in *journald) take(ctx context.Context, line []byte) error {
	e, cursor, err := journalEntry(line, in.agent.Host)
	if err != nil {
		in.out.lose(1, err)
		return nil
	}
	at, err := json.Marshal(cursor)
	if err != nil {
		return err
	}
	began := time.Now()
	if err = in.out.q.put(ctx, [][]byte{e.record(in.Format)}, positions{in.position(): at}, true, nil); err == nil && time.Since(began) >= journalPause {
		in.checkCursor(ctx, cursor)
	}
	return err
}

// journalNames are what fields of the journal are called in records. Others with _ in front are the journal's own, and are left out; the rest have their names.
var journalNames = map[string]string{
	"MESSAGE": "message", "_HOSTNAME": "host", "_SYSTEMD_UNIT": "systemd.unit", "_SYSTEMD_USER_UNIT": "systemd.user_unit", "_PID": "process.pid", "_EXE": "process.executable.path",
	"_TRANSPORT": "transport", "CONTAINER_NAME": "container_name", "CONTAINER_ID_FULL": "container.id",
}

// journalEntry reads an entry as journalctl prints it. host is the machine's, where the entry doesn't say.
func journalEntry(line []byte, host string) (e *event, cursor string, err error) {
	members, err := membersOf(line)
	if err != nil {
		return nil, "", fmt.Errorf("journalctl printed %.100q: %w", line, err)
	}
	e = &event{at: time.Now(), from: host}
	unit, program := "", ""
	for _, m := range members {
		value := journalText(m.value)
		switch m.name {
		case "__CURSOR":
			cursor = value
		case "__REALTIME_TIMESTAMP":
			if micros, err := strconv.ParseInt(value, 10, 64); err == nil {
				e.at = time.UnixMicro(micros)
			}
		case "PRIORITY":
			if n, err := strconv.Atoi(value); err == nil && n >= 0 && n < len(severities) {
				e.text("severity", severities[n])
			}
		case "SYSLOG_IDENTIFIER":
			program = value
		case "_COMM":
			program = orElse(program, value)
		default:
			name, known := journalNames[m.name]
			if m.name == "_SYSTEMD_UNIT" {
				unit = strings.TrimSuffix(value, ".service")
			}
			if !known && (value == "" || strings.HasPrefix(m.name, "_")) {
				continue
			}
			e.text(orElse(name, m.name), value)
		}
	}
	if !slices.ContainsFunc(e.members, func(m member) bool { return m.name == "container_name" }) { // which Docker's log driver journald gives
		e.text("service", orElse(program, unit))
	}
	return e, cursor, nil
}

// journalText is a field's value: a text, the bytes of one that isn't printable, or several texts where the field was given more than once.
func journalText(value []byte) string {
	var text string
	if json.Unmarshal(value, &text) == nil {
		return text
	}
	var parts []json.RawMessage
	if json.Unmarshal(value, &parts) != nil {
		return ""
	}
	var raw []byte
	var texts []string
	for _, p := range parts {
		if b, err := strconv.ParseUint(string(p), 10, 8); err == nil {
			raw = append(raw, byte(b))
		} else {
			texts = append(texts, journalText(p))
		}
	}
	if raw != nil {
		return strings.ToValidUTF8(string(raw), "\ufffd")
	}
	return strings.Join(texts, "\n")
}
