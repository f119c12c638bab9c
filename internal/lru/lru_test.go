package lru

import "testing"

func TestEvictionOrder(t *testing.T) {
	var m Map[rune, string]
	for _, key := range "abcde" {
		m.Put(key, string(key), 10)
	}
	m.Put('c', "C", 30)
	m.Delete('d')
	if got := m.Get('a') + m.Peek('b') + m.Get('d'); got != "ab" || m.Bytes() != 60 {
		t.Errorf("got %q and %d bytes, want ab and 60", got, m.Bytes())
	}
	evicted := ""
	m.Trim(10, func(v string) { evicted += v })
	if evicted != "bCe" || m.Len() != 1 || m.Bytes() != 10 {
		t.Errorf("evicted %q, leaving %d entries of %d bytes; want bCe, 1 and 10", evicted, m.Len(), m.Bytes())
	}
}
