package session

import (
	"context"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/sql/syntax"
)

func (s *Session) verifyTable(context.Context, *syntax.Verify, output) (*connect.Differences, error) {
	return nil, fault.New(fault.Unsupported, "VERIFY TABLE is not supported")
}

func (s *Session) resyncTable(context.Context, *syntax.Resync, output) error {
	return fault.New(fault.Unsupported, "ALTER TABLE ... RESYNC is not supported")
}
