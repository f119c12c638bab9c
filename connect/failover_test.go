package connect

import (
	"strings"
	"testing"
)

func TestParseServers(t *testing.T) {
	for url, want := range map[string]string{
		"failover:(amqp://a:1,amqp://b:2)":             "@a:1 @b:2",
		"failover:(amqp://a,amqp://b)?randomize=false": "@a:5672 @b:5672",
		"amqp://me@a/x, amqp://b":                      "me@a:5672/x me@b:5672/x",
		"amqp://me@a:1,[::1]:2/x":                      "me@a:1/x me@[::1]:2/x",
		"a,b":                                          "@a:5672 @b:5672",
		"amqp://me:p,w@a/x,y":                          "me@a:5672/x,y",
		"failover:(amqp://a)?maxReconnectAttempts=1":   "",
		"amqp://a,":                                    "",
	} {
		o, err := ParseOptions(ServerOptions(""), map[string]string{"url": url})
		if err != nil {
			t.Fatal(err)
		}
		servers, err := ParseServers(o, Scheme{Name: "amqp", Port: "5672"})
		var got []string
		for _, s := range servers {
			got = append(got, s.User+"@"+s.URL.Host+s.URL.Path)
		}
		if strings.Join(got, " ") != want || (err != nil) != (want == "") {
			t.Errorf("%s: got %q (%v), want %q", url, got, err, want)
		}
	}
}
