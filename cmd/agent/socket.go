package agent

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/millrace/millrace/record/autoschema"
)

// SocketInput takes lines, as loggers send them to Logstash and others: each a text, or an object of JSON.
type SocketInput struct {
	Port
	Stream string
	Format string // text or json
}

// socketServer takes lines over TCP, and datagrams of them over UDP.
type socketServer struct {
	SocketInput
	agent *Config
	out   *output
}

func (in *socketServer) run(ctx context.Context) error {
	var err error
	if network, addr := in.split(); network == udp {
		err = serveDatagrams(ctx, addr, func(message []byte, from string) {
			for line := range bytes.Lines(message) {
				in.take(ctx, line, from)
			}
		})
	} else {
		err = in.serveConns(ctx, in.out.log, func(ctx context.Context, conn net.Conn) {
			from := hostOf(conn.RemoteAddr())
			serveMessages(ctx, conn, in.out.log, readLine, func(line []byte) { in.take(ctx, line, from) })
		})
	}
	if err != nil {
		return fmt.Errorf("socket: %w", err)
	}
	return nil
}

func (in *socketServer) take(ctx context.Context, line []byte, from string) {
	if line = bytes.Trim(line, "\r\n\x00"); len(bytes.TrimSpace(line)) > 0 {
		in.out.put(ctx, [][]byte{in.record(line, in.agent.sender(from), time.Now())}, nil)
	}
}

// timeNames are what loggers call the time of an event, best first.
var timeNames = []string{"@timestamp", "timestamp", "time", "ts"}

// levels are those of loggers for Node.js, pino and bunyan, by their numbers.
var levels = map[string]string{"10": "trace", "20": "debug", "30": "info", "40": "warn", "50": "error", "60": "fatal"}

// record makes one of a line. An object of JSON fills the columns of logs.
func (in *socketServer) record(line []byte, from string, now time.Time) []byte {
	text := source{format: in.Format, host: from}
	if in.Format == formatJSON {
		return text.record(line, now)
	}
	members, err := membersOf(line)
	if err != nil {
		return text.record(line, now)
	}
	e := &event{at: now, members: members, from: from}
	for _, name := range timeNames {
		i := slices.IndexFunc(e.members, func(m member) bool { return m.name == name })
		if i < 0 {
			continue
		}
		if at, ok := autoschema.TimeOf(e.members[i].value); ok {
			e.at = at
			e.members = slices.Delete(e.members, i, i+1)
			break
		}
	}
	for i, m := range e.members {
		if name := levels[string(m.value)]; m.name == "level" && name != "" {
			e.members[i].value = appendText(nil, name)
		}
	}
	return e.record(in.Format)
}
