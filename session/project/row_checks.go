package project

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/session/resolve"
	"github.com/millrace/millrace/sql/syntax"
)

// checkRows looks for the existing rows on which the statements of the first step would fail, so that nothing is dropped in vain. The statements
// check them again.
func (m *migration) checkRows(ctx context.Context, s Session, job *internalv1.Job) error {
	var tables []string
	var checks []*internalv1.RowCheck
	for _, o := range m.wanted {
		if o.kind != syntax.ObjectTable || m.changed[o.key()] == nil {
			continue
		}
		query, converted := m.futureRows(o)
		tables = append(tables, resolve.Quote(o.name)+" AS ("+query+")")
		for _, name := range converted { // the query returns no row, but the conversion may fail
			checks = append(checks, &internalv1.RowCheck{Query: fmt.Sprintf("SELECT 1 FROM %s HAVING min(length(%s::text)) < 0", resolve.Quote(o.name), name)})
		}
	}
	_, alter := s.DDL()
	for _, check := range append(checks, m.box.checks...) {
		if check = proto.CloneOf(check); len(tables) > 0 {
			check.Query = "WITH " + strings.Join(tables, ", ") + " " + check.Query
		}
		err := m.Auth.ForMaintenance(func() error {
			return alter.WorkOnTable(ctx, job, &internalv1.JobStep{Checks: []*internalv1.RowCheck{check}})
		})
		// A check may need a function, a type or a computed column that does not exist yet.
		if f, ok := errors.AsType[*fault.Error](err); err != nil && (!ok || f.Place == nil) {
			return err
		}
	}
	return nil
}

// futureRows returns a query for the rows that a table will have, and the columns that it converts to another type. It omits the columns that
// must be computed.
func (m *migration) futureRows(o object) (query string, converted []string) {
	have, want := m.current.ByName[o.name], m.desired.ByName[o.name]
	kept := m.changed[o.key()].action == actionAlter && have != nil
	var items []string
	for _, f := range want.Columns {
		is, name := column(want, f.Name), syntax.NameText(f.Name)
		var was *millracev1.Column
		if kept {
			was = column(have, f.Name)
		}
		if f.Type != record.Numeric && f.Type != record.BigInt && f.Type.Elem() != record.Row { // a cast would truncate text, and an enum may be new
			f.Declared = record.Declared{}
		}
		switch {
		case is == nil, was != nil && !sameSQL(was.Generated, is.Generated):
		case was != nil && was.Type == is.Type:
			items = append(items, name)
		case was != nil:
			items, converted = append(items, name+"::"+f.TypeName()+" AS "+name), append(converted, name)
		case !kept:
			items = append(items, "NULL::"+f.TypeName()+" AS "+name)
		case is.Generated == "" && is.Identity == 0 && !strings.Contains(is.Default, "("):
			items = append(items, "("+cmp.Or(is.Default, "NULL")+")::"+f.TypeName()+" AS "+name)
		}
	}
	if query = "SELECT " + strings.Join(items, ", "); !kept {
		return query + " WHERE false", nil
	}
	return query + " FROM " + qualified(m.current.Snapshot, o.name), converted
}
