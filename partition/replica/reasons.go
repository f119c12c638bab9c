package replica

// ReasonChanged means that a conditional append conflicts with a later change.
const ReasonChanged = "CHANGED_SINCE"

// ReasonEnded means that the batch's transaction has ended.
const ReasonEnded = "TRANSACTION_ENDED"

// ReasonNotOpen means that the partition has no suitable open tick yet. The batch was not appended.
const ReasonNotOpen = "NOT_OPEN"

// These are the reasons for rejecting a Kafka producer's batch. The error's kind is fault.Conflict.
const (
	ReasonOutOfOrder     = "OUT_OF_ORDER_SEQUENCE"  // batches are missing before it
	ReasonDuplicate      = "DUPLICATE_SEQUENCE"     // it was appended, but its result is no longer stored
	ReasonProducerEpoch  = "INVALID_PRODUCER_EPOCH" // a newer instance of the producer has taken over
	ReasonNotInTxn       = "INVALID_TXN_STATE"      // a batch outside of a transaction, while the producer has one open here
	ReasonOldCoordinator = "TRANSACTION_COORDINATOR_FENCED"
)

// ReasonOwnKey is the reason for refusing a conditional batch that repeats a key of its own Kafka transaction.
const ReasonOwnKey = "KEY_WRITTEN_IN_TRANSACTION"

// ReasonInUse means that a view or an open transaction still needs the records.
const ReasonInUse = "RECORDS_IN_USE"

// ReasonDamaged means that stored records are damaged; see partition.ReasonDamaged.
const ReasonDamaged = "RECORDS_DAMAGED"

// ReasonContended rejects a batch because of its ReadTick. Sending it again cannot succeed.
const ReasonContended = "SERIALIZATION_FAILURE"

// ReasonTableBusy rejects a batch until another transaction has released its table.
const ReasonTableBusy = "TABLE_BUSY"
