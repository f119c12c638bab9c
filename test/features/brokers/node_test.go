package brokers

import (
	"fmt"
	"net/url"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/proxy"
)

func sourceStatus(node *process.Node, name string) map[string]string {
	for _, status := range node.Show("SHOW SOURCES") {
		if status["name"] == name {
			return status
		}
	}
	return nil
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// proxied starts a proxy for the server at a URL, and returns the URL that leads through it.
func proxied(t *testing.T, address string) (*proxy.Proxy, string) {
	u, err := url.Parse(address)
	must(t, err)
	p := proxy.Start(t, u.Host)
	u.Host, u.User = p.Addr, nil
	return p, u.String()
}

// option returns a function that fills a topic into options.
func option(format string) func(string) string {
	return func(topic string) string { return fmt.Sprintf(format, topic) }
}

// awaitStatus waits until a source has a state and a last error that contains cause, and returns that error.
func awaitStatus(t *testing.T, node *process.Node, name, state, cause string) (message string) {
	t.Helper()
	process.Eventually(t, func() error {
		status := sourceStatus(node, name)
		if message = status["last_error"]; status["state"] != state || !strings.Contains(message, cause) {
			return fmt.Errorf("%s is not %s with %q: %v", name, state, cause, status)
		}
		return nil
	})
	return message
}
