package syntax

// Options of queues. ALTER QUEUE can change the first four.
const (
	OptionLockTimeout = "lock_timeout"
	OptionMaxAttempts = "max_attempts"
	OptionBackoff     = "backoff"
	OptionMaxBackoff  = "max_backoff"
	OptionDeliverAt   = "deliver_at"
	OptionDelay       = "delay"
	OptionOrdered     = "ordered"
	OptionDeadLetters = "dead_letters"
	OptionQueueStart  = "start"
)

// CreateQueue is CREATE QUEUE [IF NOT EXISTS] name ON relation [WITH (...)].
type CreateQueue struct {
	Base
	Name        string
	IfNotExists bool
	On          string
	OnAt        int
	Options     []Option
}

// AlterQueue is ALTER QUEUE [IF EXISTS] name {SET (...) | REDRIVE | PAUSE | RESUME}.
type AlterQueue struct {
	Base
	Name     string
	IfExists bool
	Options  []Option // only for SET
	Paused   *bool    // only for PAUSE and RESUME
}

// Operand is a literal or a parameter in a statement without expressions.
type Operand struct {
	At
	Text      string
	Parameter int  // 0 for a literal
	Array     bool // it is cast to an array type
}

// Receive is RECEIVE [count] FROM queue [WAIT interval] [RETURNING column, ...].
type Receive struct {
	Base
	Queue       string
	Count, Wait *Operand // nil if omitted
	Returning   []ReturnedColumn
}

// ReturnedColumn is an element of the RETURNING clause of RECEIVE.
type ReturnedColumn struct {
	At
	Name, Alias string // both are empty for *
}

// JobVerb is the name of a ReportJobs or a ChangeJobs.
type JobVerb string

// The verbs of ReportJobs.
const (
	AcknowledgeJobs JobVerb = "ACKNOWLEDGE"
	ReleaseJobs     JobVerb = "RELEASE"
	RejectJobs      JobVerb = "REJECT"
	ExtendJobs      JobVerb = "EXTEND"
)

// The verbs of ChangeJobs.
const (
	CancelJobs     JobVerb = "CANCEL"
	RescheduleJobs JobVerb = "RESCHEDULE"
	RedriveJobs    JobVerb = "REDRIVE"
)

// ChangeJobs is one of:
//
//	CANCEL FROM queue WHERE condition
//	RESCHEDULE FROM queue AT time WHERE condition
//	ALTER QUEUE queue REDRIVE WHERE condition
type ChangeJobs struct {
	Base
	Verb    JobVerb
	Queue   string
	QueueAt int
	Rows    *Select // has only the condition and, as its select list, the time
}

// ReportJobs is one of:
//
//	ACKNOWLEDGE receipt, ...
//	RELEASE receipt, ... [DELAY interval] [REASON text | WITHOUT ATTEMPT]
//	REJECT receipt, ... [REASON text]
//	EXTEND receipt, ... [FOR interval]
type ReportJobs struct {
	Base
	Verb             JobVerb
	Receipts         []*Operand
	Duration, Reason *Operand // nil if omitted
	WithoutAttempt   bool
}
