package agent

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/internal/fault"
)

// Check tells what an agent with these settings, which have passed Validate, would do, and what is in its way. It collects and sends nothing.
func Check(ctx context.Context, cfg Config, out io.Writer) error {
	var problems []error
	say := func(what string, err error, format string, args ...any) {
		text := fmt.Sprintf(format, args...)
		if err != nil {
			problems = append(problems, err)
			text = "PROBLEM: " + err.Error()
		}
		fmt.Fprintf(out, "%-10s %s\n", what, text)
	}
	say("data", writable(cfg.Data), "%s, up to %d MiB for each stream", cfg.Data, cfg.Buffer>>20)
	for _, f := range cfg.File {
		found := f.matching()
		var unreadable error
		for _, path := range found {
			r, err := os.Open(path)
			if err != nil {
				unreadable = errors.Join(unreadable, err)
				continue
			}
			r.Close()
		}
		say("file", unreadable, "%s: %d files now, to stream %s", strings.Join(f.Paths, " "), len(found), f.Stream)
	}
	for _, j := range cfg.Journal {
		_, err := exec.LookPath("journalctl")
		say("journal", err, "%s, to stream %s", orElse(strings.Join(j.Units, " "), "all units"), j.Stream)
	}
	for _, s := range cfg.Syslog {
		say("syslog", s.canListen(ctx), "%s, to stream %s", s.Listen, s.Stream)
	}
	for _, f := range cfg.Fluentd {
		_, err := readKey(f.SharedKeyFile)
		say("fluentd", errors.Join(f.canListen(ctx), err), "%s, to stream %s", f.Listen, f.Stream)
	}
	for _, g := range cfg.GELF {
		say("gelf", g.canListen(ctx), "%s, to stream %s", g.Listen, g.Stream)
	}
	for _, s := range cfg.Socket {
		say("socket", s.canListen(ctx), "%s, to stream %s", s.Listen, s.Stream)
	}
	for _, s := range cfg.StatsD {
		say("statsd", s.canListen(ctx), "%s, to stream %s", s.Listen, s.Stream)
	}
	for _, m := range cfg.MQTT {
		say("mqtt", passwordThere(m.PasswordFile), "%s: %s, to stream %s", m.URL, strings.Join(m.Topics, " "), m.Stream)
	}
	for _, m := range cfg.Metrics {
		say("metrics", nil, "to stream %s", m.Stream)
	}
	for _, in := range cfg.Scrape {
		for _, warning := range in.loaded.Warnings {
			say("scrape", nil, "WARNING: %s", warning)
		}
		for _, failed := range in.loaded.Failed {
			say("scrape", failed.Err, "")
		}
		for _, job := range in.loaded.Jobs {
			targets, err := job.Targets(ctx)
			say("scrape", err, "job %s: %d targets now, every %v, to stream %s", job.Name, targets, job.Interval, in.Stream)
		}
	}
	for _, c := range cfg.Command {
		say("command", nil, "%s: to stream %s", c.Run, c.Stream)
	}
	c, err := client.Dial(ctx, cfg.Addr, cfg.Client...)
	say("cluster", err, "%s is reachable", strings.Join(cfg.Addr, " "))
	if err == nil {
		defer c.Close()
		for _, name := range cfg.streams() {
			info, err := c.Stream(ctx, name)
			switch {
			case fault.KindOf(err) == fault.NotFound:
				say("stream", nil, "%s will be created when the first records arrive", name)
			case err != nil:
				say("stream", err, "")
			default:
				columns := make([]string, len(info.Stream.Columns))
				for i, col := range info.Stream.Columns {
					columns[i] = col.Name
				}
				say("stream", nil, "%s has the columns %s", name, strings.Join(columns, ", "))
			}
		}
	}
	if len(problems) > 0 {
		return fmt.Errorf("%d problems", len(problems))
	}
	return nil
}

// streams returns the names of all that inputs send to, sorted.
func (c *Config) streams() []string {
	var out []string
	for _, in := range c.File {
		out = append(out, in.Stream)
	}
	for _, in := range c.Journal {
		out = append(out, in.Stream)
	}
	for _, in := range c.Syslog {
		out = append(out, in.Stream)
	}
	for _, in := range c.Fluentd {
		out = append(out, in.Stream)
	}
	for _, in := range c.GELF {
		out = append(out, in.Stream)
	}
	for _, in := range c.Socket {
		out = append(out, in.Stream)
	}
	for _, in := range c.StatsD {
		out = append(out, in.Stream)
	}
	for _, in := range c.MQTT {
		out = append(out, in.Stream)
	}
	for _, in := range c.Metrics {
		out = append(out, in.Stream)
	}
	for _, in := range c.Command {
		out = append(out, in.Stream)
	}
	for _, in := range c.Scrape {
		out = append(out, in.Stream)
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// writable tells whether files can be made in a folder, which may be missing yet.
func writable(dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	f, err := os.CreateTemp(dir, "check")
	if err != nil {
		return err
	}
	return errors.Join(f.Close(), os.Remove(filepath.Clean(f.Name())))
}

// canListen tells whether an agent could take the port, and has what TLS needs.
func (p *Port) canListen(ctx context.Context) error {
	if _, err := p.secrets(); err != nil {
		return err
	}
	var l net.ListenConfig
	var c io.Closer
	var err error
	if network, addr := p.split(); network == udp {
		c, err = l.ListenPacket(ctx, network, addr)
	} else {
		c, err = l.Listen(ctx, tcp, addr)
	}
	if err != nil {
		return err
	}
	return c.Close()
}

func passwordThere(path string) error {
	if path == "" {
		return nil
	}
	_, err := os.Stat(path)
	return err
}
