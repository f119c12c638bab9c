package session

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/session/txn"
	"github.com/millrace/millrace/sql/syntax"
)

// isolationSetter validates an isolation level and passes it to apply.
func isolationSetter(apply func(*Session, string) error) func(*Session, string) (string, error) {
	return func(s *Session, v string) (string, error) {
		level := strings.ToLower(v)
		if !slices.Contains([]string{"read uncommitted", "read committed", txn.RepeatableRead, txn.Serializable}, level) {
			return "", result.BadSetting("the isolation level", v, "serializable, repeatable read, read committed or read uncommitted")
		}
		return level, apply(s, level)
	}
}

func setIsolation(s *Session, level string) error { return s.tx.SetIsolation(level) }
func showIsolation(s *Session) string             { return s.tx.Isolation() }
func setReadOnly(s *Session, v bool)              { s.tx.SetReadOnly(v) }
func showReadOnly(s *Session) string              { return onOff(s.tx.ReadOnly()) }

func setDefaultIsolation(s *Session, level string) error {
	s.tx.DefaultIsolation = level
	return nil
}

// setStatement runs SET and RESET.
func (s *Session) setStatement(st *syntax.Set, out result.Output) (string, error) {
	switch {
	case st.Modes != nil && st.Local && !s.tx.InBlock():
		return "SET", out.Notice("25P01", "SET TRANSACTION can only be used in transaction blocks")
	case st.Modes != nil:
		return "SET", s.setModes(st.Modes, st.Local)
	case st.Local && !s.tx.InBlock() && !s.followed:
		if err := out.Notice("25P01", "SET LOCAL can only be used in transaction blocks"); err != nil {
			return "", err
		}
	}
	tag := "SET"
	if st.Reset {
		tag = "RESET"
	}
	switch {
	case st.Default && !st.Local && st.Name == "all":
		return tag, s.resetAll()
	case st.Default:
		return tag, s.change(st.Name, nil, st.Local)
	}
	if err := s.change(st.Name, &st.Value, st.Local); err != nil || !hasNoEffect(st.Name, st.Value) {
		return "SET", err
	}
	return "SET", out.Notice("00000", st.Name+" has no effect: Millrace only stores this value")
}

// setModes runs SET TRANSACTION (local) and SET SESSION CHARACTERISTICS.
func (s *Session) setModes(m *syntax.TransactionModes, local bool) (err error) {
	switch {
	case m.Isolation != "" && local:
		err = s.tx.SetIsolation(m.Isolation)
	case m.Isolation != "":
		err = s.change("default_transaction_isolation", &m.Isolation, false)
	}
	switch {
	case err != nil || !m.ReadOnly && !m.ReadWrite:
		return err
	case local:
		s.tx.SetReadOnly(m.ReadOnly)
		return nil
	}
	return s.change("default_transaction_read_only", new(onOff(m.ReadOnly)), false)
}
