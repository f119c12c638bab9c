package scenarios

import (
	"testing"
	"time"

	"github.com/millrace/millrace/cmd/scenario"
	"github.com/millrace/millrace/internal/javascript/worker"
	"github.com/millrace/millrace/node"
)

// stepTimeout bounds each wait, on a busy machine.
const stepTimeout = 60 * time.Second

// TestMain lets the test binary serve as the nodes' JavaScript worker.
func TestMain(m *testing.M) {
	worker.Main()
	m.Run()
}

// startNode runs a node until the test ends.
func startNode(t *testing.T, configure ...func(*node.Config)) node.Addresses {
	t.Helper()
	addresses, stop, err := scenario.StartNode(configure...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := stop(); err != nil {
			t.Errorf("the node stopped with an error: %v", err)
		}
	})
	return addresses
}
