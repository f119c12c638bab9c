package brokers

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/gomodule/redigo/redis"

	"github.com/millrace/millrace/test/kit/poll"
	"github.com/millrace/millrace/test/kit/sinkcheck"
	"github.com/millrace/millrace/test/kit/systems"
)

func TestSystemRedis(t *testing.T) {
	t.Parallel()
	server := systems.Start(t, "redis")
	faults, url := proxied(t, server.Get("REDIS_URL"))
	do := func(command string, args ...any) any {
		conn, err := redis.DialURL(server.Get("REDIS_URL"))
		must(t, err)
		defer conn.Close()
		var answer any
		poll.Until(t, "Redis has loaded its data", func() bool {
			answer, err = conn.Do(command, args...)
			return !strings.HasPrefix(fmt.Sprint(err), "LOADING")
		})
		must(t, err)
		return answer
	}
	connection := fmt.Sprintf("type = 'redis', url = '%s'", url)
	streams := &endpoint{
		name: "streams", connection: connection, source: option("stream = '%s', field = 'value'"), sink: option("stream = '%s'"), exactSource: true, exactSink: true,
		create: func(string) {},
		remove: func(topic string) { do("DEL", topic) },
		trim:   func(topic string) { do("XTRIM", topic, "MAXLEN", 0) },
		publish: func(topic string, messages ...message) {
			for _, m := range messages {
				do("XADD", topic, "*", "key", m.key, "value", m.body)
			}
		},
		watch: func(topic string) func() []message {
			return func() (all []message) {
				for _, entry := range do("XRANGE", topic, "-", "+").([]any) {
					fields, err := redis.StringMap(entry.([]any)[1], nil)
					must(t, err)
					all = append(all, message{fields["key"], fields["value"]})
				}
				return all
			}
		},
	}
	keys := &endpoint{
		name: "strings", connection: connection, sink: option("key_format = '%s:{k}', value = 'string'"), comparable: true,
		create:  func(string) {},
		publish: func(topic string, messages ...message) { do("SET", topic+":"+messages[0].key, messages[0].body) },
		watch: func(topic string) func() []message {
			return func() (all []message) {
				for _, name := range do("KEYS", topic+":*").([]any) {
					body, _ := do("GET", name).([]byte) // the key may have been deleted since
					all = append(all, message{strings.TrimPrefix(string(name.([]byte)), topic+":"), string(body)})
				}
				return all
			}
		},
	}
	runOracle(t, faults, server.Restart, streams, keys)
}

// TestSystemRedisHashes writes every type, and keys of several types and columns, into hashes.
func TestSystemRedisHashes(t *testing.T) {
	t.Parallel()
	server := systems.Start(t, "redis")
	faults, url := proxied(t, server.Get("REDIS_URL"))
	connected := func(fn func(redis.Conn) error) error {
		conn, err := redis.DialURL(server.Get("REDIS_URL"))
		if err != nil {
			return err
		}
		defer conn.Close()
		return fn(conn)
	}
	sinkcheck.Oracle{
		Options: func(*sinkcheck.Table) string { return fmt.Sprintf("connector = 'redis', url = '%s'", url) },
		Read: func(table *sinkcheck.Table) (rows []map[string]any, err error) {
			err = connected(func(conn redis.Conn) error {
				names, err := redis.Strings(conn.Do("KEYS", table.Name+"_sink:*"))
				for _, name := range names {
					fields, err := redis.StringMap(conn.Do("HGETALL", name))
					if err != nil {
						return err
					}
					row := map[string]any{}
					for column, text := range fields {
						row[column] = text
					}
					rows = append(rows, row)
				}
				return err
			})
			return rows, err
		},
		Fill: func(full bool) error {
			return connected(func(conn redis.Conn) error {
				_, err := conn.Do("CONFIG", "SET", "maxmemory", map[bool]int{true: 1}[full])
				return err
			})
		},
		Tamper: func(*sinkcheck.Table) error {
			return connected(func(conn redis.Conn) error {
				err := errors.Join(conn.Send("DEL", "t0_sink:a"), conn.Send("HSET", "t0_sink:b", "version", -1), conn.Send("HSET", "t0_sink:extra", "k0", "extra", "id", -1))
				_, flushed := conn.Do("")
				return errors.Join(err, flushed)
			})
		},
		Keys: [][]string{{"text", "text"}, {"numeric"}, {"bytea", "timestamptz"}}, NullKeys: true, Proxy: faults, Restart: server.Restart,
	}.Run(t)
}
