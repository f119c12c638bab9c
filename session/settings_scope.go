package session

import (
	"cmp"
	"maps"
	"slices"

	"github.com/millrace/millrace/internal/access"
)

// Settings are transactional, as in PostgreSQL. Outside a transaction block, the transaction is a query string, or the messages up to a Sync,
// although DDL in it commits the rows earlier. SET lasts if the transaction commits, and SET LOCAL ends with it.

// The settings that select a role.
const (
	settingRole          = "role"
	settingAuthorization = "session_authorization"
)

// settingValue is the state of one setting. The zero value stands for its default.
type settingValue struct {
	isSet    bool
	wasReset bool // shown is the default from the role or the startup message
	shown    string
	// role is what role or session_authorization has selected. Restoring it must not fail, or the session would regain its login's privileges.
	role *access.Identity
}

// settingState is the part of the settings that a rollback restores.
type settingState struct {
	values   map[string]settingValue
	shadowed map[string]settingValue // the session's values of the settings that SET LOCAL has changed
}

func (st settingState) clone() *settingState {
	return &settingState{maps.Clone(st.values), maps.Clone(st.shadowed)}
}

// change sets a setting as part of the current transaction. A nil value selects the default.
func (s *Session) change(name string, value *string, local bool) (err error) {
	if s.atBegin == nil {
		s.atBegin = s.settingState.clone()
	}
	was := s.values[name]
	if value == nil {
		err = s.reset(name)
	} else {
		err = s.set(name, *value)
	}
	switch _, shadowed := s.shadowed[name]; {
	case err != nil:
		return err
	case !local:
		delete(s.shadowed, name)
	case !shadowed:
		s.shadowed[name] = was
	}
	if name == settingAuthorization {
		return s.change(settingRole, new("none"), local)
	}
	return nil
}

// resetAll implements RESET ALL, which must not restore privileges. As in PostgreSQL, it skips a setting that has been reset locally.
func (s *Session) resetAll() (err error) {
	for name, v := range maps.Clone(s.values) {
		if !v.wasReset && name != settingRole && name != settingAuthorization {
			err = cmp.Or(err, s.change(name, nil, false))
		}
	}
	return err
}

// restore gives a setting a value that it had before.
func (s *Session) restore(name string, v settingValue) {
	switch role := s.selectedRole(name); {
	case s.values[name] == v:
	case role != nil:
		*role = v.role
		s.store(name, v)
	case !v.isSet || v.wasReset || s.set(name, v.shown) != nil:
		_ = s.reset(name) // cannot fail for an existing setting
	}
}

func (s *Session) restoreAll(to *settingState) {
	for _, name := range slices.AppendSeq(slices.Collect(maps.Keys(s.values)), maps.Keys(to.values)) {
		s.restore(name, to.values[name])
	}
	s.shadowed = maps.Clone(to.shadowed)
}

// MarkSettings implements txn.Settings.
func (s *Session) MarkSettings() (restore func()) {
	saved := s.settingState.clone()
	return func() { s.restoreAll(saved) }
}

// EndLocalSettings implements txn.Settings.
func (s *Session) EndLocalSettings() {
	for name, v := range s.shadowed {
		s.restore(name, v)
	}
	clear(s.shadowed)
}

// EndSettings implements txn.Settings.
func (s *Session) EndSettings(committed bool) {
	if !committed && s.atBegin != nil {
		s.restoreAll(s.atBegin)
	}
	s.atBegin = nil
	s.EndLocalSettings()
}

// TakeChanged returns the values that a gRPC client must send with its next request. They are never local or uncommitted.
func (s *Session) TakeChanged() map[string]string {
	out := map[string]string{}
	if s.tx.InBlock() {
		return out
	}
	for name := range s.changed {
		v, shadowed := s.shadowed[name]
		if !shadowed {
			v = s.values[name]
		}
		if out[name] = v.shown; !v.isSet {
			out[name] = s.defaultOf(name)
		}
	}
	clear(s.changed)
	return out
}

// SaveSettings implements ddl.Runner.
func (s *Session) SaveSettings() map[string]string {
	out := map[string]string{}
	for name, v := range s.values {
		out[name] = v.shown
	}
	delete(out, settingConsistency) // a job begins after its statement's horizon
	return out
}

// inOrder returns the names of some settings in the order in which to apply them: role is checked against session_authorization.
func inOrder(given map[string]string) []string {
	names := slices.Sorted(maps.Keys(given))
	if at := slices.Index(names, settingRole); at >= 0 {
		names = append(slices.Delete(names, at, at+1), settingRole)
	}
	return names
}
