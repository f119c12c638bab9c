package session

import (
	"github.com/millrace/millrace/record"
)

func setRole(s *Session, name string) (string, error) { return name, s.auth.SetRole(name) }

func setAuthorization(s *Session, name string) (string, error) {
	return name, s.auth.SetAuthorization(name)
}

// setRowSecurity accepts any value, as earlier releases did.
func setRowSecurity(s *Session, value string) (string, error) {
	on, err := record.ParseText(record.Boolean, value)
	s.names.AllRows = err == nil && on.Int == 0
	return value, nil
}
