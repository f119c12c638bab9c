package mysql

import (
	"context"
	"errors"
	"unicode/utf8"

	"github.com/go-mysql-org/go-mysql/replication"

	"github.com/millrace/millrace/internal/fault"
)

// query is a statement in the binary log.
type query struct {
	tokens
	database string
}

func (e event) isQuery() bool {
	return e.EventType == replication.QUERY_EVENT || e.EventType == replication.MARIADB_QUERY_COMPRESSED_EVENT || e.EventType == replication.EXECUTE_LOAD_QUERY_EVENT
}

// decodeQuery returns the statement of an event, in UTF-8.
func (s *server) decodeQuery(ctx context.Context, b *binlog, e event) (query, error) {
	q := &replication.QueryEvent{}
	if e.EventType == replication.EXECUTE_LOAD_QUERY_EVENT {
		// This is a query event with a longer fixed part. The library does not decode its statement.
		const fixed = 26
		body := e.body()
		if len(body) < fixed || len(body) <= fixed+int(littleEndian(body[11:13]))+int(body[8]) {
			return query{}, fault.New(fault.Corrupted, "cannot decode the LOAD DATA event before %s", b.at)
		}
		schema := fixed + int(littleEndian(body[11:13]))
		text := schema + int(body[8])
		q.StatusVars, q.Schema, q.Query = body[fixed:schema], body[schema:text], body[text+1:]
	} else {
		decoded, err := b.parse(e)
		if err != nil {
			return query{}, err
		}
		q = decoded.(*replication.QueryEvent)
	}
	mode, collation := sessionOf(q.StatusVars)
	text, err := s.statementText(ctx, q.Query, collation)
	return query{tokens{string(text), mode}, string(q.Schema)}, err
}

// sessionOf extracts sql_mode and the client's collation from the status variables of a query event. The servers write these before all unknown ones.
func sessionOf(variables []byte) (mode, collation uint64) {
	const flags, sqlMode, autoIncrement, charsets, catalog = 0, 1, 3, 4, 6
	for len(variables) > 2 {
		code, value := variables[0], variables[1:]
		var size int
		switch code {
		case flags, autoIncrement:
			size = 4
		case sqlMode:
			size = 8
			mode = littleEndian(value[:min(size, len(value))])
		case catalog:
			size = 1 + int(value[0])
		case charsets:
			return mode, littleEndian(value[:2])
		default:
			return mode, 0
		}
		variables = value[min(size, len(value)):]
	}
	return mode, 0
}

// statementText converts a statement from the client's character set, so that its table names can be compared.
func (s *server) statementText(ctx context.Context, text []byte, collation uint64) ([]byte, error) {
	ascii := true
	for _, c := range text {
		ascii = ascii && c < utf8.RuneSelf
	}
	if ascii || collation == 0 {
		return text, nil
	}
	name, known := s.collations[collation]
	if !known {
		rows, err := s.query(ctx, "SELECT CHARACTER_SET_NAME FROM information_schema.COLLATIONS WHERE ID = ?", collation)
		if err != nil {
			return nil, err
		}
		if len(rows) > 0 {
			name = rows[0][0]
		}
		s.collations[collation] = name
	}
	converted, err := s.charset(name).decode(ctx, text, false)
	if errors.As(err, new(invalidValue)) { // a binary string literal
		return converted, nil
	}
	return converted, err
}
