package main

import (
	"cmp"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/cmd/agent"
)

// agentOptions is what the flags of agent say besides its own settings.
type agentOptions struct {
	config        string
	files         []string
	stream        string
	format        string
	syslog        []string
	fluentd       []string
	gelf          []string
	socket        []string
	statsd        []string
	mqtt          []string
	commands      []string
	scrape        []string
	reportTargets bool
	journal       bool
	metrics       bool
	logFormat     string
	logLevel      string
}

func (a *app) agentCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "agent",
		Short: "Collect logs and metrics on this machine and send them to a cluster",
		Long: `Collect logs and metrics on this machine and send them to streams. The agent follows log files
across rotation, reads the systemd journal, subscribes to MQTT topics, collects host metrics,
scrapes Prometheus targets and runs commands. It also listens for syslog, Fluentd, Graylog (GELF)
and StatsD messages.

By default, log messages go to the stream "logs" and metrics go to the stream "metrics". The agent
creates missing streams. While the cluster is unreachable, it buffers records in the --data
directory, up to --buffer for each stream. Each line of a file is appended exactly once, even if the
agent or a node stops.

--config names a TOML file, which supports more settings than the flags. You can combine the file
with flags. The comments in this example list the other keys of each section:

  addr = ["127.0.0.1:7070"]         # also: host
  data = "/var/lib/millrace-agent"
  buffer = "1GiB"
  token_file = "/etc/millrace-agent.token"
  # Instead of a token, use user and password_file, or certs (a directory; also enables TLS).

  [[file]]                          # also: exclude, stream, encoding
  paths = ["/var/log/*.log"]
  format = "text"                   # or "json" or "container"
  from = "start"                    # or "end"
  multiline = "auto"                # joins stack traces; or "off", or a regular expression
                                    # that matches the first line of a message

  [[journal]]                       # also: from, directory, stream, format
  units = ["nginx.service"]         # default: all systemd units

  [[syslog]]                        # also: stream
  listen = "udp://127.0.0.1:5514"   # or tcp:// or tls://
  # Every section with listen supports tls://, with the keys certs and client_certs.

  [[fluentd]]                       # also: stream, format, shared_key_file
  listen = "tcp://127.0.0.1:24224"

  [[gelf]]                          # also: stream, format
  listen = "udp://127.0.0.1:12201"  # or tcp://

  [[socket]]                        # also: stream, format
  listen = "tcp://127.0.0.1:5000"   # accepts lines of text or JSON

  [[statsd]]                        # also: stream
  listen = "udp://127.0.0.1:8125"   # or tcp://
  every = "10s"

  [[mqtt]]                          # also: user, password_file, client_id, stream, format
  url = "mqtt://127.0.0.1:1883"
  topics = ["sensors/#"]

  [[metrics]]                       # also: stream
  every = "10s"

  [[scrape]]                        # also: stream, report_targets
  config = "/etc/prometheus/prometheus.yml"

  [[command]]                       # also: stream, format
  run = "df -h"
  every = "1 minute"                # default: run continuously, and restart on exit`,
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
		abortOnCrash()
		cfg.Reloads = new(atomic.Int64)
		defer onHangup(func() {
			log.Info("received SIGHUP, which reloads only the scrape configurations")
			cfg.Reloads.Add(1)
		})()
		log.Info("collecting", "addr", strings.Join(cfg.Addr, ","), "data", cfg.Data)
		return agent.Run(c.Context(), cfg, log)
	}
	check := &cobra.Command{
		Use:     "check",
		Short:   "Check the agent's settings and report problems, without collecting anything",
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
	f.StringVar(&o.config, "config", "", "TOML configuration file")
	f.StringArrayVar(&o.files, "file", nil, "file to follow, or a pattern such as '/var/log/*.log'; may be repeated")
	f.StringVar(&o.stream, "stream", "", "destination stream for --file, --journal, --syslog, --fluentd, --gelf, --socket, --mqtt and --command (default logs)")
	f.StringVar(&o.format, "format", "", "input format: text (each line goes to the message column), json (each line is a record) or container (Docker or Kubernetes log files) (default text)")
	f.BoolVar(&o.journal, "journal", false, "follow the systemd journal")
	f.StringArrayVar(&o.syslog, "syslog", nil, "address to listen on for syslog: udp://, tcp:// or tls://HOST:PORT; may be repeated")
	f.StringArrayVar(&o.fluentd, "fluentd", nil, "address to listen on for Fluentd, Fluent Bit and Docker: tcp:// or tls://HOST:PORT; may be repeated")
	f.StringArrayVar(&o.gelf, "gelf", nil, "address to listen on for GELF: udp://, tcp:// or tls://HOST:PORT; may be repeated")
	f.StringArrayVar(&o.socket, "socket", nil, "address to listen on for lines of text or JSON: udp://, tcp:// or tls://HOST:PORT; may be repeated")
	f.StringArrayVar(&o.statsd, "statsd", nil, "address to listen on for StatsD metrics, which go to the metrics stream: udp://, tcp:// or tls://HOST:PORT; may be repeated")
	f.StringArrayVar(&o.mqtt, "mqtt", nil, "MQTT broker and topic to subscribe to, as mqtt://HOST:PORT/TOPIC; may be repeated")
	f.BoolVar(&o.metrics, "metrics", false, "send this machine's host metrics to the metrics stream")
	f.StringArrayVar(&o.scrape, "scrape", nil, "prometheus.yml whose scrape_configs are scraped into the metrics stream; may be repeated")
	f.BoolVar(&o.reportTargets, "report-targets", true, "write the series millrace_scrape_*, from which SHOW TARGETS, the console and /api/v1/targets list the scraped targets")
	f.StringArrayVar(&o.commands, "command", nil, "command to run; its output lines are collected while it runs; may be repeated")
	f.StringVar(&data, "data", data, "directory for read positions and buffered records")
	addr := addrFlag(c)
	f.Var(&buffer, "buffer", "maximum size of the disk buffer for each stream")
	f.StringVar(&host, "host", host, "host name to store in records (default: this machine's)")
	f.Lookup("host").DefValue = "" // so that the help is the same on every machine
	f.StringVar(&o.logLevel, "log-level", "info", "minimum level of log messages: debug, info, warn or error")
	f.StringVar(&o.logFormat, "log-format", "text", "format of log messages: text or json")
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
			return usagef("--mqtt %q: expected mqtt://HOST:PORT/TOPIC", at)
		}
		cfg.MQTT = append(cfg.MQTT, agent.MQTTInput{URL: broker, Topics: []string{topic}, Stream: o.stream, Format: o.format})
	}
	for _, path := range o.scrape {
		cfg.Scrape = append(cfg.Scrape, agent.ScrapeInput{Config: path})
	}
	for i := range cfg.Scrape {
		cfg.Scrape[i].ReportTargets = cmp.Or(cfg.Scrape[i].ReportTargets, &o.reportTargets)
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
