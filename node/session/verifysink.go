package session

import (
	"context"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/sql/syntax"
)

func (s *Session) verifySink(context.Context, *syntax.Verify, output) (*connect.Differences, error) {
	return nil, fault.New(fault.Unsupported, "VERIFY SINK is not supported")
}

func (s *Session) resyncSink(context.Context, *syntax.Resync, output) error {
	return fault.New(fault.Unsupported, "ALTER SINK ... RESYNC is not supported")
}
