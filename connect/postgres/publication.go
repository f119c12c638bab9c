package postgres

import (
	"context"
	"fmt"
	"slices"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
)

// checkPublication rejects a publication that would omit some of the table's changes. Without columns, all of them are captured.
func (c *capture) checkPublication(u *upstream, columns record.Schema) error {
	p, name := u.Publication, quote(c.publication)
	readd := fmt.Sprintf("run ALTER PUBLICATION %s DROP TABLE %s; ALTER PUBLICATION %[1]s ADD TABLE %[2]s", name, u.sql())
	switch {
	case p == nil:
		return u.wrong(c.remedy("create it again"), "is no longer published, because publication %s was dropped", name)
	case len(u.Membership) == 0:
		return u.wrong(c.remedy(fmt.Sprintf("run ALTER PUBLICATION %s ADD TABLE %s", name, u.from())), "is not in publication %s", name)
	case !p.Complete:
		return u.wrong("run ALTER PUBLICATION "+name+" SET (publish = 'insert, update, delete, truncate')", "is in publication %s, which omits some kinds of changes", name)
	case u.partitioned() && !p.ViaRoot:
		return u.wrong("run ALTER PUBLICATION "+name+" SET (publish_via_partition_root = true)", "is partitioned, but publication %s publishes changes under the names of the partitions", name)
	case p.ViaRoot && p.Ancestor != "":
		return u.wrong("capture "+p.Ancestor+" instead, or use a separate connection", "is a partition, and publication %s publishes its changes as those of %s", name, p.Ancestor)
	case p.Filtered:
		return u.wrong(readd, "has a row filter in publication %s", name)
	}
	for _, a := range u.Columns {
		if p.Columns != nil && !a.Generated && !slices.Contains(p.Columns, a.Num) && (len(columns) == 0 || columns.Index(a.Name) >= 0) {
			return u.wrong(readd, "has a column list without %s in publication %s", quote(a.Name), name)
		}
	}
	return nil
}

// remedy returns the given remedy for a user's publication. RESYNC repairs the capture's own publication without it.
func (c *capture) remedy(text string) string {
	if c.ownsPublication {
		return ""
	}
	return text
}

// mayPublish rejects a user who cannot create a publication of the table.
func (c *capture) mayPublish(ctx context.Context, u *upstream) error {
	row, err := c.conn.row(ctx, "SELECT has_database_privilege(current_database(), 'CREATE'), pg_is_in_recovery()")
	if err != nil {
		return explain(err, "cannot read the user's privileges")
	}
	name := "millrace"
	if !c.ownsPublication {
		name = c.publication
	}
	remedy := fmt.Sprintf("run %s, and use the option publication = %s", createPublication(name, u), literal(name))
	switch {
	case row[1] == "t":
		return u.wrong("on the primary, "+remedy, "needs a publication, which cannot be created on a standby")
	case row[0] != "t" || !u.Owned:
		return u.wrong("as the table's owner, "+remedy, "needs a publication, which user %s may not create", quote(c.cfg.User))
	}
	return nil
}

func createPublication(name string, u *upstream) string {
	return fmt.Sprintf("CREATE PUBLICATION %s FOR TABLE %s WITH (publish_via_partition_root = true)", quote(name), u.from())
}

// alterPublication runs DDL. It gives up on a lock, which would stall the other tables, and does not wait for a synchronous standby.
func (c *conn) alterPublication(ctx context.Context, sql string) error {
	return c.run(ctx, "SET LOCAL lock_timeout = '5s'; SET LOCAL synchronous_commit = local; "+sql)
}

// publish adds a table to the capture's own publication. A publication that the user named is created if it is missing, and otherwise never changed.
func (c *capture) publish(ctx context.Context, u *upstream) error {
	name, sql := quote(c.publication), createPublication(c.publication, u)
	switch p := u.Publication; {
	case p == nil:
	case !c.ownsPublication || len(u.Membership) > 0 && p.Complete && (p.ViaRoot || !u.partitioned()):
		return nil
	default:
		if err := c.checkPartitionsUnpublished(ctx, u); err != nil {
			return err
		}
		sql = "SELECT"
		if len(u.Membership) == 0 {
			sql = fmt.Sprintf("ALTER PUBLICATION %s ADD TABLE %s", name, u.from())
		}
		if !p.Complete || u.partitioned() && !p.ViaRoot {
			sql += "; ALTER PUBLICATION " + name + " SET (publish = 'insert, update, delete, truncate', publish_via_partition_root = true)"
		}
	}
	return explain(c.conn.alterPublication(ctx, sql), "cannot add table %s to publication %s", u.sql(), name)
}

// checkPartitionsUnpublished rejects a table if publishing it would hide the changes of a partition that is captured separately.
func (c *capture) checkPartitionsUnpublished(ctx context.Context, u *upstream) error {
	if !u.partitioned() {
		return nil
	}
	listed, err := c.conn.listed(ctx, c.publication)
	for oid, name := range listed {
		if oid != u.OID && u.member(oid) != nil {
			return u.wrong("drop that table in Millrace, or use a separate connection", "has the partition %s, which is already captured over this connection", name)
		}
	}
	return err
}

// listed returns the names of the tables that a publication lists, by OID.
func (c *conn) listed(ctx context.Context, publication string) (map[uint32]string, error) {
	rows, err := c.query(ctx, `SELECT prrelid, prrelid::regclass FROM pg_publication_rel r JOIN pg_publication p ON p.oid = r.prpubid WHERE pubname = $1`, publication)
	if err != nil {
		return nil, explain(err, "cannot read publication %s", quote(publication))
	}
	tables := map[uint32]string{}
	for _, row := range rows {
		oid, ok := parseUint32(row[0])
		if !ok {
			return nil, fault.New(fault.Internal, "the server returned the invalid OID %q", row[0])
		}
		tables[oid] = string(row[1])
	}
	return tables, nil
}

// unpublish removes the tables for which unwanted returns true from the capture's own publication.
func (c *capture) unpublish(ctx context.Context, session *conn, unwanted func(oid uint32) bool) error {
	if !c.ownsPublication {
		return nil
	}
	listed, err := session.listed(ctx, c.publication)
	for oid, name := range listed {
		if !unwanted(oid) {
			continue
		}
		// Drop and Read may both remove the same table.
		err := session.alterPublication(ctx, fmt.Sprintf("ALTER PUBLICATION %s DROP TABLE ONLY %s", quote(c.publication), name))
		if code := sqlState(err); err != nil && code != undefinedObject && code != undefinedTable {
			return explain(err, "cannot remove table %s from publication %s", name, quote(c.publication))
		}
	}
	return err
}

// publishedFor returns the OIDs of the upstream tables that the capture's tables need, except for the table with the given index.
func (c *capture) publishedFor(found []*upstream, except int) map[uint32]bool {
	needed := map[uint32]bool{}
	for i, t := range c.spec.Tables {
		if i == except {
			continue
		}
		if found[i] != nil {
			needed[found[i].OID] = true
		}
		// A table that was renamed upstream continues once it has its name back.
		if at, s, err := restore(t); err == nil && at != 0 && s.Layout != nil {
			needed[s.Layout.OID] = true
		}
	}
	return needed
}
