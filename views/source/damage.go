package source

import "errors"

// LogDamage is implemented by an error of a LogReader that reports damaged records.
type LogDamage interface {
	error
	// Current returns the error that a read would get now, or nil if the damage is resolved.
	Current() error
}

// blockage is damage for whose repair a source waits.
type blockage struct {
	source *Source
	damage LogDamage
}

// noteDamage records whether a chunk has ended at damaged records.
func (s *Source) noteDamage(err error) {
	if damage, ok := errors.AsType[LogDamage](err); ok {
		s.set.blocked.Store(&blockage{s, damage})
		s.host.metDamage.Store(true)
	} else if b := s.set.blocked.Load(); b != nil && b.source == s {
		s.set.blocked.CompareAndSwap(b, nil)
	}
}

// Damage returns an error if one of the sources waits for the repair of its log.
func (set *Set) Damage() error {
	if b := set.blocked.Load(); b != nil && !b.source.ended.Load() {
		return b.damage.Current()
	}
	return nil
}

// MetDamage reports whether any source has ever waited for a repair.
func (h *Host) MetDamage() bool { return h.metDamage.Load() }
