package session

import "github.com/millrace/millrace/sql/syntax"

// Client protocols, as metric labels.
const (
	ProtocolGRPC = "grpc"
	ProtocolPG   = "postgresql"

	ProtocolKafka   = "kafka"
	protocolConsole = "console"
	protocolHTTP    = "http"
)

// kindUnparsed is the metric label of a text that does not parse.
const kindUnparsed = "unparsed"

// statementKind returns the metric label of a statement.
func statementKind(st syntax.Statement) string {
	switch st.(type) {
	case nil:
		return kindUnparsed
	case *syntax.Copy:
		return "copy"
	case *syntax.DeclareCursor, *syntax.Fetch, *syntax.CloseCursor:
		return "cursor"
	case *syntax.Select, *syntax.Trace:
		return "select"
	case *syntax.Insert, *syntax.InsertCall:
		return "insert"
	case *syntax.Update, *syntax.Merge, *syntax.WithChanges:
		return "update"
	case *syntax.Delete, *syntax.Truncate, *syntax.Erase:
		return "delete"
	case *syntax.Show, *syntax.Describe, *syntax.ExplainStatement, *syntax.Verify, *syntax.VerifyView:
		return "show"
	case *syntax.Transaction: // COMMIT writes
		return "transaction"
	case *syntax.Set, *syntax.SetConstraints, *syntax.Provided, *syntax.VacuumFull, *syntax.DoBlock, *syntax.PrepareStatement, *syntax.ExecutePrepared, *syntax.Deallocate, *syntax.Discard,
		*syntax.Listen, *syntax.Unlisten, *syntax.Notify:
		return "session"
	case *syntax.Receive, *syntax.ReportJobs, *syntax.ChangeJobs:
		return "queue"
	case *syntax.Subscribe:
		return "subscribe"
	}
	return "definition" // CREATE, ALTER, DROP
}
