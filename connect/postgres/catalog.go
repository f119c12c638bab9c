package postgres

import (
	"context"
	"encoding/json"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/fault"
)

// layout is the part of an upstream table's definition that is stored, so that later changes can be detected.
type layout struct {
	OID        uint32      `json:"oid"`
	Columns    []attribute `json:"columns"`
	LastColumn int         `json:"last_column"` // the highest attnum, including dropped columns
	Members    []member    `json:"members"`     // the table itself and, recursively, its partitions
	// Membership identifies each way in which the publication includes the table. An entry never recurs once the table has left the publication.
	Membership []string `json:"membership"`
	// PublicationVersion changes whenever the publication's parameters are set.
	PublicationVersion string `json:"publication_version"`
}

// attribute is an upstream column.
type attribute struct {
	Num       int    `json:"num"`
	Name      string `json:"name"`
	Type      string `json:"type"` // as format_type writes it
	TypeOID   uint32 `json:"type_oid"`
	Mod       int32  `json:"mod"`
	Version   string `json:"version"` // changes whenever the column is altered
	Generated bool   `json:"generated,omitempty"`
	Array     bool   `json:"array,omitempty"`   // of elements that are separated by commas
	Default   bool   `json:"default,omitempty"` // rows that are older than the column have a value in it
	// Labels identifies the versions of the enum labels and composite types that the type is built from. Changing them changes the text of stored values.
	Labels []string `json:"labels,omitempty"`

	Captured bool `json:"captured,omitempty"` // the Millrace table has the column's values
	Narrow   bool `json:"narrow,omitempty"`   // the Millrace column cannot hold all of them
	Added    bool `json:"added,omitempty"`    // it was added during the capture, so older changes lack it
}

// member is a table or partition.
type member struct {
	OID  uint32 `json:"oid"`
	Name string `json:"name"`
	Link string `json:"link,omitempty"` // the transaction that attached the partition
	File uint32 `json:"file"`           // relfilenode; 0 for a partitioned table
}

// upstream is what the server's catalog says about a table.
type upstream struct {
	layout
	Schema, Name string
	Kind         string // pg_class.relkind
	Leaves       []leaf
	Unique       [][]string // the columns of each unique index that is enforced row by row
	Primary      []string
	Deferrable   bool     // the primary key is
	Child        string   // a table that inherits from this one
	Attached     []uint32 // the partitions that existed as tables before they were attached
	Publication  *publication

	Readable, Owned, RowSecurity bool // for the connection's user
}

// leaf is a table or partition that stores rows.
type leaf struct {
	OID      uint32
	Name     string
	Foreign  bool
	Logged   bool
	Identity string   // pg_class.relreplident
	Key      []string // the columns of the replica identity's index
}

// publication describes a publication as it applies to one table.
type publication struct {
	Complete bool   // all four kinds of changes are published
	ViaRoot  bool   // publish_via_partition_root
	Listed   bool   // the table is named in it, rather than covered by ALL TABLES or its schema
	Filtered bool   // by a WHERE clause
	Columns  []int  // the attnums in its column list; nil if it has none
	Ancestor string // a published table of which the table is a partition
}

func (u *upstream) sql() string { return quote(u.Schema) + "." + quote(u.Name) }

func (u *upstream) partitioned() bool { return u.Kind == "p" }

// from names the table's rows in a statement, without those of inheritance children.
func (u *upstream) from() string {
	if u.partitioned() {
		return u.sql()
	}
	return "ONLY " + u.sql()
}

// unique reports whether the server guarantees that no two rows have the same key.
func (u *upstream) unique(key []string) bool {
	return slices.ContainsFunc(u.Unique, func(index []string) bool {
		return !slices.ContainsFunc(index, func(name string) bool { return !slices.Contains(key, name) })
	})
}

func (l *layout) column(name string) *attribute {
	return find(l.Columns, func(a *attribute) bool { return a.Name == name })
}

func (l *layout) columnNumber(num int) *attribute {
	return find(l.Columns, func(a *attribute) bool { return a.Num == num })
}

// member searches Members, which are sorted by OID.
func (l *layout) member(oid uint32) *member {
	i, ok := slices.BinarySearchFunc(l.Members, oid, func(m member, oid uint32) int { return int(int64(m.OID) - int64(oid)) })
	if !ok {
		return nil
	}
	return &l.Members[i]
}

func find[T any](list []T, match func(*T) bool) *T {
	for i := range list {
		if match(&list[i]) {
			return &list[i]
		}
	}
	return nil
}

// indexColumns selects the key columns of index i.
const indexColumns = `ARRAY(SELECT a.attname FROM unnest(i.indkey) WITH ORDINALITY k(num, n)
  JOIN pg_attribute a ON a.attrelid = i.indrelid AND a.attnum = k.num WHERE k.n <= i.indnkeyatts ORDER BY k.n)`

