package pgcatalog

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/deparse"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
)

// Functions is what a Source may be besides: it has functions that somebody has made.
type Functions interface {
	Functions() []Function
}

// javaScriptOID identifies the language in pg_language. PostgreSQL reserves its range for forks.
const javaScriptOID = 9000

// Function is one of those.
type Function struct {
	ID     uint64  // from the same numbers as relations
	Schema *Schema // nil: public
	Name   string
	// Signature is the name with the types of the arguments, by which it has an owner.
	Signature string
	Is        *syntax.Function
	Comment   string
}

// relation is the function as something that is in a schema and has an owner.
func (f *Function) relation() *Relation {
	return &Relation{ID: f.ID, Name: f.Signature, Schema: f.Schema}
}

func (f *Function) object() access.Object { return access.Function(f.relation().Stored()) }

// config returns pg_proc.proconfig.
func (f *Function) config() Value {
	if f.Is.SearchPath == nil {
		return nil
	}
	schemas := make([]string, len(f.Is.SearchPath))
	for i, name := range f.Is.SearchPath {
		schemas[i] = cmp.Or(quoteIdent(name), `""`)
	}
	return []Value{"search_path=" + strings.Join(schemas, ", ")}
}

// functionACL returns pg_proc.proacl, which is NULL while a function has its initial privileges.
func (r *rights) functionACL(on access.Object) Value {
	owner := r.roleName(r.policy.Owner(on))
	var grants []*internalv1.Grant
	for _, g := range r.policy.Grants(on) {
		if execute := uint32(access.Execute); g.Privileges&execute != 0 {
			grants = append(grants, &internalv1.Grant{Role: g.Role, Grantor: g.Grantor, Privileges: execute, Grantable: g.Grantable})
		}
	}
	items := append([]Value{aclItem(owner, owner, access.Execute, 0)}, r.aclItems(owner, grants)...)
	switch {
	case !access.PublicExecutes(r.policy.Grants(on)):
		return items
	case grants == nil:
		return nil
	}
	return append(r.aclItems(owner, []*internalv1.Grant{{Privileges: uint32(access.Execute)}}), items...)
}

// functionNamed finds a user-defined function by its OID or its signature, or returns nil.
func (x *execution) functionNamed(v Value) *Function {
	text, ok := v.(string)
	if !ok {
		return x.madeFunction(v)
	}
	statements, err := parser.Parse("DROP FUNCTION " + text)
	if err != nil || len(statements) != 1 {
		return nil
	}
	drop, ok := statements[0].(*syntax.DropFunction)
	if !ok {
		return nil
	}
	signature, all := drop.Functions[0].Signature(), x.madeFunctions()
	for _, schema := range append(slices.Clone(x.src.SearchPath()), syntax.PublicSchema) {
		if i := slices.IndexFunc(all, func(f Function) bool { return f.object().Name == syntax.StoredName(schema, signature) }); i >= 0 {
			return &all[i]
		}
	}
	return nil
}

func (x *execution) madeFunctions() []Function {
	if x.functions == nil {
		x.functions = []Function{}
		if s, ok := x.src.(Functions); ok {
			x.functions = append(x.functions, s.Functions()...)
		}
	}
	return x.functions
}

func (x *execution) madeFunction(oid Value) *Function {
	all := x.madeFunctions()
	for i := range all {
		if OID(all[i].ID) == oid {
			return &all[i]
		}
	}
	return nil
}

// typeOfArgument is the number of the type that an argument or result was declared as.
func typeOfArgument(c *syntax.ColumnDef) int64 {
	switch {
	case c.JSON:
		return pgtype.JSONOID
	case c.Type == record.Unknown: // the rows of a relation
		return pgtype.RecordOID
	}
	oid, _ := TypeOf(record.Field{Type: c.Type, Declared: c.Limit})
	return int64(oid)
}

