package agent

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/test/kit/systems"
)

// modelLog is a log with its writer.
type modelLog struct {
	name    string
	link    string // the symbolic link through which it is followed, if any
	wanted  bool
	flags   int
	header  string // the first line of every generation, if any
	dated   bool   // rotated files are named by date rather than by number
	infix   bool   // the date precedes the extension
	f       *os.File
	moved   string // the name of f's file if that has been rotated
	rest    string // the unwritten part of the current line
	rotated []string
}

// model applies random operations to logs and to the agent, and knows which lines must arrive. It has no notion of positions or file identity.
type model struct {
	*world
	rand    *rand.Rand
	logs    []*modelLog
	want    map[string]int
	history bool // lines are being written before the first start
	serial  int
	trace   []string
}

func (m *model) note(format string, args ...any) {
	m.trace = append(m.trace, fmt.Sprintf(format, args...))
}

func (m *model) next() int {
	m.serial++
	return m.serial
}

func (m *model) addLog(name, link string, wanted bool) *modelLog {
	l := &modelLog{name: name, link: link, wanted: wanted, flags: os.O_APPEND * m.rand.IntN(2), dated: m.rand.IntN(3) == 0}
	l.infix = l.dated && m.rand.IntN(2) == 0 && wanted && filepath.Base(name) != "app-2.log"
	if m.rand.IntN(3) == 0 {
		l.header = "the same header"
	}
	m.note("add %s, link %q, flags %d", name, link, l.flags)
	m.logs = append(m.logs, l)
	if m.reopen(l); link != "" {
		m.link(link, name)
	}
	return l
}

// reopen makes the writer open the log's name, as after SIGHUP or a restart.
func (m *model) reopen(l *modelLog) {
	if l.f != nil {
		m.endLine(l)
		l.f.Close()
	}
	l.f, l.moved = m.open(l.name, l.flags), ""
	_, err := l.f.Seek(0, 2)
	m.must(err)
}

func (m *model) expectLine(l *modelLog, line string) string {
	if l.wanted && !(m.history && m.cfg.From == "end") {
		m.want[line]++
	}
	return line + "\n"
}

func (m *model) endLine(l *modelLog) {
	if l.rest != "" {
		m.writeTo(l.f, l.rest)
		l.rest = ""
	}
}

func (m *model) writeLines(l *modelLog) {
	m.endLine(l)
	text := ""
	if info, err := l.f.Stat(); err == nil && info.Size() == 0 && l.header != "" {
		text = m.expectLine(l, l.header)
	}
	for range 1 + m.rand.IntN(3) {
		text += m.expectLine(l, fmt.Sprintf("%d of %s%s", m.next(), l.name, strings.Repeat(".", m.rand.IntN(2)*m.rand.IntN(400))))
	}
	// The agent sends the unterminated line of an idle rotated file as it is, so only the live file gets one.
	if l.moved == "" && !m.history && m.rand.IntN(4) == 0 {
		text, l.rest = text[:len(text)-3], text[len(text)-3:]
	}
	m.note("write to %s (%s) up to %d, %d bytes", l.name, l.moved, m.serial, len(text))
	m.writeTo(l.f, text)
}

// nextRotatedName frees and returns the name of the next rotated file.
func (m *model) nextRotatedName(l *modelLog) string {
	if m.endLine(l); l.moved != "" {
		m.reopen(l)
	}
	name := l.name + ".1"
	if l.infix {
		name = fmt.Sprintf("%s-2026-12-26T%06d.log", strings.TrimSuffix(l.name, ".log"), m.next())
	} else if l.dated {
		name = fmt.Sprintf("%s-20261226-%06d", l.name, m.next())
	}
	for i := 0; i < len(l.rotated) && !l.dated; i++ {
		to := fmt.Sprintf("%s.%d", l.name, len(l.rotated)-i+1)
		if isGzip(l.rotated[i]) {
			to += gzipExtension
		}
		m.rename(l.rotated[i], to)
		l.rotated[i] = to
		m.maybeStep()
	}
	l.rotated = append(l.rotated, name)
	return name
}

func (m *model) rotateByRename(l *modelLog) {
	l.moved = m.nextRotatedName(l)
	m.note("rename %s to %s", l.name, l.moved)
	if m.rename(l.name, l.moved); m.rand.IntN(2) == 0 {
		m.maybeStep()
		m.open(l.name, 0).Close()
	}
}

func (m *model) rotateByCopy(l *modelLog) {
	to := m.nextRotatedName(l)
	m.note("copy %s to %s", l.name, to)
	text := m.read(l.name)
	cut := m.rand.IntN(len(text) + 1)
	for _, part := range []string{"", text[:cut], text[cut:]} {
		m.write(to, part)
		m.maybeStep()
	}
	m.note("truncate %s", l.name)
	m.truncate(l.name)
}

func (m *model) compressOne(l *modelLog) {
	for i, name := range l.rotated {
		if !isGzip(name) && name != l.moved {
			m.note("compress %s", name)
			m.compress(name)
			l.rotated[i] += gzipExtension
			return
		}
	}
}

// replaceInode does what an editor or a restore does.
func (m *model) replaceInode(l *modelLog) {
	m.note("replace the inode of %s", l.name)
	m.reopen(l)
	m.copy(l.name, "temporary")
	m.rename("temporary", l.name)
	m.reopen(l)
}

