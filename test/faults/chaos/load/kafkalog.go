package load

import (
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// maxClientLines bounds a clientLog.
const maxClientLines = 60

// clientLog keeps the last messages of a Kafka client, which show what it repeats or waits for while it is stuck.
type clientLog struct {
	mu    sync.Mutex
	lines []string
}

// Level implements kgo.Logger.
func (*clientLog) Level() kgo.LogLevel { return kgo.LogLevelInfo }

// Log implements kgo.Logger.
func (c *clientLog) Log(_ kgo.LogLevel, message string, pairs ...any) {
	line := fmt.Sprintf("%s %s %.300s", time.Now().Format("15:04:05.000"), message, strings.TrimSpace(fmt.Sprintln(pairs...)))
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lines = append(c.lines[max(0, len(c.lines)-maxClientLines+1):], line)
}

func (c *clientLog) String() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return strings.Join(c.lines, "\n")
}
