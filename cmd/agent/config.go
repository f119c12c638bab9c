package agent

import (
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"regexp"
	"slices"
	"sync/atomic"
	"time"

	"github.com/BurntSushi/toml"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/charset"
)

// Config is what an agent collects, and where it sends that.
type Config struct {
	Addr   []string // gRPC addresses of nodes, HOST:PORT
	Data   string   // folder of positions and of what waits for the cluster
	Buffer Size     // of what waits, for each stream
	Host   string   // the machine's name in records

	// How the agent logs in: Client has the options for that, made by who reads the file.
	Certs        string // folder, also for the ports that take TLS
	User         string
	PasswordFile string          `toml:"password_file"`
	TokenFile    string          `toml:"token_file"`
	Client       []client.Option `toml:"-"`

	Reloads *atomic.Int64 `toml:"-"` // is raised to read the scrape configurations again; may be nil

	File    []FileInput
	Syslog  []SyslogInput
	Fluentd []FluentdInput
	GELF    []GELFInput
	StatsD  []StatsDInput
	MQTT    []MQTTInput
	Metrics []MetricsInput
	Command []CommandInput
	Journal []JournaldInput
	Socket  []SocketInput
	Scrape  []ScrapeInput
}

// FileInput follows files.
type FileInput struct {
	Paths     []string // patterns: /var/log/*.log
	Exclude   []string // patterns of paths or names
	Stream    string
	Format    string // text, json or container
	From      string // where files begin that are there when the agent first runs: start or end
	Encoding  string // of the files without a byte order mark; UTF-8 if empty
	Multiline string // auto keeps stack traces together, off nothing; else a regular expression of first lines
}

// SyslogInput listens for syslog, of RFC 3164 and 5424.
type SyslogInput struct {
	Port
	Stream string
}

// FluentdInput takes what Fluentd, Fluent Bit, Docker and others forward by Fluentd's protocol.
type FluentdInput struct {
	Port                 // not udp
	SharedKeyFile string `toml:"shared_key_file"` // with the key that senders have to have; empty: anybody may send
	Stream        string
	Format        string // text or json
}

// GELFInput takes messages in Graylog's format.
type GELFInput struct {
	Port
	Stream string
	Format string // text or json
}

// StatsDInput takes figures as clients of StatsD send them.
type StatsDInput struct {
	Port
	Every  Duration
	Stream string
}

// MQTTInput subscribes to topics.
type MQTTInput struct {
	URL          string // mqtt://HOST:PORT, mqtts://HOST:PORT
	Topics       []string
	ClientID     string `toml:"client_id"` // by which the broker keeps what comes while the agent is away
	User         string
	PasswordFile string `toml:"password_file"`
	Stream       string
	Format       string // text or json
}

// MetricsInput measures the machine.
type MetricsInput struct {
	Every  Duration
	Stream string
}

// CommandInput takes the lines that a command prints.
type CommandInput struct {
	Run    string   // for the shell
	Every  Duration // how often; 0: it goes on, and is begun again where it ends
	Stream string
	Format string // text or json
}

// Duration is one in a file: 10s.
type Duration time.Duration

// UnmarshalText implements encoding.TextUnmarshaler.
func (d *Duration) UnmarshalText(text []byte) error {
	v, err := connect.ParseDuration(string(text))
	*d = Duration(v)
	return err
}

// Size is a number of bytes in a file: 1GiB.
type Size int64

// UnmarshalText implements encoding.TextUnmarshaler.
func (s *Size) UnmarshalText(text []byte) error {
	v, err := connect.ParseSize(string(text))
	*s = Size(v)
	return err
}

// DefaultConfig returns the settings of an agent that collects nothing.
func DefaultConfig() Config {
	host, _ := os.Hostname()
	return Config{Data: "millrace-agent", Buffer: 1 << 30, Host: host}
}

// leastBuffer is what a queue needs: two segments, and what is written to them.
const leastBuffer = 4 * segmentBytes

// ReadFile takes in a TOML file.
func (c *Config) ReadFile(path string) error {
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%s: the file does not exist", path)
	}
	if err != nil {
		return err
	}
	meta, err := toml.Decode(string(text), c)
	var at toml.ParseError
	switch {
	case errors.As(err, &at):
		return fmt.Errorf("%s:%d: %s", path, at.Position.Line, at.Message)
	case err != nil:
		return fmt.Errorf("%s: %w", path, err)
	}
	if unknown := meta.Undecoded(); len(unknown) > 0 {
		return fmt.Errorf("%s: unknown key %q; millrace agent --help lists the valid keys", path, unknown[0])
	}
	return nil
}

