package syntax

import "fmt"

// CancelStatement is CANCEL STATEMENT 'id'.
type CancelStatement struct {
	Base
	ID string // as SHOW STATEMENTS reports it
}

// CancelJob is CANCEL JOB id.
type CancelJob struct {
	Base
	ID uint64 // as SHOW JOBS reports it
}

// TestReceiver is TEST RECEIVER name.
type TestReceiver struct {
	Base
	Name string
}

// OffsetTarget is the position to which ResetOffsets moves a consumer group.
type OffsetTarget uint8

// The targets of ResetOffsets.
const (
	ToEarliest OffsetTarget = iota
	ToLatest
	ToOffset
	ToTimestamp
)

// AllPartitions is the Partition of a ResetOffsets that names none.
const AllPartitions = -1

// ResetOffsets is ALTER CONSUMER GROUP name RESET OFFSETS [FOR TOPIC name [PARTITION n]] TO EARLIEST | LATEST | OFFSET n | TIMESTAMP '...'.
type ResetOffsets struct {
	Base
	Group     string
	Topic     string // empty: every partition for which the group has an offset
	Partition int32
	To        OffsetTarget
	Value     int64 // the offset, or the time in microseconds since 1970
}

// Provided is CREATE of an extension that is there anyway, DROP of what isn't, and upkeep that isn't needed: migrations and scripts have them.
// Nothing is to be done.
type Provided struct {
	Base
	Tag     string
	Notices []Notice
	// Relations are those named, which have to be there, unless IfExists.
	Relations []string
	IfExists  bool
}

// Notice is what the client is told beside the result.
type Notice struct{ State, Message string }

// AddNotice adds a message for the client.
func (p *Provided) AddNotice(state, format string, args ...any) {
	p.Notices = append(p.Notices, Notice{State: state, Message: fmt.Sprintf(format, args...)})
}

// VacuumFull is VACUUM FULL [table, ...].
type VacuumFull struct {
	Base
	Tables []string // empty: all tables
}

// Verify is VERIFY TABLE|SINK name, which compares a captured table or a sink with the other system.
type Verify struct {
	Base
	Kind ObjectKind // ObjectTable or ObjectSink
	Name string
}

// VerifyView is VERIFY [MATERIALIZED] VIEW|ALERT name [WHERE condition], which compares the stored rows with the result of the query.
type VerifyView struct {
	Base
	Name      string
	NameAt    int
	Condition Expr // nil: all rows
	Where     Span // the text of Condition
}

// Resync is ALTER TABLE|SINK|MATERIALIZED VIEW [IF EXISTS] name RESYNC, which repairs the differences that Verify reports, or those between a
// view's replicas.
type Resync struct {
	Base
	Kind     ObjectKind // ObjectTable, ObjectSink or ObjectView
	Name     string
	IfExists bool
}
