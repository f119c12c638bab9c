// Package lru keeps the entries of a cache in the order of their use, and adds up their sizes. The cache itself locks, and decides when to evict.
package lru

import "container/list"

// Map is not safe for concurrent use. The zero value is empty.
type Map[K comparable, V any] struct {
	byKey map[K]*list.Element
	order list.List // of *entry, the least recently used first
	bytes int64
}

type entry[K comparable, V any] struct {
	key   K
	value V
	bytes int64
}

// Len returns the number of entries.
func (m *Map[K, V]) Len() int { return len(m.byKey) }

// Bytes returns the sum of their sizes.
func (m *Map[K, V]) Bytes() int64 { return m.bytes }

// Get returns the value of a key and marks it as used, or returns the zero value.
func (m *Map[K, V]) Get(key K) (value V) {
	if e := m.byKey[key]; e != nil {
		m.order.MoveToBack(e)
		value = e.Value.(*entry[K, V]).value
	}
	return value
}

// Peek is Get without a change of the order.
func (m *Map[K, V]) Peek(key K) (value V) {
	if e := m.byKey[key]; e != nil {
		value = e.Value.(*entry[K, V]).value
	}
	return value
}

// Put sets the value and size of a key. A new key is the most recently used one, and an existing key keeps its place.
func (m *Map[K, V]) Put(key K, value V, bytes int64) {
	e := m.byKey[key]
	if e == nil {
		if m.byKey == nil {
			m.byKey = map[K]*list.Element{}
		}
		e = m.order.PushBack(&entry[K, V]{key: key})
		m.byKey[key] = e
	}
	stored := e.Value.(*entry[K, V])
	m.bytes += bytes - stored.bytes
	stored.value, stored.bytes = value, bytes
}

// Delete removes a key, if it exists.
func (m *Map[K, V]) Delete(key K) {
	if e := m.byKey[key]; e != nil {
		m.bytes -= m.order.Remove(e).(*entry[K, V]).bytes
		delete(m.byKey, key)
	}
}

// All yields the entries, the least recently used first. The loop may delete its current entry.
func (m *Map[K, V]) All(yield func(K, V) bool) {
	for e := m.order.Front(); e != nil; {
		stored := e.Value.(*entry[K, V])
		if e = e.Next(); !yield(stored.key, stored.value) {
			return
		}
	}
}

// Trim deletes the least recently used entries until at most limit bytes remain. evicted, if not nil, receives their values.
func (m *Map[K, V]) Trim(limit int64, evicted func(V)) {
	for key, value := range m.All {
		if m.bytes <= limit {
			return
		}
		if m.Delete(key); evicted != nil {
			evicted(value)
		}
	}
}
