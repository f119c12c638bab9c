package javascript

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"
)

func TestThrottleSuspendsAndResumesWorker(t *testing.T) {
	p, err := start()
	if err != nil {
		t.Fatal(err)
	}
	defer p.stop()
	ended, suspended := make(chan struct{}), make(chan time.Duration)
	go func() { suspended <- p.throttle(ended, func() float64 { return 1e-6 }) }()
	for every, deadline := time.Tick(time.Millisecond), time.Now().Add(time.Minute); ; <-every {
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", p.cmd.Process.Pid))
		if strings.Contains(string(stat), ") T ") {
			break
		}
		if err != nil || time.Now().After(deadline) {
			t.Fatalf("the worker was not suspended: %s, %v", stat, err)
		}
	}
	if close(ended); <-suspended <= 0 {
		t.Error("the suspension was not counted")
	}
	var got string
	request := Request{Function: Function{Name: "f", Source: "function () { return 42 }"}, Calls: 1, Memory: usualMemory}
	_, err = p.exchange(request, [][]byte{[]byte("[]")}, func(_ int, result []byte, _ error) { got = string(result) })
	if err != nil || got != `{"result":42}` {
		t.Errorf("the resumed worker returned %s, %v", got, err)
	}
}
