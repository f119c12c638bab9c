package postgres

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
)

// This file decides whether a table can be captured exactly and without harm to the server. The same checks run at CREATE and while the table is captured.

// wrong reports a problem of an upstream table, and its remedy.
func (u *upstream) wrong(remedy, format string, args ...any) error {
	return &connect.OptionError{Option: "table", Message: "upstream table " + u.sql() + " " + fmt.Sprintf(format, args...), Hint: remedy}
}

// Describe implements connect.Capture.
func (c *capture) Describe(ctx context.Context) (*connect.Description, error) {
	t := c.spec.Tables[0]
	u, err := c.findOnlyTable(ctx)
	if err != nil {
		return nil, err
	}
	if err := c.checkServer(ctx); err != nil {
		return nil, err
	}
	d := &connect.Description{Format: "json", Splits: 1, Key: u.defaultKey()}
	key := t.Key
	if len(key) == 0 {
		key = d.Key
	}
	if err := cmp.Or(u.checkKind(), c.checkReadable(u, t), u.checkDeclared(t.Columns), u.checkTable(t, key, c.conn.version())); err != nil {
		return nil, err
	}
	if u.Publication != nil {
		err = c.checkPublication(u, t.Columns)
	} else {
		err = c.mayPublish(ctx, u)
	}
	if err != nil {
		return nil, err
	}
	var notices []string
	for _, a := range u.Columns {
		if a.Generated {
			notices = append(notices, "the generated column "+quote(a.Name)+" is not captured")
		} else {
			d.Columns = append(d.Columns, a.field())
		}
	}
	if !u.unique(key) {
		notices = append(notices, fmt.Sprintf("no upstream index enforces that (%s) is unique; the table fails if it finds two rows with the same key", quoteAll(key, ", ")))
	}
	if slot, err := c.findSlot(ctx); err != nil {
		return nil, err
	} else if slot != nil {
		notices = append(notices, "replication slot "+c.slot+" already exists; DROP TABLE drops only a slot that Millrace has created")
	}
	d.Notice = strings.Join(notices, "; ")
	return d, nil
}

// findOnlyTable connects and looks up the table of Describe or Scan.
func (c *capture) findOnlyTable(ctx context.Context) (*upstream, error) {
	if err := c.connect(ctx); err != nil {
		return nil, err
	}
	found, err := c.conn.inspect(ctx, c.publication, c.names[0])
	if err != nil {
		return nil, err
	}
	if found[0] == nil {
		return nil, c.conn.noTable(ctx, c.names[0], "create it, or qualify its name with its schema: 'public.orders'")
	}
	return found[0], nil
}

// checkServer rejects a server or user without logical replication.
func (c *capture) checkServer(ctx context.Context) error {
	row, err := c.conn.row(ctx, `SELECT current_setting('wal_level'), current_user, r.rolsuper OR r.rolreplication
  OR EXISTS (SELECT FROM pg_roles m WHERE m.rolname IN ('rds_replication', 'cloudsqlsuperuser', 'azure_pg_admin') AND pg_has_role(r.oid, m.oid, 'member')),
  pg_is_in_recovery() FROM pg_roles r WHERE r.rolname = current_user`)
	switch {
	case err != nil:
		return explain(err, "cannot read the user's privileges")
	case row[0] != "logical":
		return fault.New(fault.Invalid, "the server's wal_level is %s, but capturing changes requires logical; run ALTER SYSTEM SET wal_level = logical and restart the server", row[0])
	case row[2] != "t":
		return fault.New(fault.Invalid, "user %s lacks the REPLICATION attribute; run ALTER ROLE %[1]s REPLICATION", quote(row[1]))
	case row[3] == "t" && c.conn.version() < 16:
		return fault.New(fault.Unsupported, "the server is a standby, and logical decoding on a standby requires PostgreSQL 16; connect to the primary")
	}
	return nil
}

// checkReadable rejects a table whose snapshot would fail or lack rows.
func (c *capture) checkReadable(u *upstream, t connect.CapturedTable) error {
	user := quote(c.cfg.User)
	switch {
	case !u.Readable:
		return u.wrong(fmt.Sprintf("run GRANT SELECT ON %s TO %s", u.sql(), user), "cannot be read by user %s", user)
	case u.RowSecurity && !changesOnly(t):
		return u.wrong("run ALTER ROLE "+user+" BYPASSRLS", "has row-level security, which would hide rows from user %s", user)
	}
	return nil
}

func (u *upstream) checkKind() error {
	if u.Kind != "r" && !u.partitioned() {
		return u.wrong("name an ordinary or partitioned table", "is a view, a foreign table, a sequence or an index, whose changes PostgreSQL does not publish")
	}
	return nil
}

