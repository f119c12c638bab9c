package syntax

import (
	"maps"
	"net/url"
	"slices"
	"strings"
)

// CreateReceiver is CREATE [OR REPLACE] RECEIVER [IF NOT EXISTS] name WITH (type = '...', url = '...', ...): who can be told of alerts. All is
// checked here.
type CreateReceiver struct {
	Base
	Name        string
	IfNotExists bool
	Replace     bool
	Type        string            // of receiverTypes
	URLs        []string          // at least one
	Options     map[string]string // those of the type that were given

	nameAt int
}

// Types of receivers.
const (
	ReceiverAlertmanager = "alertmanager" // each of the URLs is an instance: all are told. Options: user and password, or token
	ReceiverWebhook      = "webhook"      // options: the same, and secret, by which requests are signed
	ReceiverPagerDuty    = "pagerduty"    // option: routing_key
	ReceiverSlack        = "slack"        // the URL is the secret
)

// receiverType is what a type of receivers needs and takes.
type receiverType struct {
	name    string
	urls    int      // how many there may be
	url     string   // that there is without the option
	options []string // besides type and url
	needs   []string
	example string
}

var receiverTypes = []receiverType{
	{name: ReceiverAlertmanager, urls: 16, options: []string{"user", "password", "token"}, needs: []string{"url"}, example: "url = 'http://alertmanager:9093'"},
	{name: ReceiverWebhook, urls: 1, options: []string{"user", "password", "token", "secret"}, needs: []string{"url"}, example: "url = 'https://example.com/alerts'"},
	{name: ReceiverPagerDuty, urls: 1, url: "https://events.pagerduty.com/v2/enqueue", options: []string{"routing_key"}, needs: []string{"routing_key"}, example: "routing_key = '...', the integration key of a service"},
	{name: ReceiverSlack, urls: 1, needs: []string{"url"}, example: "url = 'https://hooks.slack.com/services/...'"},
}

var receiverOptions = []string{"type", "url", "user", "password", "token", "secret", "routing_key"}

// secretOptions are never shown.
var secretOptions = []string{"password", "token", "secret", "routing_key"}

// Masked replaces a secret in SHOW and in backups.
const Masked = "***"

// maxReceiverValue bounds each option's value, in bytes.
const maxReceiverValue = 2048

// createReceiver parses what stands behind CREATE [OR REPLACE] RECEIVER.
func (c *cursor) createReceiver(replace bool) (*CreateReceiver, error) {
	s := &CreateReceiver{Base: c.base(), Replace: replace, Options: map[string]string{}}
	at := c.Pos()
	if s.IfNotExists = c.ifNotExists(); s.IfNotExists && replace {
		return nil, c.src.Fail(at, StateSyntax, "use only one of them", "syntax error: OR REPLACE cannot be combined with IF NOT EXISTS")
	}
	var err error
	if s.Name, s.nameAt, err = c.name("the receiver's name"); err != nil {
		return nil, err
	}
	if err := CheckName(c.src, s.nameAt, s.Name); err != nil {
		return nil, err
	}
	if c.word(c.i) != "with" {
		return nil, c.expect("WITH (type = 'alertmanager', url = 'http://alertmanager:9093')")
	}
	options, err := c.options(receiverOptions)
	if err != nil {
		return nil, err
	}
	if err := s.setOptions(options); err != nil {
		return nil, err
	}
	return s, c.finish()
}

func (s *CreateReceiver) setOptions(options []Option) error {
	t, err := s.typeOf(options)
	if err != nil {
		return err
	}
	s.Type = t.name
	for _, need := range t.needs {
		if !slices.ContainsFunc(options, func(o Option) bool { return o.Name == need && strings.TrimSpace(o.Value) != "" }) {
			return s.Src.Fail(s.nameAt, StateParameter, "add "+t.example, "a receiver of type %s needs the option %s", t.name, need)
		}
	}
	if t.url != "" {
		s.URLs = []string{t.url}
	}
	for _, o := range options {
		switch {
		case len(o.Value) > maxReceiverValue:
			return s.Src.Fail(o.ValueAt, StateTooLong, "", "%s of %d bytes is over the limit of %d bytes", o.Name, len(o.Value), maxReceiverValue)
		case strings.Contains(o.Value, Masked):
			return s.Src.Fail(o.ValueAt, StateParameter, "write the actual secret", "%s contains %s, the placeholder that SHOW CREATE prints instead of a secret", o.Name, Masked)
		case strings.ContainsFunc(o.Value, func(r rune) bool { return r < ' ' || r == 0x7f }):
			return s.Src.Fail(o.ValueAt, StateParameter, "", "%s contains a control character", o.Name)
		case o.Name == "type":
		case o.Name == "url":
			if s.URLs, err = s.Src.urls(o, t); err != nil {
				return err
			}
		case !slices.Contains(t.options, o.Name):
			return s.Src.Fail(o.At, StateParameter, "valid options are "+strings.Join(append([]string{"type", "url"}, t.options...), ", "), "a receiver of type %s has no option %s", t.name, o.Name)
		default:
			s.Options[o.Name] = o.Value
		}
	}
	if s.Options["token"] != "" && s.Options["user"]+s.Options["password"] != "" {
		return s.Src.Fail(s.nameAt, StateParameter, "remove one of them", "receiver %q cannot have both a token and a user and password", s.Name)
	}
	return nil
}

