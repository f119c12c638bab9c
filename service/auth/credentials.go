package auth

import (
	"encoding/base64"
	"strings"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
)

// Credentials are what a gRPC call or HTTP request presents to authenticate. Clients of both protocols send them every time.
type Credentials struct {
	From           string // the client's address
	Certificate    string // the role named by the client's verified certificate
	name, password string
	token          string
	cookie         string // from an earlier login to the console
}

// Anonymous reports whether the client has presented no credentials.
func (s Credentials) Anonymous() bool { return s == Credentials{From: s.From} }

// ParseHeader reads an Authorization header in any of the schemes that agents use.
func (s *Credentials) ParseHeader(header string) error {
	scheme, value, _ := strings.Cut(strings.TrimSpace(header), " ")
	value = strings.TrimSpace(value)
	switch strings.ToLower(scheme) {
	case "":
		return nil
	case "bearer":
		s.token = value
	case "basic":
		return s.parseBasic(value)
	case "apikey": // Elasticsearch: an ID and a key, or a plain token
		if access.IsToken(value) || access.IsJWT(value) {
			s.token = value
			return nil
		}
		return s.parseBasic(value)
	case "token": // InfluxDB: a token, or name:password in version 1
		if name, password, ok := strings.Cut(value, ":"); ok {
			s.setLogin(name, password)
			return nil
		}
		s.token = value
	default:
		return malformed("the authorization header has an unknown scheme; use Bearer TOKEN or Basic") // do not quote the scheme, which may be a bare token
	}
	return nil
}

func (s *Credentials) parseBasic(encoded string) error {
	text, err := base64.StdEncoding.DecodeString(encoded)
	if err != nil {
		text, err = base64.RawURLEncoding.DecodeString(encoded)
	}
	name, password, ok := strings.Cut(string(text), ":")
	if err != nil || !ok {
		return malformed("the authorization header is not name:password in base64")
	}
	s.setLogin(name, password)
	return nil
}

// setLogin sets a user name and password. Agents without token support send a token as the password.
func (s *Credentials) setLogin(name, password string) {
	if access.IsToken(password) {
		s.token = password
		return
	}
	s.name, s.password = name, password
}

func malformed(format string, args ...any) error {
	return fault.New(fault.Unauthenticated, format, args...).WithReason("MALFORMED_LOGIN")
}