// Validate fills in what isn't set, and tells what is wrong.
func (c *Config) Validate() error {
	if c.Buffer < leastBuffer {
		return fmt.Errorf("buffer %d: use %d MiB or more", c.Buffer, leastBuffer>>20)
	}
	if c.Data == "" {
		return errors.New("data: specify a directory")
	}
	if len(c.File)+len(c.Syslog)+len(c.Fluentd)+len(c.GELF)+len(c.StatsD)+len(c.MQTT)+len(c.Metrics)+len(c.Command)+len(c.Journal)+len(c.Socket)+len(c.Scrape) == 0 {
		return errors.New("nothing to collect; specify --file, --journal, --syslog, --fluentd, --gelf, --socket, --statsd, --mqtt, --metrics, --scrape or --command, or a file with --config")
	}
	var problems []error
	note := func(input string, i int, err error) {
		if err != nil {
			problems = append(problems, fmt.Errorf("%s %d: %w", input, i+1, err))
		}
	}
	for i := range c.File {
		note("file", i, c.File[i].validate())
	}
	for i := range c.Syslog {
		in := &c.Syslog[i]
		in.Stream = orElse(in.Stream, "logs")
		note("syslog", i, in.Port.validate(c.Certs, udp, tcp, tlsOverTCP))
	}
	for i := range c.Fluentd {
		in := &c.Fluentd[i]
		in.Stream = orElse(in.Stream, "logs")
		note("fluentd", i, errors.Join(in.Port.validate(c.Certs, tcp, tlsOverTCP), checkFormat(&in.Format)))
	}
	for i := range c.GELF {
		in := &c.GELF[i]
		in.Stream = orElse(in.Stream, "logs")
		note("gelf", i, errors.Join(in.Port.validate(c.Certs, udp, tcp, tlsOverTCP), checkFormat(&in.Format)))
	}
	for i := range c.StatsD {
		in := &c.StatsD[i]
		in.Stream = orElse(in.Stream, "metrics")
		note("statsd", i, errors.Join(in.Port.validate(c.Certs, udp, tcp, tlsOverTCP), checkEvery(&in.Every)))
	}
	for i := range c.Socket {
		in := &c.Socket[i]
		in.Stream = orElse(in.Stream, "logs")
		note("socket", i, errors.Join(in.Port.validate(c.Certs, udp, tcp, tlsOverTCP), checkFormat(&in.Format)))
	}
	for i := range c.Journal {
		note("journal", i, c.Journal[i].validate())
	}
	for i := range c.Scrape {
		note("scrape", i, c.Scrape[i].validate())
	}
	for i := range c.MQTT {
		note("mqtt", i, c.MQTT[i].validate(c.Host))
	}
	for i := range c.Metrics {
		m := &c.Metrics[i]
		m.Stream = orElse(m.Stream, "metrics")
		note("metrics", i, checkEvery(&m.Every))
	}
	for i := range c.Command {
		o := &c.Command[i]
		o.Stream = orElse(o.Stream, "logs")
		if o.Run == "" {
			note("command", i, errors.New("run: specify a command"))
		}
		note("command", i, checkFormat(&o.Format))
	}
	return errors.Join(problems...)
}

func orElse(s, other string) string {
	if s == "" {
		return other
	}
	return s
}

// checkEvery fills in how often figures are sent.
func checkEvery(every *Duration) error {
	if *every == 0 {
		*every = Duration(10 * time.Second)
	}
	if time.Duration(*every) < time.Second {
		return errors.New("every: use 1s or more")
	}
	return nil
}

func checkFrom(from string) error {
	if from != "start" && from != "end" {
		return fmt.Errorf("from %q: use start or end", from)
	}
	return nil
}

func checkFormat(format *string) error {
	if *format = orElse(*format, formatText); *format != formatText && *format != formatJSON {
		return fmt.Errorf("format %q: use text or json", *format)
	}
	return nil
}

func (in *FileInput) validate() error {
	in.Stream, in.From, in.Multiline = orElse(in.Stream, "logs"), orElse(in.From, "start"), orElse(in.Multiline, "auto")
	if len(in.Paths) == 0 {
		return errors.New("paths: specify files, such as /var/log/*.log")
	}
	for _, p := range slices.Concat(in.Paths, in.Exclude) {
		if err := checkPattern(p); err != nil {
			return err
		}
	}
	if err := checkFrom(in.From); err != nil {
		return err
	}
	if in.Format == formatJSON && in.Multiline == "auto" {
		in.Multiline = "off"
	}
	_, err := in.begins()
	_, encodingErr := charset.Find(in.Encoding)
	if in.Format != formatContainer {
		err = errors.Join(checkFormat(&in.Format), err)
	}
	return errors.Join(err, encodingErr)
}

func (in *FileInput) begins() (*regexp.Regexp, error) {
	if in.Multiline == "auto" || in.Multiline == "off" {
		return nil, nil
	}
	r, err := regexp.Compile(in.Multiline)
	if err != nil {
		return nil, fmt.Errorf("multiline: use auto, off, or a regular expression: %w", err)
	}
	return r, nil
}

func (in *MQTTInput) validate(host string) error {
	in.Stream, in.ClientID = orElse(in.Stream, "logs"), orElse(in.ClientID, "millrace-agent-"+host)
	u, err := url.Parse(in.URL)
	if err != nil || u.Host == "" || !slices.Contains([]string{"mqtt", "mqtts", "tcp", "ssl"}, u.Scheme) {
		return errors.New("url: use mqtt://HOST:PORT or mqtts://HOST:PORT")
	}
	if u.User != nil {
		return errors.New("url: put the user name in the key user, and the password in a file named by password_file")
	}
	if len(in.Topics) == 0 {
		return errors.New("topics: specify at least one, such as sensors/#")
	}
	return checkFormat(&in.Format)
}
