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

// AlterQueue is ALTER QUEUE [IF EXISTS] name {SET (...) | REDRIVE}.
type AlterQueue struct {
	Base
	Name     string
	IfExists bool
	Options  []Option // none for REDRIVE
}

// Operand is a literal or a parameter in a statement without expressions.
type Operand struct {
	At
	Text      string
	Parameter int // 0 for a literal
}

// Receive is RECEIVE [count] FROM queue [WAIT interval].
type Receive struct {
	Base
	Queue       string
	Count, Wait *Operand // nil if omitted
}

// JobVerb is the first word of a ReportJobs.
type JobVerb string

// The verbs of ReportJobs.
const (
	AcknowledgeJobs JobVerb = "ACKNOWLEDGE"
	ReleaseJobs     JobVerb = "RELEASE"
	RejectJobs      JobVerb = "REJECT"
	ExtendJobs      JobVerb = "EXTEND"
)

// ReportJobs is one of:
//
//	ACKNOWLEDGE receipt, ...
//	RELEASE receipt, ... [DELAY interval] [REASON text]
//	REJECT receipt, ... [REASON text]
//	EXTEND receipt, ... [FOR interval]
type ReportJobs struct {
	Base
	Verb             JobVerb
	Receipts         []*Operand
	Duration, Reason *Operand // nil if omitted
}
