// Package slowlock provides a lock whose holder may wait for the network or a timer.
//
// The clock of the cluster simulation stops while a goroutine waits for a sync.Mutex, so such a holder would never continue. It does not stop for
// a sync.Cond.
package slowlock

import "sync"

// Mutex is a reader/writer lock that admits callers in the order of their arrival. The zero value is unlocked.
type Mutex struct {
	mu      sync.Mutex
	changed sync.Cond
	issued  uint64 // the tickets given to callers
	served  uint64 // the tickets that have acquired the lock
	holders int    // the number of readers, or -1 for a writer
}

// Lock acquires the lock exclusively.
func (m *Mutex) Lock() { m.acquire(-1) }

// Unlock undoes Lock.
func (m *Mutex) Unlock() { m.release(-1) }

// RLock acquires the lock together with other readers.
func (m *Mutex) RLock() { m.acquire(1) }

// RUnlock undoes RLock.
func (m *Mutex) RUnlock() { m.release(1) }

func (m *Mutex) acquire(holder int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.changed.L == nil {
		m.changed.L = &m.mu
	}
	ticket := m.issued
	m.issued++
	for ticket != m.served || m.holders < 0 || m.holders > 0 && holder < 0 {
		m.changed.Wait()
	}
	m.served++
	if m.holders += holder; holder > 0 {
		m.changed.Broadcast() // the next caller may be a reader too
	}
}

func (m *Mutex) release(holder int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.holders -= holder; m.holders == 0 {
		m.changed.Broadcast()
	}
}
