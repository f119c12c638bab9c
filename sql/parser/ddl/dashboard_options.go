package ddl

import (
	"maps"

	"github.com/millrace/millrace/sql/parser/clause"
	"github.com/millrace/millrace/sql/parser/cursor"
)

// displayOptions parses WITH (option = value, ...) of a dashboard or panel, if it comes next. An empty value selects the default.
func displayOptions(c *cursor.Cursor, known []string) (map[string]string, error) {
	if !c.Accept("with") {
		return nil, nil
	}
	out, err := displayOptionList(c, known)
	maps.DeleteFunc(out, func(_, value string) bool { return value == "" })
	return out, err
}

func displayOptionList(c *cursor.Cursor, known []string) (map[string]string, error) {
	options, err := clause.OptionList(c, known)
	if err != nil {
		return nil, err
	}
	out := map[string]string{}
	for _, o := range options {
		if out[o.Name], err = c.Src.DisplayOption(o); err != nil {
			return nil, err
		}
	}
	return out, nil
}
