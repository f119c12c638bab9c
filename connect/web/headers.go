package web

import (
	"net/http"
	"regexp"
	"slices"
	"strings"

	"github.com/millrace/millrace/connect"
)

// headerStart matches the name of a header with its separators. Any other comma belongs to a value.
var headerStart = regexp.MustCompile(`(?:^|[,\n])\s*([\w-]+)\s*:`)

var credentialHeader = regexp.MustCompile(`(?i)authorization|cookie|password|secret|token|api-?key`)

// ownHeaders are set for each request, so the option could not change them.
var ownHeaders = []string{"Content-Type", "Content-Length", "Content-Encoding", "Transfer-Encoding", "Host", "Idempotency-Key"}

// addHeaders adds the value of the option headers to h. Errors do not quote it, because it may be a secret.
func addHeaders(h http.Header, o connect.Options) error {
	text := o.Text("headers")
	secret := slices.ContainsFunc(o.Secrets(), func(s string) bool { return strings.TrimSpace(s) == text })
	invalid := &connect.OptionError{Option: "headers", Message: "option headers is invalid", Hint: "write headers = 'X-Team: shop, X-Region: eu'"}
	names, values := headerStart.FindAllStringSubmatch(text, -1), headerStart.Split(text, -1)
	if values[0] != "" {
		return invalid
	}
	for i, match := range names {
		name, value := http.CanonicalHeaderKey(match[1]), strings.TrimSpace(values[i+1])
		if strings.ContainsFunc(value, func(r rune) bool { return r < ' ' }) {
			return invalid
		}
		if slices.Contains(ownHeaders, name) {
			return &connect.OptionError{Option: "headers", Message: "option headers cannot set " + name + ", which the connector sets itself"}
		}
		if credentialHeader.MatchString(name) && !secret {
			return &connect.OptionError{Option: "headers", Message: "option headers sets " + name + ", which would appear in histories and logs", Hint: "write headers = SECRET name"}
		}
		h.Set(name, value)
	}
	return nil
}
