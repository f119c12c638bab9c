package memory

import (
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/internal/invariants"
	"github.com/millrace/millrace/internal/resource"
)

// Budget accounts for the working memory of all views on a node. It is safe for concurrent use.
type Budget struct {
	governor     *resource.Governor // counts and limits the ticks in progress
	scratchLimit int64
	buffers      *buffer.Pool

	scratch   atomic.Int64  // bytes
	largeTick chan struct{} // full while a target ends a large tick; see AwaitTurn
}

// MinPooled is the smallest buffer that operators take from the shared pool, in bytes.
const MinPooled = 64 << 10

// ScratchIdle is how long a source or target keeps its scratch memory without work.
const ScratchIdle = 5 * time.Second

// NewBudget returns a budget with a limit for scratch memory, of which a quarter goes to Buffers.
func NewBudget(governor *resource.Governor, scratchBytes int64) *Budget {
	shared, least := scratchBytes/4, MinPooled
	if invariants.Enabled { // tests have small ticks
		least = 1
	}
	return &Budget{governor: governor, scratchLimit: scratchBytes - shared, buffers: buffer.NewPool(least, shared), largeTick: make(chan struct{}, 1)}
}

// Buffers returns the pool in which operators keep large values during a tick.
func (b *Budget) Buffers() *buffer.Pool { return b.buffers }

// AddScratch counts scratch memory, or releases it if bytes is negative. If the total is then over the limit, the caller should free its own.
func (b *Budget) AddScratch(bytes int64) (over bool) { return b.scratch.Add(bytes) > b.scratchLimit }

// ScratchLimit returns the limit of AddScratch, in bytes.
func (b *Budget) ScratchLimit() int64 { return b.scratchLimit }

// ScratchBytes returns the scratch memory in use, including Buffers.
func (b *Budget) ScratchBytes() int64 { return b.scratch.Load() + b.buffers.Bytes() }

// TickBytes returns the memory that ticks in progress hold.
func (b *Budget) TickBytes() int64 { return b.governor.Held(resource.View) }
