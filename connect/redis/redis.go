// Package redis reads Redis' streams, and writes rows as hashes or strings, or messages to a stream.
//
// The ids of a stream's entries are the source's positions: each comes once. A sink writes its tick in the same transaction as the rows, so that the keys are
// the view as of one tick, and a writer whose place another one has taken can't go on.
package redis

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/gomodule/redigo/redis"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
)

// Connector returns that of Redis, and of what speaks its protocol.
func Connector() *connect.Connector {
	messageOptions := slices.Clone(connect.MessageOptions)
	connect.OptionNamed(messageOptions, "envelope").Unused = connect.UnusedWithout("stream")
	return &connect.Connector{
		Type: "redis", Aliases: []string{"valkey"}, Example: "url = 'redis://cache:6379/0', password = SECRET redis_pw",
		Connection: connect.ServerOptions("redis://cache:6379/0"),
		Source: []connect.Option{
			{Name: "stream", Aliases: []string{"topic"}, Required: true, Help: "the key of the stream to read: stream = 'orders'"},
			{Name: "field", Help: "the field that contains the record, with the other fields as headers; by default, the record is a JSON object of all fields"},
			connect.StartOption,
		},
		Sink: append([]connect.Option{
			{Name: "key_format", Help: "the pattern of the keys to write, with the key columns: 'hot:{id}'; by default, the sink's name followed by the key columns"},
			{Name: "value", Choices: []string{"hash", "string"}, Default: "hash", Unused: connect.UnusedWith("stream"), Help: "hash: a field for each column; string: the row as JSON"},
			{Name: "stream", Aliases: []string{"topic"}, Help: "the key of a stream to add all changes to, instead of a key for each row"},
		}, messageOptions...),
		Check: func(ctx context.Context, o connect.Options) error {
			c, err := dial(ctx, o, "check")
			if err != nil {
				return err
			}
			return c.close()
		},
		OpenSource: openSource,
		OpenSink:   openSink,
	}
}

// passing are the first words of Redis' errors that pass by themselves.
var passing = []string{"LOADING", "READONLY", "MASTERDOWN", "CLUSTERDOWN", "TRYAGAIN", "BUSY", "OOM", "MISCONF", "NOREPLICAS", "EXECABORT", "UNKILLABLE"}

// explain makes the error of what went wrong: an outage, unless Redis says that it won't do it.
func explain(err error, what string) error {
	if told, wrong := new(fault.Error), new(connect.OptionError); err == nil || errors.As(err, &told) || errors.As(err, &wrong) || errors.Is(err, context.Canceled) {
		return err
	}
	var refused redis.Error
	if !errors.As(err, &refused) {
		return connect.Outage(err, "%s cannot be reached", what)
	}
	if first, _, _ := strings.Cut(refused.Error(), " "); slices.Contains(passing, first) || strings.Contains(refused.Error(), "max number of clients") {
		return connect.Outage(err, "%s", what)
	}
	return fault.Wrap(fault.Invalid, err, "%s", what)
}