// deleteFiles deletes files that have been read, which frees their inodes for reuse.
func (m *model) deleteFiles(l *modelLog) {
	m.note("settle, then delete files of %s", l.name)
	m.reopen(l)
	if m.settle(); m.rand.IntN(2) == 0 {
		m.note("stop")
		m.stop()
	}
	for _, name := range l.rotated {
		m.remove(name)
	}
	l.rotated = nil
	switch {
	case strings.HasPrefix(l.name, "pods/"):
		m.note("remove the directory")
		l.f.Close()
		m.remove(filepath.Dir(filepath.Dir(l.name)))
		m.logs = slices.DeleteFunc(m.logs, func(other *modelLog) bool { return other == l })
	case m.rand.IntN(2) == 0:
		m.note("recreate the log")
		m.remove(l.name)
		m.reopen(l)
	}
}

// maybeStep lets the agent take a step, crash, stop or start. It is called between the system calls of a rotation too.
func (m *model) maybeStep() {
	switch n := m.rand.IntN(20); {
	case m.in == nil && n < 4:
		m.note("start")
		m.start()
	case m.in == nil:
	case n < 9:
		pause := []time.Duration{0, readEvery, 1100 * time.Millisecond, 1100 * time.Millisecond, 6 * time.Second, 2 * closeIdle}[m.rand.IntN(6)]
		m.note("step after %v", pause)
		m.now = m.now.Add(pause)
		m.in.step(m.t.Context())
	case n == 9:
		q := &m.queue
		kept := q.synced + m.rand.IntN(len(q.entries)-q.synced+1)
		m.note("crash, losing %d entries", len(q.entries)-kept)
		q.entries = q.entries[:kept]
		m.stop()
	case n == 10:
		m.note("stop")
		m.stop()
	}
}

func (m *model) operate() {
	l := m.logs[m.rand.IntN(len(m.logs))]
	switch n := m.rand.IntN(40); {
	case n < 20:
		m.writeLines(l)
	case n < 25:
		m.rotateByRename(l)
	case n < 30:
		m.rotateByCopy(l)
	case n < 33:
		m.note("reopen %s", l.name)
		m.reopen(l)
	case n < 36:
		m.compressOne(l)
	case n < 37:
		m.replaceInode(l)
	case n < 38:
		m.addLog(fmt.Sprintf("pods/pod%d/container/0.log", m.next()), "", true)
	default:
		m.deleteFiles(l)
	}
	m.maybeStep()
}

// runModel returns the differences between the lines written and the lines queued, and the operations that led to them.
func runModel(t *testing.T, seed uint64, operations int, tamper func(string, *filePosition) bool) (problems, trace []string) {
	r := rand.New(rand.NewPCG(seed, 0))
	cfg := FileInput{
		Paths:   []string{[]string{"logs/*.log", "logs/*.log*"}[r.IntN(2)], "pods/**/*.log", "only/app.log"},
		Exclude: []string{"app-3.log*"}, From: []string{"start", "end"}[r.IntN(2)], Multiline: []string{"auto", "off"}[r.IntN(2)],
	}
	m := &model{world: newWorld(t, cfg), rand: r, want: map[string]int{}, history: true}
	defer m.stop()
	m.queue.tamper = tamper
	m.note("%+v", cfg)
	for _, l := range []modelLog{
		{name: "logs/app.log", wanted: true}, {name: "logs/app-2.log", wanted: true}, {name: "logs/app-3.log"},
		{name: "targets/0.log", link: "logs/link.log", wanted: true}, {name: "only/app.log", wanted: true}, {name: "only/app-2.log"},
	} {
		if added := m.addLog(l.name, l.link, l.wanted); r.IntN(3) > 0 {
			m.writeLines(added)
		}
	}
	m.history = false
	m.run(time.Second)
	for range operations {
		m.operate()
	}
	for _, l := range m.logs {
		m.reopen(l)
		l.f.Close()
	}
	for range 2 {
		m.settle()
		m.stop()
	}
	for _, line := range m.queue.messages() {
		m.want[line]--
	}
	for line, n := range m.want {
		if n != 0 {
			problems = append(problems, fmt.Sprintf("%+d times: %.40q", -n, line))
		}
	}
	slices.Sort(problems)
	return problems, m.trace
}

// TestRotationModel checks that every line of a selected log arrives exactly once, and no other line, under random rotation and crashes.
func TestRotationModel(t *testing.T) {
	seed := systems.Seed(t)
	for i := range uint64(systems.Steps(t, 20)) {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			if problems, trace := runModel(t, seed<<20+i, 100, nil); len(problems) > 0 {
				t.Errorf("%s\nafter:\n%s", strings.Join(problems, "\n"), strings.Join(trace, "\n"))
			}
		})
	}
}

func TestRotationModelFindsMistakes(t *testing.T) {
	for name, tamper := range map[string]func(string, *filePosition) bool{
		"the first scan is not remembered":    func(key string, _ *filePosition) bool { return !strings.HasPrefix(key, patternKeyPrefix) },
		"rotated files lose their positions":  func(_ string, p *filePosition) bool { return p.Location == p.Origin },
		"files are identified by inode alone": func(_ string, p *filePosition) bool { p.Prefix, p.Tail = nil, mark{}; return true },
	} {
		found := false
		for seed := uint64(0); seed < 20 && !found; seed++ {
			problems, _ := runModel(t, seed, 100, tamper)
			found = len(problems) > 0
		}
		if !found {
			t.Errorf("the model does not notice that %s", name)
		}
	}
}
