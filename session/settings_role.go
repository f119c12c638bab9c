package session

import (
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
)

func setRole(s *Session, name string) (string, error) { return name, s.auth.SetRole(name) }

func setAuthorization(s *Session, name string) (string, error) {
	return name, s.auth.SetAuthorization(name)
}

func setRowSecurity(s *Session, value string) (string, error) {
	on, err := record.ParseText(record.Boolean, value)
	if err != nil {
		return "", fault.SQL(fault.Invalid, "22023", "parameter \"row_security\" requires a Boolean value")
	}
	s.names.AllRows = on.Int == 0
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
