package agent

import (
	"testing"
	"time"
)

// TestSocketLines: what loggers of several languages send by themselves.
func TestSocketLines(t *testing.T) {
	now := time.Date(2026, 12, 22, 12, 0, 0, 0, time.UTC)
	for _, c := range []struct{ format, line, want string }{
		{formatText, `{"@timestamp":"2026-12-22T11:00:00.123456789+01:00","@version":"1","message":"größer","logger_name":"x.Main","level":"INFO","level_value":20000,"stack_trace":"a\n\tat b"}`, // logstash-logback-encoder
			`{"time":"2026-12-22T10:00:00.123456Z","severity":"INFO","host":"web1","message":"größer","attributes":{"@version":"1","logger_name":"x.Main","level_value":20000,"stack_trace":"a\n\tat b"}}`},
		{formatText, `{"level":30,"time":1797933600123,"pid":7,"hostname":"vm","msg":"a"}`, // pino
			`{"time":"2026-12-22T10:00:00.123000Z","severity":"info","host":"vm","message":"a","attributes":{"pid":7}}`},
		{formatText, `{"@timestamp":"2026-12-22T10:00:00.740Z","ecs.version":"1.2.0","log.level":"WARN","message":"a","service.name":"shop","trace.id":"5b8e"}`, // Log4j 2, ecs-logging
			`{"time":"2026-12-22T10:00:00.740000Z","severity":"WARN","service":"shop","host":"web1","message":"a","trace_id":"5b8e","attributes":{"ecs.version":"1.2.0"}}`},
		{formatText, `{"time":"soon","ts":1797933600.5,"msg":"a"}`, `{"time":"2026-12-22T10:00:00.500000Z","host":"web1","message":"a","attributes":{"time":"soon"}}`},
		{formatText, `2026-12-22 10:00:00Z plain`, `{"time":"2026-12-22T10:00:00.000000Z","host":"web1","message":"2026-12-22 10:00:00Z plain"}`},
		{formatJSON, `{"a":1}`, `{"a":1}`},
	} {
		in := socketServer{SocketInput: SocketInput{Format: c.format}, agent: &Config{}}
		if got := string(in.record([]byte(c.line), "web1", now)); got != c.want {
			t.Errorf("%s\ngot  %s\nwant %s", c.line, got, c.want)
		}
	}
}
