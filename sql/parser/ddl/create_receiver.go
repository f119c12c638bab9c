package ddl

import (
	"net/url"
	"slices"
	"strings"

	"github.com/millrace/millrace/sql/parser/clause"
	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/syntax"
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
	{name: syntax.ReceiverAlertmanager, urls: 16, options: []string{"user", "password", "token"}, needs: []string{"url"}, example: "url = 'http://alertmanager:9093'"},
	{name: syntax.ReceiverWebhook, urls: 1, options: []string{"user", "password", "token", "secret"}, needs: []string{"url"}, example: "url = 'https://example.com/alerts'"},
	{name: syntax.ReceiverPagerDuty, urls: 1, url: "https://events.pagerduty.com/v2/enqueue", options: []string{"routing_key"}, needs: []string{"routing_key"}, example: "routing_key = '...', the integration key of a service"},
	{name: syntax.ReceiverSlack, urls: 1, needs: []string{"url"}, example: "url = 'https://hooks.slack.com/services/...'"},
}

var receiverOptions = []string{"type", "url", "user", "password", "token", "secret", "routing_key"}

// maxReceiverValue bounds each option's value, in bytes.
const maxReceiverValue = 2048

// createReceiver parses what follows CREATE [OR REPLACE] RECEIVER.
func createReceiver(c *cursor.Cursor, replace bool) (*syntax.CreateReceiver, error) {
	s := &syntax.CreateReceiver{Base: c.Base(), Replace: replace, Options: map[string]string{}}
	at := c.Pos()
	if s.IfNotExists = acceptIfNotExists(c); s.IfNotExists && replace {
		return nil, c.Src.Fail(at, syntax.StateSyntax, "use only one of them", "syntax error: OR REPLACE cannot be combined with IF NOT EXISTS")
	}
	var err error
	if s.Name, s.NameAt, err = c.Name("the receiver's name"); err != nil {
		return nil, err
	}
	if err := syntax.CheckName(c.Src, s.NameAt, s.Name); err != nil {
		return nil, err
	}
	if c.Peek() != "with" {
		return nil, c.Expected("WITH (type = 'alertmanager', url = 'http://alertmanager:9093')")
	}
	options, err := clause.Options(c, receiverOptions)
	if err != nil {
		return nil, err
	}
	if err := setReceiverOptions(s, options); err != nil {
		return nil, err
	}
	return s, c.Finish()
}

func setReceiverOptions(s *syntax.CreateReceiver, options []syntax.Option) error {
	t, err := receiverTypeOf(s, options)
	if err != nil {
		return err
	}
	s.Type = t.name
	for _, need := range t.needs {
		if !slices.ContainsFunc(options, func(o syntax.Option) bool { return o.Name == need && strings.TrimSpace(o.Value) != "" }) {
			return s.Src.Fail(s.NameAt, syntax.StateParameter, "add "+t.example, "a receiver of type %s needs the option %s", t.name, need)
		}
	}
	if t.url != "" {
		s.URLs = []string{t.url}
	}
	for _, o := range options {
		switch {
		case len(o.Value) > maxReceiverValue:
			return s.Src.Fail(o.ValueAt, syntax.StateTooLong, "", "%s of %d bytes is over the limit of %d bytes", o.Name, len(o.Value), maxReceiverValue)
		case strings.Contains(o.Value, syntax.Masked):
			return s.Src.Fail(o.ValueAt, syntax.StateParameter, "write the actual secret", "%s contains %s, the placeholder that SHOW CREATE prints instead of a secret", o.Name, syntax.Masked)
		case strings.ContainsFunc(o.Value, func(r rune) bool { return r < ' ' || r == 0x7f }):
			return s.Src.Fail(o.ValueAt, syntax.StateParameter, "", "%s contains a control character", o.Name)
		case o.Name == "type":
		case o.Name == "url":
			if s.URLs, err = receiverURLs(s.Src, o, t); err != nil {
				return err
			}
		case !slices.Contains(t.options, o.Name):
			return s.Src.Fail(o.At, syntax.StateParameter, "valid options are "+strings.Join(append([]string{"type", "url"}, t.options...), ", "), "a receiver of type %s has no option %s", t.name, o.Name)
		default:
			s.Options[o.Name] = o.Value
		}
	}
	if s.Options["token"] != "" && s.Options["user"]+s.Options["password"] != "" {
		return s.Src.Fail(s.NameAt, syntax.StateParameter, "remove one of them", "receiver %q cannot have both a token and a user and password", s.Name)
	}
	return nil
}

func receiverTypeOf(s *syntax.CreateReceiver, options []syntax.Option) (receiverType, error) {
	names := make([]string, len(receiverTypes))
	for i, t := range receiverTypes {
		names[i] = t.name
	}
	hint := "use " + strings.Join(names[:len(names)-1], ", ") + " or " + names[len(names)-1]
	for _, o := range options {
		if o.Name != "type" {
			continue
		}
		if i := slices.Index(names, syntax.LowerASCII(o.Value)); i >= 0 {
			return receiverTypes[i], nil
		}
		if near := syntax.Suggest(o.Value, names); near != "" {
			hint = near
		}
		return receiverType{}, s.Src.Fail(o.ValueAt, syntax.StateParameter, hint, "unknown receiver type %q", o.Value)
	}
	return receiverType{}, s.Src.Fail(s.NameAt, syntax.StateParameter, hint, "receiver %q needs the option type", s.Name)
}

// receiverURLs reads URLs that are separated by commas.
func receiverURLs(s *syntax.Source, o syntax.Option, t receiverType) ([]string, error) {
	var out []string
	for text := range strings.SplitSeq(o.Value, ",") {
		text = strings.TrimSpace(text)
		u, err := url.Parse(text)
		switch {
		case err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "":
			return nil, s.Fail(o.ValueAt, syntax.StateParameter, "write "+t.example, "malformed url %q", text)
		case u.User != nil:
			return nil, s.Fail(o.ValueAt, syntax.StateParameter, "use the options user and password instead, so that SHOW does not reveal the credentials", "url must not contain a user name")
		case u.Fragment != "":
			return nil, s.Fail(o.ValueAt, syntax.StateParameter, "remove the fragment that begins with #", "malformed url %q", text)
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
		return nil, s.Fail(o.ValueAt, syntax.StateParameter, hint, "a receiver of type %s accepts at most %d URL(s), not %d", t.name, t.urls, len(out))
	}
	return out, nil
}
