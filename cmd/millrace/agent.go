package main

import (
	"net/url"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/agent"
)

// agentOptions is what the flags of agent say besides its own settings.
type agentOptions struct {
	config    string
	files     []string
	stream    string
	format    string
	syslog    []string
	fluentd   []string
	gelf      []string
	socket    []string
	statsd    []string
	mqtt      []string
	commands  []string
	journal   bool
	metrics   bool
	logFormat string
	logLevel  string
}

func (a *app) agentCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "agent",
		Short: "Collect files, the journal, syslog, events and figures on this machine, and send them",
		Long: `Agent follows log files through their rotation, and the journal of systemd, takes syslog, MQTT, and what speaks the protocols of Fluentd, Graylog (GELF)
and StatsD, measures the machine and runs commands, and sends what comes to streams, which it makes where they are missing:
texts to logs, figures to metrics. While the cluster is away
records wait in the folder --data, up to --buffer for each stream. Lines of files are in their stream exactly once, whoever
stops and when.

--config names a TOML file for everything that the flags don't have; both may be given:

  addr = ["127.0.0.1:7070"]
  data = "/var/lib/millrace-agent"
  buffer = "1GiB"
  token_file = "/etc/millrace-agent.token"   # or user and password_file, or certs, a folder; those are for TLS too

  [[file]]
  paths = ["/var/log/*.log"]        # exclude, stream, format = "text" | "json" | "container", from = "start" | "end", encoding
  multiline = "auto"                # stack traces; "off"; or a regular expression that first lines match

  [[journal]]                       # of systemd
  units = ["nginx.service"]         # without it all; from, directory, stream, format

  [[syslog]]
  listen = "udp://127.0.0.1:5514"   # or tcp://, tls:// with certs and client_certs, as below too; stream

  [[fluentd]]
  listen = "tcp://127.0.0.1:24224"  # stream, format, shared_key_file

  [[gelf]]
  listen = "udp://127.0.0.1:12201"  # or tcp://; stream, format

  [[socket]]
  listen = "tcp://127.0.0.1:5000"   # lines, text or JSON; stream, format

  [[statsd]]
  listen = "udp://127.0.0.1:8125"   # or tcp://; stream
  every = "10s"

  [[mqtt]]
  url = "mqtt://127.0.0.1:1883"     # topics, user, password_file, client_id, stream, format
  topics = ["sensors/#"]

  [[metrics]]
  every = "10s"                     # stream

  [[command]]
  run = "df -h"                     # stream, format
  every = "1 minute"                # without it the command goes on, and is begun again where it ends`,
		Example: `  millrace agent --file '/var/log/*.log' --journal --metrics
  millrace agent --file /var/log/nginx/access.json --format json --stream access
  millrace agent --syslog udp://127.0.0.1:5514 --mqtt mqtt://127.0.0.1:1883/sensors/#
  millrace agent check --config /etc/millrace-agent.toml`,
		Args: cobra.NoArgs,
	}
	run := a.agentFlags(c)
	c.RunE = func(c *cobra.Command, _ []string) error {
		cfg, o, err := run()
		if err != nil {
			return err
		}
		log, err := newLogger(a.stderr, serveOptions{logLevel: o.logLevel, logFormat: o.logFormat})
		if err != nil {
			return err
		}
		privateFiles()
		log.Info("collecting", "addr", strings.Join(cfg.Addr, ","), "data", cfg.Data)
		return agent.Run(c.Context(), cfg, log)
	}
	check := &cobra.Command{
		Use:     "check",
		Short:   "Tell what an agent with these settings would do, and what is in its way",
		Example: "  millrace agent check --config /etc/millrace-agent.toml",
		Args:    cobra.NoArgs,
	}
	checked := a.agentFlags(check)
	check.RunE = func(c *cobra.Command, _ []string) error {
		cfg, _, err := checked()
		if err != nil {
			return err
		}
		return agent.Check(c.Context(), cfg, a.stdout)
	}
	c.AddCommand(check)
	return c
}

