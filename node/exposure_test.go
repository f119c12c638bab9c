package node

import (
	"slices"
	"testing"
)

func TestExposedAddresses(t *testing.T) {
	if got := (Addresses{GRPC: "127.0.0.1:1", HTTP: "[::1]:2", PG: "[::ffff:127.0.0.2]:3", Kafka: "127.0.0.1:4"}).exposed(); len(got) > 0 {
		t.Errorf("loopback addresses count as exposed: %v", got)
	}
	want := []string{"0.0.0.0:1", "[::]:2", "192.0.2.1:3"}
	if got := (Addresses{GRPC: want[0], HTTP: want[1], PG: want[2], Kafka: "127.0.0.1:4"}).exposed(); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