func (s *CreateReceiver) typeOf(options []Option) (receiverType, error) {
	names := make([]string, len(receiverTypes))
	for i, t := range receiverTypes {
		names[i] = t.name
	}
	hint := "use " + strings.Join(names[:len(names)-1], ", ") + " or " + names[len(names)-1]
	for _, o := range options {
		if o.Name != "type" {
			continue
		}
		if i := slices.Index(names, LowerASCII(o.Value)); i >= 0 {
			return receiverTypes[i], nil
		}
		if near := Suggest(o.Value, names); near != "" {
			hint = near
		}
		return receiverType{}, s.Src.Fail(o.ValueAt, StateParameter, hint, "unknown receiver type %q", o.Value)
	}
	return receiverType{}, s.Src.Fail(s.nameAt, StateParameter, hint, "receiver %q needs the option type", s.Name)
}

// urls reads URLs that are separated by commas.
func (s *Source) urls(o Option, t receiverType) ([]string, error) {
	var out []string
	for text := range strings.SplitSeq(o.Value, ",") {
		text = strings.TrimSpace(text)
		u, err := url.Parse(text)
		switch {
		case err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "":
			return nil, s.Fail(o.ValueAt, StateParameter, "write "+t.example, "malformed url %q", text)
		case u.User != nil:
			return nil, s.Fail(o.ValueAt, StateParameter, "use the options user and password instead, so that SHOW does not reveal the credentials", "url must not contain a user name")
		case u.Fragment != "":
			return nil, s.Fail(o.ValueAt, StateParameter, "remove the fragment that begins with #", "malformed url %q", text)
		}
		if !slices.Contains(out, text) {
			out = append(out, text)
		}
	}
	if len(out) > t.urls {
		hint := "create a receiver for each URL"
		if t.urls > 1 {
			hint = ""
		}
		return nil, s.Fail(o.ValueAt, StateParameter, hint, "a receiver of type %s accepts at most %d URL(s), not %d", t.name, t.urls, len(out))
	}
	return out, nil
}

// ReceiverDefinition returns the statement that makes a receiver, with *** for its secrets.
func ReceiverDefinition(name, typ string, urls []string, options map[string]string) string {
	shown := make([]string, len(urls))
	for i, u := range urls {
		shown[i] = ShownURL(typ, u)
	}
	items := []string{"type = " + LiteralText(typ), "url = " + LiteralText(strings.Join(shown, ", "))}
	for _, k := range slices.Sorted(maps.Keys(options)) {
		v := options[k]
		if slices.Contains(secretOptions, k) {
			v = Masked
		}
		items = append(items, k+" = "+LiteralText(v))
	}
	return "CREATE RECEIVER " + NameText(name) + " WITH (" + strings.Join(items, ", ") + ")"
}

// IsSecretOption tells whether an option of a receiver is never shown.
func IsSecretOption(name string) bool { return slices.Contains(secretOptions, name) }

// ShownURL returns a receiver's URL without what is secret in it: Slack's path, and any query.
func ShownURL(typ, text string) string {
	u, err := url.Parse(text)
	if err != nil {
		return Masked
	}
	base := u.Scheme + "://" + u.Host
	switch {
	case typ == ReceiverSlack:
		return base + "/" + Masked
	case u.RawQuery != "":
		return base + u.EscapedPath() + "?" + Masked
	}
	return text
}

// LacksSecret reports whether a receiver was restored from a backup and needs a secret. Earlier releases omitted secret options instead of masking them.
func LacksSecret(typ string, urls []string, options map[string]string) bool {
	return typ == ReceiverPagerDuty && options["routing_key"] == "" ||
		slices.ContainsFunc(urls, func(u string) bool { return strings.HasSuffix(u, Masked) }) ||
		slices.ContainsFunc(secretOptions, func(name string) bool { return options[name] == Masked })
}
