package agent

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"
)

// containerLine is a line of a container's log, as Docker (json-file) or Kubernetes' runtimes (CRI) write it.
type containerLine struct {
	at     time.Time
	stream string // stdout or stderr; empty: the line is of neither form, and is a text as it is
	text   []byte
	part   bool // the next line of the stream goes on with it: runtimes cut what has more than 16 KiB
}

// parseContainerLine reads a line without its end.
func parseContainerLine(line []byte) containerLine {
	whole := containerLine{text: line}
	if len(line) > 0 && line[0] == '{' {
		var docker struct {
			Log    *string
			Stream string
			Time   time.Time
		}
		if json.Unmarshal(line, &docker) != nil || docker.Log == nil || docker.Time.IsZero() {
			return whole
		}
		text, ended := strings.CutSuffix(*docker.Log, "\n")
		return containerLine{docker.Time, orElse(docker.Stream, "stdout"), []byte(strings.TrimSuffix(text, "\r")), !ended}
	}
	parts := bytes.SplitN(line, []byte(" "), 4) // time, stream, tags, text
	if len(parts) < 3 || string(parts[1]) != "stdout" && string(parts[1]) != "stderr" {
		return whole
	}
	at, err := time.Parse(time.RFC3339Nano, string(parts[0]))
	if err != nil {
		return whole
	}
	tag, _, _ := bytes.Cut(parts[2], []byte(":"))
	l := containerLine{at: at, stream: string(parts[1]), part: string(tag) == "P"}
	if len(parts) == 4 {
		l.text = parts[3]
	}
	return l
}

// containerTexts makes texts of the lines of a container's log: parts are joined, and so is what belongs together, in each of the container's streams for itself.
type containerTexts struct {
	joining joining
	held    []*containerText // that aren't given on, by where they begin
	size    int              // of their bytes
}

// containerText is one of which more may come.
type containerText struct {
	text
	heard time.Time // of its last line
	open  bool      // the stream's last one
	part  bool      // its last line isn't whole
	trace bool      // see joining.continues
}

// line takes a line that lies between two offsets.
func (c *containerTexts) line(line []byte, begin, end int64, take func(text)) {
	l := parseContainerLine(line)
	c.close(l.at)
	c.size += len(l.text)
	if last := c.last(l.stream); last != nil {
		if goesOn := last.part || c.joining.continues(&last.trace, l.text); goesOn && len(last.bytes)+len(l.text) < maxRecord {
			if !last.part {
				last.bytes = append(last.bytes, '\n')
				c.size++
			}
			last.bytes, last.end, last.part, last.heard = append(last.bytes, l.text...), end, l.part, l.at
			c.give(take)
			return
		}
		last.open = false
	}
	c.held = append(c.held, &containerText{
		text:  text{bytes: bytes.Clone(l.text), begin: begin, end: end, at: l.at, stream: l.stream},
		heard: l.at, open: true, part: l.part, trace: bytes.HasPrefix(l.text, []byte(traceback)),
	})
	c.give(take)
}

// close ends the texts to which nothing has come for a while: else a line of one stream would hold up those of the other.
func (c *containerTexts) close(now time.Time) {
	for _, t := range c.held {
		if now.Sub(t.heard) > quiet {
			t.open, t.part = false, false
		}
	}
}

// last returns the text that a line of a stream may belong to; nil: there is none.
func (c *containerTexts) last(stream string) *containerText {
	for _, t := range c.held {
		if t.open && t.stream == stream {
			return t
		}
	}
	return nil
}

// give gives on the texts that are complete, as many as lie wholly before the others: the file is read again from behind the last one, and none may come twice.
func (c *containerTexts) give(take func(text)) {
	if c.size >= maxRecord { // one stream says little, and the other much
		c.flush(take)
		return
	}
	n, end := 0, int64(0)
	for i, t := range c.held {
		if i > 0 && end <= t.begin {
			n = i
		}
		if t.open && !c.joining.single || t.part {
			c.drop(n, take)
			return
		}
		end = max(end, t.end)
	}
	c.drop(len(c.held), take)
}

// flush gives on all, whatever may still come.
func (c *containerTexts) flush(take func(text)) { c.drop(len(c.held), take) }

// drop emits the first n texts.
func (c *containerTexts) drop(n int, take func(text)) {
	for _, t := range c.held[:n] {
		c.size -= len(t.bytes)
		if len(bytes.TrimSpace(t.bytes)) > 0 {
			take(t.text)
		}
	}
	c.held = c.held[n:]
	if len(c.held) == 0 {
		c.held, c.size = nil, 0
	}
}

// Where Kubernetes has logs: containers/POD_NAMESPACE_CONTAINER-ID.log are links to pods/NAMESPACE_POD_UID/CONTAINER/0.log.
var (
	containerLink = regexp.MustCompile(`^([^_]+)_([^_]+)_(.+)-([0-9a-f]{64})\.log`)
	podFolder     = regexp.MustCompile(`^([^_]+)_([^_]+)_[^_]+$`)
)

// container is what the path of a log tells of the container.
type container struct {
	path       string
	name       string
	attributes []string // names, OpenTelemetry's, and values
}

func containerOf(path string) container {
	c := container{path: path}
	pod := func(namespace, pod, name string) {
		c.name, c.attributes = name, []string{"k8s.namespace.name", namespace, "k8s.pod.name", pod, "k8s.container.name", name}
	}
	dir, file := filepath.Split(path)
	dir = filepath.Clean(dir)
	if m := containerLink.FindStringSubmatch(file); m != nil {
		pod(m[2], m[1], m[3])
		c.attributes = append(c.attributes, "container.id", m[4])
		return c
	}
	if m := podFolder.FindStringSubmatch(filepath.Base(filepath.Dir(dir))); m != nil {
		pod(m[1], m[2], filepath.Base(dir))
		return c
	}
	if id, _, ok := strings.Cut(file, "-json.log"); ok {
		var docker struct{ Name string } // beside its log Docker has what it knows of the container
		if about, err := os.ReadFile(filepath.Join(dir, "config.v2.json")); err == nil {
			_ = json.Unmarshal(about, &docker) // without it the container has its id
		}
		c.name, c.attributes = strings.TrimPrefix(docker.Name, "/"), []string{"container.id", id}
	}
	return c
}
