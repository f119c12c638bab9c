package pgcatalog

import (
	"strconv"
	"time"

	"github.com/millrace/millrace/dataflow/expr/timefn"
)

// ownerOID is the number of the one user, who owns everything.
const ownerOID = 10

// databaseOID is the number of the one database, by whatever name it is called.
const databaseOID = 16000

// databasesOID is the number of pg_database.
const databasesOID = 1262

// heapOID is the access method of tables.
const heapOID = 2

// functionTables are functions that give rows of several columns.
var functionTables = map[string]string{
	"pg_catalog.pg_show_all_settings()": `name:text! setting:text unit:text category:text short_desc:text extra_desc:text context:text vartype:text
		source:text min_val:text max_val:text enumvals:text[] boot_val:text reset_val:text sourcefile:text sourceline:int4 pending_restart:bool!`,
	"pg_catalog.pg_get_keywords()":        "word:text! catcode:char! barelabel:bool! catdesc:text! baredesc:text!",
	"pg_catalog.pg_options_to_table()":    "option_name:text option_value:text",
	"pg_catalog.pg_partition_ancestors()": "relid:regclass ordinality:int8", // as psql asks for it, WITH ORDINALITY
	"pg_catalog.pg_partition_tree()":      "relid:regclass parentrelid:regclass isleaf:bool level:int4",
}

// systemContents is what the relations of pg_catalog have.
func systemContents() map[string]content {
	out := map[string]content{}
	for name, c := range map[string]content{
		"pg_am": {system: fillMethods}, "pg_attrdef": {own: fillDefaults}, "pg_attribute": {own: fillAttributes, system: fillSystemAttributes},
		"pg_auth_members": {own: fillMembers}, "pg_authid": {own: fillAuthorities}, "pg_class": {own: fillClasses, system: fillSystemClasses}, "pg_collation": {system: fillCollations},
		"pg_constraint": {own: fillConstraints}, "pg_database": {own: fillDatabases}, "pg_default_acl": {own: fillDefaultRights}, "pg_depend": {own: fillDependencies},
		"pg_policy": {own: fillPolicies}, "pg_policies": {own: fillPolicyList},
		"pg_index": {own: fillIndexes}, "pg_indexes": {own: fillIndexList}, "pg_language": {system: fillLanguages}, "pg_matviews": {own: fillMatviews},
		"pg_namespace": {session: fillNamespaces}, "pg_opclass": {system: fillOperatorClasses}, "pg_opfamily": {system: fillOperatorFamilies},
		"pg_proc": {own: fillMadeFunctions, system: fillProcedures}, "pg_rewrite": {own: fillRewrites}, "pg_roles": {own: fillRolesView}, "pg_sequence": {own: fillSequences}, "pg_sequences": {own: fillSequenceList},
		"pg_settings": {session: fillSettings}, "pg_shadow": {own: fillUsers}, "pg_stat_activity": {session: fillActivity}, "pg_stat_database": {own: fillDatabaseStatistics},
		"pg_stat_ssl": {session: fillEncryption}, "pg_stat_gssapi": {session: fillGSS},
		"pg_tables": {own: fillTables, system: fillSystemTables}, "pg_tablespace": {system: fillTablespaces}, "pg_timezone_names": {session: fillTimeZones},
		"pg_enum": {own: fillEnums}, "pg_type": {own: fillOwnTypes, system: fillTypes}, "pg_user": {own: fillUsers}, "pg_views": {own: fillViews, system: fillSystemViews},
		"pg_show_all_settings()": {session: fillSettings}, "pg_get_keywords()": {system: fillKeywords},
	} {
		out["pg_catalog."+name] = c
	}
	for _, name := range []string{"pg_stat_all_tables", "pg_stat_user_tables", "pg_statio_all_tables", "pg_statio_user_tables"} {
		out["pg_catalog."+name] = content{own: fillTableStatistics}
	}
	for _, name := range []string{"pg_stat_all_indexes", "pg_stat_user_indexes", "pg_statio_all_indexes", "pg_statio_user_indexes"} {
		out["pg_catalog."+name] = content{own: fillIndexStatistics}
	}
	out["pg_catalog.pg_description"] = content{own: fillDescriptions}
	return out
}

// kindOfRelation is relkind.
func kindOfRelation(r *Relation) string {
	switch {
	case r.Plain:
		return "v"
	case r.View:
		return "m"
	}
	return "r"
}

// persistence is relpersistence, by which tools leave temporary tables out of their lists.
func (r *Relation) persistence() string {
	if r.Schema != nil && r.Schema.Temporary {
		return "t"
	}
	return "p"
}

func (r *Relation) options() Value {
	if r.Options == nil {
		return nil
	}
	out := make([]Value, len(r.Options))
	for i, option := range r.Options {
		out[i] = option
	}
	return out
}

