package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/cluster/backup/restore"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/deparse"
	"github.com/millrace/millrace/sql/syntax"
)

const (
	// tempNameBytes is how much of the final name, without its schema, the name of an unfinished copy includes.
	tempNameBytes = 24
	// dropTimeout bounds the removal of an unfinished copy.
	dropTimeout = 30 * time.Second
)

// objectCopy copies a stream or table from the temporary node to a running cluster. The copy has a temporary name until it is complete.
type objectCopy struct {
	from, to *client.Client
	catalog  *catalogcache.Snapshot // of the temporary node
	object   *sql.Object            // the original
	schema   string                 // of the copy
	bare     string                 // the copy's final name, without the schema
	temp     string                 // its stored name until then
	out      *restoredObject
}

// copyObject copies the object that out names, and completes out. res describes the data of the node from.
func copyObject(ctx context.Context, from, to *client.Client, res *restore.Result, out *restoredObject) error {
	catalog, err := catalogcache.New(res.Catalog, nil, time.Now)
	if err != nil {
		return err
	}
	if _, err := to.Stream(ctx, out.As); err == nil || client.Reason(err) == "NOT_A_STREAM" { // the rename would find that out only after the copying
		return fault.SQL(fault.Exists, "42P07", "%q already exists; choose another name with --as", out.As)
	}
	c := &objectCopy{from: from, to: to, catalog: catalog, out: out}
	if c.object, err = withoutUnfinishedChanges(catalog.ByName[out.Name], res.Jobs); err != nil {
		return err
	}
	for _, column := range catalog.ByName[out.Name].Columns[len(c.object.Columns):] {
		out.Unfinished = append(out.Unfinished, column.Name)
	}
	c.schema, c.bare = syntax.SplitName(out.As, func(schema string) bool {
		var found string
		found, err = queryText(ctx, to, "SELECT oid FROM pg_namespace WHERE nspname = "+literal(schema))
		return found != ""
	})
	if err != nil {
		return err
	}
	// The original may have been protected only after the backup.
	protected, err := queryText(ctx, to, "SELECT 1 FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace WHERE relrowsecurity AND relname = "+
		literal(c.object.Bare())+" AND nspname = "+literal(cmp.Or(c.object.Schema, syntax.PublicSchema)))
	if err != nil {
		return err
	}
	out.Kind, out.RowSecurity = string(c.object.Kind), res.Protected || protected != ""
	err = c.run(ctx, c.object.Stream.Format)
	if errors.Is(err, errCannotEncode) && c.object.Stream.Format != formats.JSON {
		out.Format = formats.JSON
		err = c.run(ctx, formats.JSON)
	}
	return err
}

// run creates, fills and renames the copy. It drops the copy if that fails.
func (c *objectCopy) run(ctx context.Context, format string) error {
	kind, prefix := strings.ToUpper(c.out.Kind), strings.ToValidUTF8(c.bare[:min(len(c.bare), tempNameBytes)], "")
	c.temp = syntax.StoredName(c.schema, prefix+"_restoring_"+strings.ToLower(rand.Text()[:8]))
	definition, err := c.definition(format)
	if err != nil {
		return err
	}
	if _, err = c.to.Exec(ctx, definition); err == nil && c.out.RowSecurity { // before the first row, because default privileges already apply
		_, err = c.to.Exec(ctx, fmt.Sprintf("ALTER %s %s ENABLE ROW LEVEL SECURITY", kind, c.qualifiedTemp()))
	}
	if err == nil {
		err = c.fill(ctx)
	}
	if err == nil {
		_, err = c.to.Exec(ctx, fmt.Sprintf("ALTER %s %s RENAME TO %s", kind, c.qualifiedTemp(), quoted(c.bare)))
	}
	if err == nil {
		return nil
	}
	cleanup, cancel := context.WithTimeout(context.WithoutCancel(ctx), dropTimeout)
	defer cancel()
	drop := fmt.Sprintf("DROP %s IF EXISTS %s", kind, quoted(c.temp))
	if _, failed := c.to.Exec(cleanup, drop); failed != nil {
		return fmt.Errorf("%v; remove the unfinished copy with %s", interrupted(ctx, err), drop)
	}
	return interrupted(ctx, err)
}

// qualifiedTemp returns the copy's temporary name with its schema, as SQL.
func (c *objectCopy) qualifiedTemp() string {
	return quoted(c.schema) + "." + quoted(strings.TrimPrefix(c.temp, syntax.StoredName(c.schema, "")))
}

// definition returns the statement that creates the copy under its temporary name.
func (c *objectCopy) definition(format string) (string, error) {
	o, s := *c.object, proto.CloneOf(c.object.Stream)
	// The copy stores records of its own. Otherwise it would read the live topic, or generate the events again.
	o.Stream, o.Topic, s.Log, s.Source = s, "", 0, nil
	if format != s.Format {
		s.Format, s.Avro, s.DescriptorSet = format, nil, nil
	}
	_, key := c.object.PrimaryKey()
	if c.out.As != c.out.Name { // the original's key may still have its name
		key = syntax.KeyName(c.bare)
	}
	o.Name, o.Schema, o.KeyName, o.Uniques = c.temp, "", key, slices.Clone(o.Uniques)
	for i := range o.Uniques { // the backup's catalog was reduced to an added primary key
		o.Uniques[i].Name = key
	}
	text, err := deparse.Definition(&o)
	return c.withIdentityOptions(text), err
}

func (c *objectCopy) fill(ctx context.Context) (err error) {
	if c.object.Kind != syntax.ObjectTable {
		return c.copyRecords(ctx)
	}
	if c.out.Records, err = c.copyRows(ctx); err != nil {
		return err
	}
	return c.continueIdentities(ctx)
}

// queryText returns the first value of a query as text, which is empty for NULL.
func queryText(ctx context.Context, c *client.Client, query string) (string, error) {
	rows, err := c.Query(ctx, query)
	if err != nil {
		return "", err
	}
	defer rows.Close()
	if !rows.Next() || rows.Values()[0].Null {
		return "", rows.Err()
	}
	return string(record.AppendTextValue(nil, rows.Values()[0])), nil
}

// quoted writes a name as SQL has it, whatever it is.
func quoted(name string) string { return `"` + strings.ReplaceAll(name, `"`, `""`) + `"` }
