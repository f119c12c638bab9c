package session

import (
	"github.com/millrace/millrace/internal/access"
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

// selectedRole returns where the principal keeps the effect of a setting, or nil if the setting selects no role.
func (s *Session) selectedRole(name string) **access.Identity {
	switch name {
	case settingRole:
		return &s.auth.Role
	case settingAuthorization:
		return &s.auth.Authorization
	}
	return nil
}