func fillClasses(x *execution, add func(row)) {
	for _, r := range x.relations() {
		add(row{
			"oid": r.OID(), "relname": r.Name, "relnamespace": r.namespace(), "relowner": x.rights.ownerOf(&r), "relam": int64(heapOID),
			"reltuples": float64(-1), "relpersistence": r.persistence(), "relkind": kindOfRelation(&r), "relnatts": int64(len(r.Columns)),
			"relispopulated": true, "relreplident": "d", "relhasindex": len(r.indexes()) > 0, "relchecks": int64(len(r.Checks)),
			"relhastriggers": len(r.References) > 0 || x.isReferred(&r), // by which psql knows that there are foreign keys to ask for
			"relacl":         x.rights.acl(r.object()),
			"relrowsecurity": x.rights.policy.Protection(r.Stored()).GetRowSecurity(), "relforcerowsecurity": x.rights.policy.Protection(r.Stored()).GetForceRowSecurity(),
			"reltype":    r.rowType(),
			"reloptions": r.options(),
		})
		for _, ix := range r.indexes() {
			add(row{
				"oid": ix.oid, "relname": ix.name, "relnamespace": r.namespace(), "relowner": x.rights.ownerOf(&r), "relam": int64(btreeOID),
				"reltuples": float64(-1), "relpersistence": r.persistence(), "relkind": "i", "relnatts": int64(len(ix.columns)), "relispopulated": true, "relreplident": "n",
			})
		}
	}
	for _, q := range x.sequences() {
		add(q.class(x))
	}
}

func fillSystemClasses(_ *execution, add func(row)) {
	for _, d := range inOrder() {
		kind := "r"
		if d.view {
			kind = "v"
		}
		add(row{
			"oid": d.oid, "relname": d.relname, "relnamespace": schemaOIDs[d.schema], "relowner": int64(ownerOID), "reltuples": float64(-1),
			"relpersistence": "p", "relkind": kind, "relnatts": int64(len(d.cols)), "relispopulated": true, "relreplident": "n",
		})
	}
}

// attribute is what pg_attribute tells of every column.
func attribute(rel int64, i int, name string, typ uint32, mod int32) row {
	length, collation := int64(-1), int64(0)
	if t := typesByOID[typ]; t != nil {
		if length = t.length; t.category == "S" {
			collation = defaultCollation
		}
	}
	return row{
		"attrelid": rel, "attname": name, "atttypid": int64(typ), "attstattarget": int64(-1), "attlen": length, "attnum": int64(i + 1),
		"attcacheoff": int64(-1), "atttypmod": int64(mod), "attalign": "d", "attstorage": "p", "attislocal": true, "attndims": dimensionsOf(typ),
		"attcollation": collation,
	}
}

func fillAttributes(x *execution, add func(row)) {
	for _, r := range x.relations() {
		oid := r.OID()
		for i, f := range r.Columns {
			if r.hides(i) {
				continue
			}
			typ, mod := TypeOf(f)
			a := attribute(oid, i, f.Name, typ, mod)
			if r.Domains != nil && r.Domains[i] != 0 {
				a["atttypid"] = OID(r.Domains[i])
			}
			a["attacl"] = x.rights.columnACL(&r, f.Name)
			a["attnotnull"], a["atthasdef"] = r.NotNull != nil && r.NotNull[i], r.defaultOf(i) != ""
			if r.isGenerated(i) {
				a["attgenerated"] = "s"
			}
			if r.isIdentity(i) {
				a["attidentity"] = r.Numbered[i].Kind
			}
			add(a)
		}
		for _, ix := range r.indexes() {
			for i, c := range ix.columns {
				typ, mod := TypeOf(r.Columns[c])
				add(attribute(ix.oid, i, r.Columns[c].Name, typ, mod))
			}
		}
	}
}

func fillSystemAttributes(_ *execution, add func(row)) {
	for _, d := range inOrder() {
		for i, c := range d.cols {
			a := attribute(d.oid, i, c.Name, c.OID, -1)
			a["attnotnull"] = d.standard[i] != nil
			add(a)
		}
	}
}

const defaultCollation = 100

// dimensionsOf is attndims: arrays are declared with one.
func dimensionsOf(typ uint32) int64 {
	if elementOf(typ) != 0 {
		return 1
	}
	return 0
}

func fillTypes(_ *execution, add func(row)) {
	for _, t := range types {
		kind := "b"
		if t.category == "P" || t.category == "X" {
			kind = "p"
		}
		collation := int64(0)
		if t.category == "S" {
			collation = defaultCollation
		}
		add(functionsOfTypes[t.oid].set(row{
			"oid": int64(t.oid), "typname": t.name, "typnamespace": schemaOIDs["pg_catalog"], "typowner": int64(ownerOID), "typlen": t.length,
			"typtype": kind, "typcategory": t.category, "typisdefined": true, "typdelim": ",", "typarray": int64(t.array), "typalign": "d",
			"typstorage": "p", "typtypmod": int64(-1), "typcollation": collation, "typelem": int64(elementOf(t.oid)),
		}))
		if t.array != 0 {
			add(arrayFunctions.set(row{
				"oid": int64(t.array), "typname": "_" + t.name, "typnamespace": schemaOIDs["pg_catalog"], "typowner": int64(ownerOID),
				"typlen": int64(-1), "typtype": "b", "typcategory": "A", "typisdefined": true, "typdelim": ",", "typelem": int64(t.oid),
				"typalign": "d", "typstorage": "x", "typtypmod": int64(-1), "typcollation": collation,
			}))
		}
	}
}

