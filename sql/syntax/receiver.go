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

	NameAt int
}

// Types of receivers.
const (
	ReceiverAlertmanager = "alertmanager" // each of the URLs is an instance: all are told. Options: user and password, or token
	ReceiverWebhook      = "webhook"      // options: the same, and secret, by which requests are signed
	ReceiverPagerDuty    = "pagerduty"    // option: routing_key
	ReceiverSlack        = "slack"        // the URL is the secret
)

// secretOptions are never shown.
var secretOptions = []string{"password", "token", "secret", "routing_key"}

// Masked replaces a secret in SHOW and in backups.
const Masked = "***"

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