// typeLabels selects attribute.Labels for column a. OIDs below 16384 belong to built-in types, which never change.
const typeLabels = `CASE WHEN a.atttypid >= 16384 THEN ARRAY(
  WITH RECURSIVE part(oid) AS (SELECT a.atttypid UNION SELECT inside.oid FROM part JOIN pg_type y ON y.oid = part.oid, LATERAL (
    SELECT y.typelem UNION ALL SELECT y.typbasetype UNION ALL SELECT rngsubtype FROM pg_range WHERE rngtypid = y.oid
    UNION ALL SELECT atttypid FROM pg_attribute WHERE attrelid = y.typrelid AND attnum > 0) inside(oid) WHERE inside.oid >= 16384)
  SELECT e.oid || '=' || e.xmin FROM part JOIN pg_enum e ON e.enumtypid = part.oid
  UNION ALL SELECT y.oid || '=' || ARRAY(SELECT atttypid FROM pg_attribute WHERE attrelid = y.typrelid AND attnum > 0 ORDER BY attnum)::text
  FROM part JOIN pg_type y ON y.oid = part.oid AND y.typrelid <> 0 ORDER BY 1) END`

// inspectTables returns a JSON object or NULL for each name. It reads only catalogs and takes no lock on the tables, so DDL never blocks it.
//
// ATTACH PARTITION updates all user columns in pg_attribute, but not the system columns. A table with a user column that was written by the same command
// as ctid was therefore created as a partition.
const inspectTables = `SELECT CASE WHEN c.oid IS NOT NULL THEN json_build_object(
  'oid', c.oid::int8, 'Schema', s.nspname, 'Name', c.relname, 'Kind', c.relkind, 'last_column', c.relnatts,
  'Readable', has_table_privilege(c.oid, 'SELECT'), 'Owned', pg_has_role(c.relowner, 'USAGE'), 'RowSecurity', row_security_active(c.oid),
  'columns', (SELECT json_agg(json_build_object('num', a.attnum, 'name', a.attname, 'type', format_type(a.atttypid, a.atttypmod), 'type_oid', a.atttypid::int8,
      'mod', a.atttypmod, 'version', a.xmin::text, 'generated', a.attgenerated <> '', 'labels', ` + typeLabels + `,
      'array', (SELECT typdelim = ',' AND typinput = 'array_in'::regproc AND typtype = 'b' FROM pg_type WHERE oid = a.atttypid),
      'default', a.attname = ANY (tree.defaults)) ORDER BY a.attnum)
    FROM pg_attribute a WHERE a.attrelid = c.oid AND a.attnum > 0 AND NOT a.attisdropped),
  'members', tree.members, 'Leaves', tree.leaves, 'Attached', tree.attached,
  'Unique', (SELECT json_agg(` + indexColumns + `) FROM pg_index i
    WHERE i.indrelid = c.oid AND i.indisunique AND i.indimmediate AND i.indisvalid AND i.indpred IS NULL AND i.indexprs IS NULL),
  'Primary', (SELECT ` + indexColumns + ` FROM pg_index i WHERE i.indrelid = c.oid AND i.indisprimary),
  'Deferrable', EXISTS (SELECT FROM pg_index i WHERE i.indrelid = c.oid AND i.indisprimary AND NOT i.indimmediate),
  'Child', (SELECT min(inhrelid::regclass::text) FROM pg_inherits WHERE inhparent = c.oid AND c.relkind = 'r'),
  'membership', published.own, 'publication_version', p.xmin::text,
  'Publication', CASE WHEN p.oid IS NOT NULL THEN json_build_object('Complete', p.pubinsert AND p.pubupdate AND p.pubdelete AND p.pubtruncate,
    'ViaRoot', p.pubviaroot, 'Listed', r.oid IS NOT NULL, 'Ancestor', published.ancestor, <filters>) END) END
FROM unnest($1::text[], $2::text[]) WITH ORDINALITY w(schema, name, n)
LEFT JOIN LATERAL (SELECT k.* FROM pg_class k WHERE k.relname = w.name::name AND CASE w.schema WHEN '' THEN pg_table_is_visible(k.oid)
  ELSE k.relnamespace = (SELECT oid FROM pg_namespace WHERE nspname = w.schema::name) END LIMIT 1) c ON true
LEFT JOIN pg_namespace s ON s.oid = c.relnamespace
LEFT JOIN pg_publication p ON p.pubname = $3
LEFT JOIN LATERAL (SELECT * FROM pg_publication_rel WHERE prpubid = p.oid AND prrelid = c.oid LIMIT 1) r ON true
CROSS JOIN LATERAL (
  WITH RECURSIVE down(oid, link) AS (SELECT c.oid, '' UNION ALL SELECT inhrelid, h.xmin::text FROM down JOIN pg_inherits h ON inhparent = down.oid WHERE c.relkind = 'p')
  SELECT json_agg(json_build_object('oid', m.oid::int8, 'name', m.oid::regclass::text, 'link', link, 'file', m.relfilenode::int8) ORDER BY m.oid) AS members,
    json_agg(json_build_object('OID', m.oid::int8, 'Name', m.oid::regclass::text, 'Foreign', m.relkind = 'f', 'Logged', m.relpersistence = 'p', 'Identity', m.relreplident,
      'Key', (SELECT ` + indexColumns + ` FROM pg_index i WHERE i.indrelid = m.oid AND i.indimmediate AND i.indisvalid
        AND CASE m.relreplident WHEN 'i' THEN i.indisreplident WHEN 'n' THEN false ELSE i.indisprimary END)) ORDER BY m.oid) FILTER (WHERE m.relkind <> 'p') AS leaves,
    json_agg(m.oid::int8) FILTER (WHERE link <> '' AND NOT EXISTS (SELECT FROM pg_attribute a JOIN pg_attribute ctid ON ctid.attrelid = a.attrelid AND ctid.attnum = -1
      WHERE a.attrelid = m.oid AND a.attnum > 0 AND a.xmin = ctid.xmin AND a.cmin = ctid.cmin)) AS attached,
    ARRAY(SELECT DISTINCT unnest(ARRAY(SELECT attname FROM pg_attribute WHERE attrelid = d.oid AND atthasmissing)) FROM down d) AS defaults
  FROM down, LATERAL (SELECT * FROM pg_class WHERE oid = down.oid LIMIT 1) m) tree
CROSS JOIN LATERAL (
  WITH RECURSIVE up(oid, links) AS (SELECT c.oid, '' UNION ALL SELECT inhparent, links || h.xmin || '/' FROM up JOIN pg_inherits h ON inhrelid = up.oid WHERE c.relispartition)
  SELECT array_agg(links || via.id ORDER BY links, via.id) AS own, min(up.oid::regclass::text) FILTER (WHERE up.oid <> c.oid) AS ancestor
  FROM up, LATERAL (SELECT p.oid::text WHERE p.puballtables UNION ALL SELECT oid::text FROM pg_publication_rel WHERE prpubid = p.oid AND prrelid = up.oid <schemas>) via(id)) published
ORDER BY w.n`

