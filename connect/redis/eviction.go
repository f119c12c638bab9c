package redis

import (
	"context"
	"strconv"
	"strings"
	"time"

	"github.com/gomodule/redigo/redis"
)

// evictionsEvery is the least time between two checks for evicted keys.
const evictionsEvery = 10 * time.Second

// info returns a field of the command INFO. It is empty if that is forbidden, which only costs a warning.
func (s *sink) info(ctx context.Context, section, field string) string {
	text, _ := redis.String(s.client.one(ctx, "INFO", section))
	_, text, _ = strings.Cut(text, "\n"+field+":")
	value, _, _ := strings.Cut(text, "\r")
	return value
}

// evicts reports whether Redis may evict the sink's keys, which have no expiry time.
func (s *sink) evicts(ctx context.Context) bool {
	return strings.HasPrefix(s.info(ctx, "memory", "maxmemory_policy"), "allkeys") && s.info(ctx, "memory", "maxmemory") != "0"
}

// reportEvictions warns if Redis has evicted further keys. It cannot tell whose keys they were.
func (s *sink) reportEvictions(ctx context.Context) {
	if time.Since(s.checked) < evictionsEvery {
		return
	}
	before := s.evicted
	s.checked = time.Now()
	s.evicted, _ = strconv.ParseInt(s.info(ctx, "stats", "evicted_keys"), 10, 64)
	if s.evicted > before && s.evicts(ctx) {
		s.spec.Warn("Redis has evicted %d keys, which may include rows of this sink; set maxmemory-policy noeviction to prevent that", s.evicted)
	}
}