// agentFlags adds the flags, and returns what makes settings of them once they are parsed.
func (a *app) agentFlags(c *cobra.Command) func() (agent.Config, agentOptions, error) {
	cfg, o := agent.DefaultConfig(), agentOptions{}
	f := c.Flags()
	f.SortFlags = false
	data, host, buffer := cfg.Data, cfg.Host, byteSize64(cfg.Buffer)
	f.StringVar(&o.config, "config", "", "TOML file with everything that can be set")
	f.StringArrayVar(&o.files, "file", nil, "files to follow, also a pattern such as '/var/log/*.log'; may be repeated")
	f.StringVar(&o.stream, "stream", "", "stream of --file, --journal, --syslog, --fluentd, --gelf, --socket, --mqtt and --command (default logs)")
	f.StringVar(&o.format, "format", "", "text: a line is the column message; json: it is a record; container: files of Docker or Kubernetes (default text)")
	f.BoolVar(&o.journal, "journal", false, "follow the journal of systemd")
	f.StringArrayVar(&o.syslog, "syslog", nil, "where to take syslog, udp://, tcp:// or tls://HOST:PORT; may be repeated")
	f.StringArrayVar(&o.fluentd, "fluentd", nil, "where to take what Fluentd, Fluent Bit and Docker forward, tcp:// or tls://HOST:PORT; may be repeated")
	f.StringArrayVar(&o.gelf, "gelf", nil, "where to take GELF, udp://, tcp:// or tls://HOST:PORT; may be repeated")
	f.StringArrayVar(&o.socket, "socket", nil, "where to take lines, text or JSON, udp://, tcp:// or tls://HOST:PORT; may be repeated")
	f.StringArrayVar(&o.statsd, "statsd", nil, "where to take StatsD's figures, to the stream metrics, udp://, tcp:// or tls://HOST:PORT; may be repeated")
	f.StringArrayVar(&o.mqtt, "mqtt", nil, "broker and topic, mqtt://HOST:PORT/TOPIC; may be repeated")
	f.BoolVar(&o.metrics, "metrics", false, "measure this machine, to the stream metrics")
	f.StringArrayVar(&o.commands, "command", nil, "command whose lines are taken, as long as it runs; may be repeated")
	f.StringVar(&data, "data", data, "folder of positions and of what waits for the cluster")
	addr := addrFlag(c)
	f.Var(&buffer, "buffer", "what may wait there for each stream")
	f.StringVar(&host, "host", host, "this machine's name in records")
	f.StringVar(&o.logLevel, "log-level", "info", "debug, info, warn or error")
	f.StringVar(&o.logFormat, "log-format", "text", "text or json")
	return func() (agent.Config, agentOptions, error) {
		if o.config != "" {
			if err := cfg.ReadFile(o.config); err != nil {
				return cfg, o, usagef("--config %w", err)
			}
		}
		var err error
		login := *addr
		login.fill(cfg)
		if cfg.Client, _, err = login.logIn(); err != nil {
			return cfg, o, err
		}
		if len(addr.nodes) > 0 || len(cfg.Addr) == 0 {
			addrs, err := addresses(addr.nodes)
			if err != nil {
				return cfg, o, err
			}
			cfg.Addr = addrs
		}
		if f.Changed("data") {
			cfg.Data = data
		}
		if f.Changed("host") {
			cfg.Host = host
		}
		if f.Changed("buffer") {
			cfg.Buffer = agent.Size(buffer)
		}
		if err := o.inputs(&cfg); err != nil {
			return cfg, o, err
		}
		if err := cfg.Validate(); err != nil {
			return cfg, o, &usageError{err}
		}
		return cfg, o, nil
	}
}

// fill takes from an agent's file what the flags don't say.
func (t *target) fill(cfg agent.Config) {
	if t.certs == "" {
		t.certs = cfg.Certs
	}
	if t.user != "" || t.tokenFile != "" {
		return
	}
	t.user, t.tokenFile = cfg.User, cfg.TokenFile
	if t.passwordFile == "" {
		t.passwordFile = cfg.PasswordFile
	}
}

// inputs adds those that flags name.
func (o *agentOptions) inputs(cfg *agent.Config) error {
	if len(o.files) > 0 {
		cfg.File = append(cfg.File, agent.FileInput{Paths: o.files, Stream: o.stream, Format: o.format})
	}
	for _, listen := range o.syslog {
		cfg.Syslog = append(cfg.Syslog, agent.SyslogInput{Port: agent.Port{Listen: listen}, Stream: o.stream})
	}
	for _, listen := range o.fluentd {
		cfg.Fluentd = append(cfg.Fluentd, agent.FluentdInput{Port: agent.Port{Listen: listen}, Stream: o.stream, Format: o.format})
	}
	for _, listen := range o.gelf {
		cfg.GELF = append(cfg.GELF, agent.GELFInput{Port: agent.Port{Listen: listen}, Stream: o.stream, Format: o.format})
	}
	for _, listen := range o.socket {
		cfg.Socket = append(cfg.Socket, agent.SocketInput{Port: agent.Port{Listen: listen}, Stream: o.stream, Format: o.format})
	}
	for _, listen := range o.statsd {
		cfg.StatsD = append(cfg.StatsD, agent.StatsDInput{Port: agent.Port{Listen: listen}})
	}
	for _, at := range o.mqtt {
		broker, topic, _ := strings.Cut(strings.Replace(at, "://", ":\x00", 1), "/") // a topic may have # and + in it, which a URL hasn't
		broker = strings.Replace(broker, ":\x00", "://", 1)
		if _, err := url.Parse(broker); err != nil || topic == "" {
			return usagef("--mqtt %q: want mqtt://HOST:PORT/TOPIC", at)
		}
		cfg.MQTT = append(cfg.MQTT, agent.MQTTInput{URL: broker, Topics: []string{topic}, Stream: o.stream, Format: o.format})
	}
	if o.journal {
		cfg.Journal = append(cfg.Journal, agent.JournaldInput{Stream: o.stream, Format: o.format})
	}
	if o.metrics {
		cfg.Metrics = append(cfg.Metrics, agent.MetricsInput{Every: agent.Duration(10 * time.Second)})
	}
	for _, run := range o.commands {
		cfg.Command = append(cfg.Command, agent.CommandInput{Run: run, Stream: o.stream, Format: o.format})
	}
	return nil
}
