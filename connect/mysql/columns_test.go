package mysql

import (
	"testing"

	"github.com/millrace/millrace/record"
)

func TestOriginField(t *testing.T) {
	for typ, want := range map[string]string{
		"tinyint(1)": "smallint", "smallint unsigned": "integer", "mediumint(9)": "integer", "int(10) unsigned zerofill": "bigint", "bigint(20)": "bigint", "bigint unsigned": "numeric(20,0)",
		"decimal(10,2) unsigned": "numeric(10,2)", "float": "real", "double": "double precision", "bit(1)": "boolean", "bit(7)": "bigint", "bit(64)": "numeric(20,0)", "year(4)": "smallint",
		"datetime(6)": "timestamp", "timestamp": "timestamptz", "time(3)": "interval", "date": "date", "char(5)": "text", "longtext": "text", "enum('a','b''c')": "text", "json": "jsonb",
		"binary(16)": "bytea", "mediumblob": "bytea", "multipolygon": "bytea", "vector(3)": "bytea", "uuid": "uuid", "inet6": "text",
	} {
		o := parseType(typ)
		if got := o.field().TypeName(); got != want {
			t.Errorf("%s is %s, want %s", typ, got, want)
		}
	}
}

func TestConvertsTo(t *testing.T) {
	for pair, want := range map[[2]string]bool{
		{"bigint unsigned", "bigint"}: true, {"decimal(10,2)", "bigint"}: false, {"decimal(10,2)", "numeric"}: true, {"tinyint(1)", "boolean"}: true, {"binary(16)", "uuid"}: true,
		{"char(36)", "uuid"}: true, {"text", "jsonb"}: true, {"time", "time"}: true, {"datetime", "timestamptz"}: true, {"datetime", "bigint"}: false, {"text", "bigint"}: false,
	} {
		to, _ := record.ParseType(pair[1])
		if o := parseType(pair[0]); o.convertsTo(record.Field{Type: to}) != want {
			t.Errorf("%v: got %v", pair, !want)
		}
	}
}

func TestEvolve(t *testing.T) {
	for pair, want := range map[[2]string]evolution{
		{"int(11)", "int(5)"}: preserving, {"int unsigned", "bigint"}: preserving, {"int unsigned", "int"}: incompatible, {"int", "bigint unsigned"}: incompatible,
		{"decimal(10,2)", "decimal(10,3)"}: incompatible, {"float", "double"}: rewriting, {"double", "float"}: incompatible, {"char(5)", "varchar(5)"}: preserving,
		{"varchar(5)", "char(5)"}: incompatible, {"text", "tinytext"}: incompatible, {"binary(2)", "binary(4)"}: rewriting, {"datetime(3)", "datetime"}: incompatible,
		{"datetime", "timestamp"}: incompatible, {"enum('a','b')", "enum('b','c','a')"}: preserving, {"enum('a','b')", "enum('a','B')"}: incompatible,
		{"set('a','b')", "set('b','a')"}: rewriting, {"bit(1)", "bit(2)"}: incompatible, {"text", "json"}: incompatible,
	} {
		if was, now := parseType(pair[0]), parseType(pair[1]); evolve(&was, &now) != want {
			t.Errorf("%v: got %d, want %d", pair, evolve(&was, &now), want)
		}
	}
}
