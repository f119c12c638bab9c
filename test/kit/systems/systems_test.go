package systems

import (
	"net"
	"strings"
	"testing"
)

func TestSystemRestartKeepsTheAddress(t *testing.T) {
	s := Start(t, "postgresql")
	_, address, _ := strings.Cut(s.Get("POSTGRESQL_URL"), "@")
	address, _, _ = strings.Cut(address, "/")
	listens := func() bool {
		conn, err := net.Dial("tcp", address)
		if err == nil {
			conn.Close()
		}
		return err == nil
	}
	if !listens() {
		t.Fatal("the server does not listen after Start")
	}
	if err := s.Kill(); err != nil || listens() {
		t.Fatalf("the server survived Kill: %v", err)
	}
	if err := s.Restart(); err != nil || !listens() {
		t.Fatalf("the server does not listen at the same address after Restart: %v", err)
	}
}
