package coordinator

import (
	"errors"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// blockedPipeline holds up the answers of a pipeline until its sender waits; ended gets the error with which it goes on.
func blockedPipeline(t *testing.T) (client *raftTransport, server raft.ServerAddress, ended chan error) {
	t.Helper()
	other, err := raft.NewTCPTransport("127.0.0.1:0", nil, 2, time.Minute, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { other.Close() })
	inner, err := raft.NewTCPTransport("127.0.0.1:0", nil, 2, time.Minute, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { inner.Close() })
	client = trackPipelines(inner, openGate{})
	p, err := client.AppendEntriesPipeline("s", other.LocalAddr())
	if err != nil {
		t.Fatal(err)
	}
	ended = make(chan error, 1)
	go func() {
		for {
			if _, err := p.AppendEntries(&raft.AppendEntriesRequest{}, &raft.AppendEntriesResponse{}); err != nil {
				ended <- err
				return
			}
		}
	}()
	select {
	case err := <-ended:
		t.Fatalf("the sender ended by itself: %v", err)
	case <-time.After(200 * time.Millisecond):
	}
	return client, other.LocalAddr(), ended
}

// TestForgottenPipeline: a sender whose answers nobody takes doesn't wait for good.
func TestForgottenPipeline(t *testing.T) {
	_, _, ended := blockedPipeline(t)
	select {
	case <-ended:
	case <-time.After(60 * time.Second):
		t.Fatal("the sender waits for ever")
	}
}

// TestClosePipelines lets a sender that waits go by closing from outside.
func TestClosePipelines(t *testing.T) {
	client, server, ended := blockedPipeline(t)
	client.closePipelines()
	select {
	case err := <-ended:
		if !errors.Is(err, raft.ErrPipelineShutdown) {
			t.Logf("ended with %v", err) // the connection may be found closed first
		}
	case <-time.After(60 * time.Second):
		t.Fatal("the sender waits for ever")
	}
	if _, err := client.AppendEntriesPipeline("s", server); !errors.Is(err, raft.ErrPipelineShutdown) {
		t.Fatalf("a pipeline after the end: %v", err)
	}
}
