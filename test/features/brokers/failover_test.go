package brokers

import (
	"net"
	"regexp"
	"sync"
	"testing"
)

var urlOption = regexp.MustCompile(`url = '(\w+://)([^']*)'`)

// withStandby puts the address of a server that closes every connection before the URL in a connection's options. Options without a URL stay as they are.
func withStandby(t *testing.T, options string) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	var accepting sync.WaitGroup
	accepting.Go(func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			conn.Close()
		}
	})
	t.Cleanup(func() {
		listener.Close()
		accepting.Wait()
	})
	return urlOption.ReplaceAllString(options, "url = 'failover:(${1}"+listener.Addr().String()+",${1}${2})'")
}
