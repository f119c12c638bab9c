package resource

// AccountClass says how the limit of an account relates to the node's memory.
type AccountClass int

const (
	// OffHeap accounts are outside the Go heap. Together with the heap, they fit into the node's memory.
	OffHeap AccountClass = iota
	// Reserved accounts fit into the heap even if all of them are full.
	Reserved
	// Overcommitted accounts use the part of the heap that the others leave free. Their limits add up to more than that; see Ledger.Overcommit.
	Overcommitted
	// PerClient is the limit of one statement or transaction. It is not a pool, and is part of no sum.
	PerClient
)

// Account describes one pool of memory, in bytes.
type Account struct {
	Name  string // its label in the metrics
	Class AccountClass
	Limit int64
	// Headroom is set aside in addition to Limit, for memory of the same purpose that the pool does not count.
	Headroom int64

	Used     int64
	Measured bool // the pool knows its use, and Used has it
}

// Ledger divides a node's memory into accounts, in bytes. It is a snapshot: each pool enforces its own limit and counts its own use, so the
// ledger adds no cost to an allocation.
type Ledger struct {
	Total int64
	Heap  int64 // the Go runtime's memory limit
	// FixedOffHeap and FixedHeap are set aside for memory that belongs to no pool.
	FixedOffHeap, FixedHeap int64

	Accounts []Account
}

// Sum returns the memory that the accounts of a class have when all of them are full.
func (l Ledger) Sum(class AccountClass) (bytes int64) {
	for _, a := range l.Accounts {
		if a.Class == class {
			bytes += a.Limit + a.Headroom
		}
	}
	return bytes
}

// Unassigned returns the memory that neither the heap nor anything outside it may use. It is negative if they do not fit.
func (l Ledger) Unassigned() int64 { return l.Total - l.Heap - l.FixedOffHeap - l.Sum(OffHeap) }

// Unreserved returns the part of the heap that remains when all reserved accounts are full. It is negative if they do not fit.
func (l Ledger) Unreserved() int64 { return l.Heap - l.FixedHeap - l.Sum(Reserved) }

// Overcommit returns by how much the heap would exceed its limit if all accounts were full. The node relies on that being rare, and the heap guard
// stops the largest consumer when the heap does run out.
func (l Ledger) Overcommit() int64 { return max(0, l.Sum(Overcommitted)-l.Unreserved()) }

// Record sets the current use of an account. It panics if there is none with that name.
func (l Ledger) Record(name string, used int64) {
	for i := range l.Accounts {
		if a := &l.Accounts[i]; a.Name == name {
			a.Used, a.Measured = used, true
			return
		}
	}
	panic("the memory ledger has no account " + name)
}
