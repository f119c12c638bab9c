package connect

import (
	"errors"
	"strings"
	"testing"
)

func TestParseServer(t *testing.T) {
	schemes := []Scheme{{"amqp", "5672", false}, {"amqps", "5671", true}}
	specs := ServerOptions("amqp://app@mq")
	for _, c := range []struct {
		name  string
		given map[string]string
		want  string // user:password@host tls, or the option that is wrong and a part of what is said
	}{
		{"a port of its own", map[string]string{"url": "amqp://mq:1/shop"}, ":@mq:1 false"},
		{"ports by scheme", map[string]string{"url": "AMQPS://app@mq"}, "app:@mq:5671 true"},
		{"no scheme", map[string]string{"url": "mq:77"}, ":@mq:77 false"},
		{"IPv6", map[string]string{"url": "amqp://[::1]"}, ":@[::1]:5672 false"},
		{"options win over the url", map[string]string{"url": "amqp://a:b@mq", "user": "c", "password": " d "}, "c: d @mq:5672 false"},
		{"tls by option", map[string]string{"url": "mq", "tls": "on"}, ":@mq:5672 true"},
		{"another system's url", map[string]string{"url": "http://u:hidden@mq"}, `url: "http://u:xxxxx@mq" is not`},
		{"no host", map[string]string{"url": "amqp://"}, "url: "},
		{"malformed", map[string]string{"url": "amqp://u:hidden@mq:port"}, "url: the url is invalid; write url = 'amqp://app@mq'"},
		{"a certificate that is none", map[string]string{"url": "amqps://mq", "ca": "/etc/ca.pem"}, "ca: option ca contains no certificate"},
		{"half a pair", map[string]string{"url": "amqps://mq", "certificate": "x"}, "certificate: "},
		{"a pair that is none", map[string]string{"url": "amqps://mq", "certificate": "x", "certificate_key": "hidden"}, "certificate: "},
	} {
		o, err := ParseOptions(specs, c.given)
		if err != nil {
			t.Fatal(err)
		}
		var got string
		s, err := ParseServer(o, schemes...)
		if bad := new(OptionError); errors.As(err, &bad) {
			got = bad.Option + ": " + bad.Error()
		} else if err != nil {
			t.Fatalf("%s: %v is no *OptionError", c.name, err)
		} else {
			got = s.User + ":" + s.Password + "@" + s.URL.Host + map[bool]string{true: " true", false: " false"}[s.TLS != nil]
		}
		if !strings.HasPrefix(got, c.want) || strings.Contains(got, "hidden") {
			t.Errorf("%s: %s, want %s", c.name, got, c.want)
		}
	}
}

func TestURLParametersWarn(t *testing.T) {
	list := []Option{{Name: "url", Kind: List}}
	for _, c := range []struct {
		specs []Option
		url   string
		warns bool
	}{{ServerOptions(""), "amqp://mq/shop?heartbeat=5", true}, {ServerOptions(""), "https://hook/?key=1", false}, {list, "a:9092,b:9092", false}} {
		o, err := ParseOptions(c.specs, map[string]string{"url": c.url})
		if err != nil || (o.Warning("url") != "") != c.warns {
			t.Errorf("%s: got %q, %v", c.url, o.Warning("url"), err)
		}
	}
}
