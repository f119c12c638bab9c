package listener

import (
	"context"
	"io"
	"log/slog"
	"net"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/millrace/millrace/internal/certs"
	"github.com/millrace/millrace/internal/network"
)

// One port serves gRPC and Raft; a connection over the limit is closed at once.
func TestSharedListener(t *testing.T) {
	tcp, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l := NewShared(tcp, 2, Security{}, certs.NewDialer(network.System{}, nil, certs.Off, 0, slog.New(slog.DiscardHandler)))
	ran := make(chan error, 1)
	go func() { ran <- l.Run() }()
	s := grpc.NewServer()
	healthpb.RegisterHealthServer(s, health.NewServer())
	go s.Serve(l.GRPC)
	t.Cleanup(func() {
		s.Stop()
		l.Close()
		if err := <-ran; err != nil {
			t.Error(err)
		}
	})
	conn, err := grpc.NewClient("passthrough:///"+tcp.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(context.Background(), 60*time.Second)
	defer cancel()
	if _, err := healthpb.NewHealthClient(conn).Check(ctx, &healthpb.HealthCheckRequest{}); err != nil {
		t.Fatal(err)
	}

	out, err := l.Raft.Dial(raft.ServerAddress(tcp.Addr().String()), 60*time.Second)
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	in, err := l.Raft.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer in.Close()
	if _, err := out.Write([]byte("hello")); err != nil {
		t.Fatal(err)
	}
	got := make([]byte, 5)
	if _, err := io.ReadFull(in, got); err != nil || string(got) != "hello" {
		t.Fatalf("%q %v", got, err)
	}

	third, err := net.Dial("tcp", tcp.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer third.Close()
	if _, err := third.Write([]byte("P")); err != nil {
		t.Fatal(err)
	}
	third.SetReadDeadline(time.Now().Add(60 * time.Second))
	if _, err := third.Read(got); err == nil {
		t.Fatal("a third connection was served with a limit of two")
	}
}