func fillDatabases(x *execution, add func(row)) {
	add(row{
		"oid": int64(databaseOID), "datname": x.database, "datdba": int64(ownerOID), "encoding": int64(6), "datlocprovider": "c",
		"datallowconn": true, "datconnlimit": int64(-1), "dattablespace": int64(1663), "datcollate": "C", "datctype": "C",
	})
}

// fillTimeZones tells what clocks show now.
func fillTimeZones(_ *execution, add func(row)) {
	now := time.Now()
	for _, zone := range timefn.Zones() {
		there := now.In(zone)
		abbreviation, seconds := there.Zone()
		add(row{"name": zone.String(), "abbrev": abbreviation, "utc_offset": strconv.Itoa(seconds) + " seconds", "is_dst": there.IsDST()})
	}
}

func fillMethods(_ *execution, add func(row)) {
	add(row{"oid": int64(heapOID), "amname": "heap", "amtype": "t"})
	add(row{"oid": int64(403), "amname": "btree", "amtype": "i"})
}

func fillTablespaces(_ *execution, add func(row)) {
	add(row{"oid": int64(1663), "spcname": "pg_default", "spcowner": int64(ownerOID)})
	add(row{"oid": int64(1664), "spcname": "pg_global", "spcowner": int64(ownerOID)})
}

func fillCollations(_ *execution, add func(row)) {
	add(row{"oid": int64(defaultCollation), "collname": "default", "collnamespace": schemaOIDs["pg_catalog"], "collowner": int64(ownerOID), "collprovider": "d", "collisdeterministic": true, "collencoding": int64(-1)})
	add(row{"oid": int64(950), "collname": "C", "collnamespace": schemaOIDs["pg_catalog"], "collowner": int64(ownerOID), "collprovider": "c", "collisdeterministic": true, "collencoding": int64(-1), "collcollate": "C", "collctype": "C"})
}

func fillLanguages(_ *execution, add func(row)) {
	add(row{"oid": int64(14), "lanname": "sql", "lanowner": int64(ownerOID), "lanpltrusted": true})
	add(row{"oid": int64(internalLanguage), "lanname": "internal", "lanowner": int64(ownerOID)})
	add(row{"oid": int64(javaScriptOID), "lanname": "javascript", "lanowner": int64(ownerOID), "lanispl": true})
}

func fillSettings(x *execution, add func(row)) {
	for _, name := range x.src.Settings() {
		v, _ := x.src.Setting(name)
		add(row{"name": name, "setting": v, "category": "Millrace", "context": "user", "vartype": "string", "source": "session", "reset_val": v, "boot_val": v, "pending_restart": false})
	}
}

func fillTables(x *execution, add func(row)) {
	for _, r := range x.relations() {
		if !r.View {
			add(row{
				"schemaname": r.schema(), "tablename": r.Name, "tableowner": x.rights.ownerName(&r), "hasindexes": len(r.indexes()) > 0,
				"hasrules": false, "hastriggers": false, "rowsecurity": x.rights.policy.Protection(r.Stored()).GetRowSecurity(),
			})
		}
	}
}

func fillSystemTables(x *execution, add func(row)) {
	for _, d := range inOrder() {
		if !d.view {
			add(row{
				"schemaname": d.schema, "tablename": d.relname, "tableowner": x.rights.superusersName(), "hasindexes": false, "hasrules": false, "hastriggers": false,
				"rowsecurity": false,
			})
		}
	}
}

func fillMatviews(x *execution, add func(row)) {
	for _, r := range x.relations() {
		if r.View && !r.Plain {
			add(row{"schemaname": r.schema(), "matviewname": r.Name, "matviewowner": x.rights.ownerName(&r), "hasindexes": len(r.indexes()) > 0, "ispopulated": true, "definition": x.definition(&r)})
		}
	}
}

func fillViews(x *execution, add func(row)) {
	for _, r := range x.relations() {
		if r.Plain {
			add(row{"schemaname": r.schema(), "viewname": r.Name, "viewowner": x.rights.ownerName(&r), "definition": x.definition(&r)})
		}
	}
}

func fillSystemViews(x *execution, add func(row)) {
	for _, d := range inOrder() {
		if d.view {
			add(row{"schemaname": d.schema, "viewname": d.relname, "viewowner": x.rights.superusersName()})
		}
	}
}

// fillKeywords lists what SQL has here besides the words of PostgreSQL.
func fillKeywords(_ *execution, add func(row)) {
	for _, w := range []string{"subscribe", "stream", "streams", "tick", "tumble", "watermark"} {
		add(row{"word": w, "catcode": "U", "barelabel": true, "catdesc": "unreserved", "baredesc": "can be bare label"})
	}
}
