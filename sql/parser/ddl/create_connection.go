package ddl

import (
	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/syntax"
)

func createConnection(c *cursor.Cursor, replace bool) (*syntax.CreateConnection, error) {
	s := &syntax.CreateConnection{Base: c.Base(), Replace: replace}
	var err error
	if s.Name, s.IfNotExists, err = nameOrReplaced(c, "the connection's name", replace); err != nil {
		return nil, err
	}
	if s.Connector, _, err = connectorOptions(c, syntax.OptionType, nil); err != nil {
		return nil, err
	}
	if s.Connector.Connection != "" {
		return nil, s.Connector.Fail(syntax.OptionConnection, "specify its options directly", "a connection cannot refer to another connection")
	}
	return s, c.Finish()
}