// The parts of inspectTables that use the catalogs of PostgreSQL 15.
var (
	inspectSince15 = strings.NewReplacer("<filters>", "'Filtered', r.prqual IS NOT NULL, 'Columns', r.prattrs::int2[]", "<schemas>",
		`UNION ALL SELECT n.oid || '/' || d.xmin FROM pg_depend d JOIN pg_publication_namespace n ON n.pnnspid = d.refobjid AND n.pnpubid = p.oid
    WHERE d.classid = 'pg_class'::regclass AND d.objid = up.oid AND d.refclassid = 'pg_namespace'::regclass`).Replace(inspectTables)
	inspectBefore15 = strings.NewReplacer("<filters>", "'Filtered', false", "<schemas>", "").Replace(inspectTables)
)

// inspect looks up tables by name, in one snapshot of the catalog. The result is nil for a name that does not exist.
func (c *conn) inspect(ctx context.Context, publication string, names ...[]string) ([]*upstream, error) {
	schemas, tables := make([]string, len(names)), make([]string, len(names))
	for i, name := range names {
		if tables[i] = name[len(name)-1]; len(name) > 1 {
			schemas[i] = name[0]
		}
	}
	sql := inspectSince15
	if c.version() < 15 {
		sql = inspectBefore15
	}
	rows, err := c.query(ctx, sql, textArray(schemas), textArray(tables), publication)
	if err != nil {
		return nil, explain(err, "cannot read the server's catalog")
	}
	if len(rows) != len(names) {
		return nil, fault.New(fault.Internal, "the server described %d tables instead of %d", len(rows), len(names))
	}
	found := make([]*upstream, len(rows))
	for i, row := range rows {
		if row[0] == nil {
			continue
		}
		if err := json.Unmarshal(row[0], &found[i]); err != nil {
			return nil, fault.Wrap(fault.Internal, err, "cannot parse the definition of table %s", quoteAll(names[i], "."))
		}
	}
	return found, nil
}

var arrayEscaper = strings.NewReplacer(`\`, `\\`, `"`, `\"`)

// textArray returns the literal of a text[].
func textArray(texts []string) string {
	quoted := make([]string, len(texts))
	for i, text := range texts {
		quoted[i] = `"` + arrayEscaper.Replace(text) + `"`
	}
	return "{" + strings.Join(quoted, ",") + "}"
}