// defaultKey returns the key of a table that declares none.
func (u *upstream) defaultKey() []string {
	if len(u.Leaves) > 0 && u.Leaves[0].Identity == "i" && u.unique(u.Leaves[0].Key) {
		return u.Leaves[0].Key
	}
	return u.Primary
}

// checkDeclared rejects declared columns that the upstream table lacks, or whose types cannot hold its values.
func (u *upstream) checkDeclared(columns record.Schema) error {
	for _, f := range columns {
		switch a := u.column(f.Name); {
		case a == nil:
			return u.wrong("omit the column list to capture all columns", "has no column %s", quote(f.Name))
		case a.Generated:
			return u.wrong("omit it", "has the generated column %s, which cannot be captured", quote(f.Name))
		case !reads(f, a.field()):
			return u.wrong("declare it as "+a.field().TypeName()+" or text", "has column %s of type %s, not %s", quote(f.Name), a.Type, f.TypeName())
		}
	}
	return nil
}

// checkTable rejects a table whose log would not identify every changed row by the key.
func (u *upstream) checkTable(t connect.CapturedTable, key []string, version int) error {
	if err := u.checkKind(); err != nil {
		return err
	}
	if u.Child != "" && !t.Options.Bool("only") {
		return u.wrong(fmt.Sprintf("capture it with the option only = true, and its children as separate tables; or run ALTER TABLE %s NO INHERIT %s", u.Child, u.sql()),
			"has the inheritance child %s, whose rows cannot be captured with it", u.Child)
	}
	if u.Deferrable && sameNames(u.Primary, key) && !u.unique(key) {
		return u.wrong("recreate the primary key as NOT DEFERRABLE, or choose another unique index with ALTER TABLE "+u.sql()+" REPLICA IDENTITY USING INDEX",
			"has a DEFERRABLE primary key, which PostgreSQL cannot use as a replica identity")
	}
	if len(key) == 0 {
		return u.wrong("add one; or set REPLICA IDENTITY FULL on the table, or on each of its partitions, and declare the columns and a PRIMARY KEY in Millrace", "has no primary key")
	}
	for _, name := range key {
		if a := u.column(name); a != nil && a.Generated {
			return u.wrong("set REPLICA IDENTITY FULL on it, and declare another PRIMARY KEY in Millrace", "has the generated column %s in its key", quote(name))
		}
	}
	for _, l := range u.Leaves {
		if err := u.checkLeaf(l, key, version); err != nil {
			return err
		}
	}
	return nil
}

func (u *upstream) checkLeaf(l leaf, key []string, version int) error {
	subject := "is"
	if u.partitioned() {
		subject = "has the partition " + l.Name + ", which is"
	}
	remedy := "run ALTER TABLE " + l.Name + " REPLICA IDENTITY FULL"
	if sameNames(u.Primary, key) && !u.Deferrable {
		remedy = "run ALTER TABLE " + l.Name + " REPLICA IDENTITY DEFAULT"
	}
	switch {
	case l.Foreign:
		return u.wrong("detach it", "%s a foreign table, whose changes PostgreSQL does not publish", subject)
	case !l.Logged:
		return u.wrong("run ALTER TABLE "+l.Name+" SET LOGGED", "%s UNLOGGED or temporary, so PostgreSQL does not publish its changes", subject)
	case l.Identity == "f" && u.blocksWrites(l, version):
		return u.wrong("give it a primary key and run ALTER TABLE "+l.Name+" REPLICA IDENTITY DEFAULT",
			"%s set to REPLICA IDENTITY FULL and has a generated column, so publishing it makes UPDATE and DELETE fail", subject)
	case l.Identity == "f":
		return nil
	case len(l.Key) == 0:
		return u.wrong(remedy, "%s without a replica identity, so publishing it makes UPDATE and DELETE fail", subject)
	case !sameNames(l.Key, key):
		return u.wrong(remedy, "%s published with the replica identity (%s), but the primary key in Millrace is (%s)", subject, quoteAll(l.Key, ", "), quoteAll(key, ", "))
	}
	return nil
}

// blocksWrites reports whether the server rejects UPDATE and DELETE on a leaf while it is published.
func (u *upstream) blocksWrites(l leaf, version int) bool {
	if l.Foreign || !l.Logged {
		return false
	}
	generated := func(a attribute) bool { return a.Generated && (l.Identity == "f" || slices.Contains(l.Key, a.Name)) }
	return l.Identity != "f" && len(l.Key) == 0 || version >= 18 && slices.ContainsFunc(u.Columns, generated)
}