func fillMadeFunctions(x *execution, add func(row)) {
	for _, f := range x.madeFunctions() {
		args, names, defaults := make(vector, len(f.Is.Args)), []Value{}, 0
		var values []string
		named := false
		for i := range f.Is.Args {
			a := &f.Is.Args[i]
			args[i] = typeOfArgument(&a.ColumnDef)
			names, named = append(names, a.Name), named || a.Name != ""
			if a.Default != nil {
				defaults++
				values = append(values, a.DefaultText)
			}
		}
		r := row{
			"oid": OID(f.ID), "proname": f.Name, "pronamespace": f.relation().namespace(), "proowner": x.rights.ownerOf(f.relation()), "prolang": int64(14),
			"procost": f.cost(), "prokind": "f", "proisstrict": f.Is.Strict, "proretset": f.Is.Rows != nil, "provolatile": f.Is.Volatility[:1], "proparallel": f.Is.Parallel[:1],
			"proleakproof": f.Is.Leakproof, "pronargs": int64(len(args)), "pronargdefaults": int64(defaults), "prorettype": typeOfArgument(&f.Is.Result), "proargtypes": args,
			"prosrc": f.Is.Written, "prosecdef": f.Is.Definer, "proconfig": f.config(), "proacl": x.rights.functionACL(f.object()),
		}
		if len(f.Is.Rows) > 0 && f.Is.Rows[0].Name != "" { // which are arguments to PostgreSQL
			all, modes := append([]Value{}, args...), []Value{}
			for range args {
				modes = append(modes, "i")
			}
			for i := range f.Is.Rows {
				c := &f.Is.Rows[i]
				all, modes, names, named = append(all, typeOfArgument(c)), append(modes, "t"), append(names, c.Name), true
			}
			r["proallargtypes"], r["proargmodes"] = all, modes
			if len(f.Is.Rows) > 1 {
				r["prorettype"] = int64(pgtype.RecordOID)
			}
		}
		if f.Is.JavaScript {
			r["prolang"] = int64(javaScriptOID)
		}
		if f.Is.Aggregate != nil {
			r["prokind"] = "a"
		}
		if f.Is.Rows != nil {
			r["prorows"] = float64(1000)
		}
		if named {
			r["proargnames"] = names
		}
		if defaults > 0 {
			r["proargdefaults"] = strings.Join(values, ", ")
		}
		if f.Is.Atomic {
			r["prosrc"], r["prosqlbody"] = "", f.Is.Written
		}
		add(r)
	}
}

func fillRoutines(x *execution, add func(row)) {
	for _, f := range x.madeFunctions() {
		schema, specific := f.relation().schema(), f.specificName()
		oid := typeOfArgument(&f.Is.Result)
		r := row{
			"specific_catalog": x.database, "specific_schema": schema, "specific_name": specific, "routine_catalog": x.database, "routine_schema": schema,
			"routine_name": f.Name, "routine_type": "FUNCTION", "data_type": formatType(oid, -1), "type_udt_catalog": x.database, "type_udt_schema": "pg_catalog",
			"type_udt_name": udtName(uint32(oid)), "routine_body": "SQL", "routine_definition": f.Is.Written, "external_language": "SQL", "parameter_style": "GENERAL",
			"is_deterministic": yesNo(f.Is.Volatility == "immutable"), "sql_data_access": "MODIFIES", "is_null_call": yesNo(f.Is.Strict), "schema_level_routine": "YES",
			"max_dynamic_result_sets": int64(0), "security_type": "INVOKER", "as_locator": "NO", "is_udt_dependent": "NO", "dtd_identifier": "0",
		}
		if f.Is.Definer {
			r["security_type"] = "DEFINER"
		}
		if f.Is.JavaScript {
			r["routine_body"], r["external_language"] = "EXTERNAL", "JAVASCRIPT"
		}
		if f.Is.Aggregate != nil {
			delete(r, "routine_type")
		}
		add(r)
	}
}

func fillParameters(x *execution, add func(row)) {
	for _, f := range x.madeFunctions() {
		for i := range f.Is.Args {
			a := &f.Is.Args[i]
			oid := typeOfArgument(&a.ColumnDef)
			r := row{
				"specific_catalog": x.database, "specific_schema": f.relation().schema(), "specific_name": f.specificName(), "ordinal_position": int64(i + 1),
				"parameter_mode": "IN", "is_result": "NO", "as_locator": "NO", "data_type": formatType(oid, -1), "udt_catalog": x.database, "udt_schema": "pg_catalog",
				"udt_name": udtName(uint32(oid)), "dtd_identifier": strconv.Itoa(i + 1),
			}
			if a.Name != "" {
				r["parameter_name"] = a.Name
			}
			if a.DefaultText != "" {
				r["parameter_default"] = a.DefaultText
			}
			add(r)
		}
	}
}

func (f *Function) cost() float64 {
	if cost, err := strconv.ParseFloat(f.Is.Cost, 64); err == nil {
		return cost
	}
	return 100
}

// specificName tells functions of one name apart.
func (f *Function) specificName() string { return f.Name + "_" + strconv.FormatInt(OID(f.ID), 10) }

// addMadeFunctions adds what describes functions that somebody has made.
func addMadeFunctions(f map[string]function) {
	for name, get := range map[string]func(f *Function) Value{
		"pg_get_functiondef": func(f *Function) Value { return deparse.FunctionDefinition(f.relation().schema(), f.Name, f.Is) },
		"pg_get_function_sqlbody": func(f *Function) Value {
			if f.Is.Atomic {
				return f.Is.Written
			}
			return nil
		},
	} {
		f[name] = function{result: textOID, args: []uint32{pgtype.OIDOID}, least: 1, most: 1, call: func(x *execution, a []Value) (Value, error) {
			if of := x.madeFunction(a[0]); of != nil {
				return get(of), nil
			}
			return nil, nil
		}}
	}
}
