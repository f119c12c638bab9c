package ddl

import (
	"slices"

	"github.com/millrace/millrace/sql/parser/clause"
	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/syntax"
)

// builtIn lists the extensions of which the parts that schemas need are built in: gen_random_uuid, uuid_generate_v4 and the type GEOMETRY.
var builtIn = []string{"plpgsql", "pgcrypto", "uuid-ossp", "postgis"}

func createExtension(c *cursor.Cursor) (*syntax.Provided, error) {
	p := &syntax.Provided{Base: c.Base(), Tag: "CREATE EXTENSION"}
	c.Index = 2
	acceptIfNotExists(c)
	pos := c.Pos()
	name, _, err := c.Name("the name of an extension")
	if err != nil {
		return nil, err
	}
	if !slices.Contains(builtIn, name) {
		return nil, c.Src.Unsupported(pos, "omit it", "extension %q is not available", name)
	}
	p.AddNotice(syntax.StateDuplicateObject, "extension %q already exists, skipping", name)
	for c.Accept("with"); !c.Done() && err == nil; {
		switch {
		case c.Accept("schema"):
			_, _, err = c.Name("the name of a schema")
		case c.Accept("version"):
			_, err = clause.Value(c)
		case c.Accept("cascade"):
		default:
			err = c.Expected("SCHEMA, VERSION or CASCADE")
		}
	}
	return p, err
}
