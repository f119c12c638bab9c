package pgcatalog

import (
	"fmt"
	"math"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/sql/syntax"
)

// constantFunction gives the same whatever it is asked.
func constantFunction(result uint32, v Value) function {
	return function{result: result, most: -1, nulls: true, call: func(*execution, []Value) (Value, error) { return v, nil }}
}

// functions are all that give a value, by name.
var functions = sync.OnceValue(func() map[string]*function {
	made := map[string]function{}
	for _, add := range []func(map[string]function){addSession, addVisible, addDescriptions, addDefinitions, addProcedures, addMadeFunctions, addPrivileges, addNumbered, addNames, addLocks, addNotify, addSignals, addHashes, addPromQL} {
		add(made)
	}
	out := map[string]*function{}
	for name, f := range made {
		f.known = f.describe(name)
		out[name] = &f
	}
	return out
})

func addSession(f map[string]function) {
	session := func(result uint32, get func(*execution) Value) function {
		return function{result: result, most: 1, nulls: true, call: func(x *execution, _ []Value) (Value, error) { return get(x), nil }}
	}
	f["version"] = session(textOID, func(x *execution) Value {
		v, _ := x.src.Setting("server_version")
		return "PostgreSQL " + v + ", a streaming SQL database that speaks PostgreSQL's protocol"
	})
	f["current_database"] = session(pgtype.NameOID, func(x *execution) Value { return x.database })
	f["current_catalog"] = f["current_database"]
	f["pg_backend_pid"] = session(int4OID, func(x *execution) Value { return int64(x.backend) })
	f["pg_get_userbyid"] = function{result: pgtype.NameOID, args: []uint32{pgtype.OIDOID}, least: 1, most: 1, call: func(x *execution, a []Value) (Value, error) {
		if id, ok := x.rights.roleNamed(a[0]); ok {
			return x.rights.roleName(id), nil
		}
		return "unknown (OID=" + text(a[0]) + ")", nil
	}}
	f["current_setting"] = function{result: textOID, args: []uint32{textOID, boolOID}, least: 1, most: 2, call: currentSetting}
	f["set_config"] = function{result: textOID, args: []uint32{textOID, textOID, boolOID}, least: 3, most: 3, nulls: true, volatile: true, call: setConfig}
	for _, name := range []string{"current_user", "user", "current_role"} {
		f[name] = session(pgtype.NameOID, func(x *execution) Value { return x.user })
	}
	f["session_user"] = session(pgtype.NameOID, func(x *execution) Value { return x.rights.login })
	f["pg_client_encoding"] = constantFunction(pgtype.NameOID, "UTF8")
	f["getdatabaseencoding"] = constantFunction(pgtype.NameOID, "UTF8")
	f["pg_encoding_to_char"] = constantFunction(pgtype.NameOID, "UTF8")
	f["pg_char_to_encoding"] = constantFunction(int4OID, int64(6))
	f["pg_is_in_recovery"] = constantFunction(boolOID, false)
	f["pg_is_wal_replay_paused"] = constantFunction(boolOID, false)
	f["pg_is_other_temp_schema"] = constantFunction(boolOID, false)
	for _, name := range []string{"inet_server_addr", "inet_client_addr"} {
		f[name] = constantFunction(textOID, nil)
	}
	for _, name := range []string{"inet_server_port", "inet_client_port"} {
		f[name] = constantFunction(int4OID, nil)
	}
	f["pg_postmaster_start_time"] = constantFunction(pgtype.TimestamptzOID, nil)
	f["pg_conf_load_time"] = constantFunction(pgtype.TimestamptzOID, nil)
	f["pg_sleep"] = function{result: oidVoid, args: []uint32{pgtype.Float8OID}, least: 1, most: 1, volatile: true, call: sleep}
	f["row_security_active"] = function{result: boolOID, least: 1, most: 1, call: rowSecurityActive}
	f[syntax.ClaimFunction] = function{result: textOID, args: []uint32{textOID}, least: 1, most: 1, call: jwtClaim}
}

func currentSetting(x *execution, a []Value) (Value, error) {
	name := strings.ToLower(text(a[0]))
	if v, ok := x.src.Setting(name); ok {
		return v, nil
	}
	if len(a) > 1 && a[1] == true {
		return nil, nil
	}
	return nil, fault.SQL(fault.NotFound, "42704", "unrecognized configuration parameter %q", name)
}

func setConfig(x *execution, a []Value) (Value, error) {
	if a[0] == nil {
		return nil, fault.SQL(fault.Invalid, "22004", "set_config() requires the name of a setting, but got NULL")
	}
	var value *string
	if a[1] != nil {
		value = new(text(a[1]))
	}
	if err := x.src.SetSetting(strings.ToLower(text(a[0])), value, a[2] == true); err != nil {
		return nil, err
	}
	return currentSetting(x, a[:1])
}

// Sleeper is what a Source may be besides: its session can wait.
type Sleeper interface {
	// Sleep returns when the time is over, or with an error when the statement is cancelled or takes too long.
	Sleep(d time.Duration) error
}

func sleep(x *execution, a []Value) (Value, error) {
	s, ok := x.src.(Sleeper)
	if !ok {
		return nil, fault.SQL(fault.Unsupported, "0A000", "pg_sleep is not supported in a query over streams, views or tables; call it in a separate SELECT")
	}
	seconds, _ := a[0].(float64)
	return "", s.Sleep(time.Duration(min(max(seconds, 0), longestSleep) * float64(time.Second)))
}

// longestSleep is a year, in seconds, so that no duration overflows.
const longestSleep = 365 * 24 * 3600

// prettySize is a number of bytes in the unit in which it has at most five digits, rounded.
func prettySize(n int64) string {
	units, size := []string{"bytes", "kB", "MB", "GB", "TB", "PB"}, float64(n)
	for len(units) > 1 && math.Abs(math.Round(size)) >= 10*1024 {
		units, size = units[1:], size/1024
	}
	return fmt.Sprintf("%.0f %s", math.Round(size), units[0])
}

// addVisible adds what tells whether a name can be used without its schema: everything can but relations.
func addVisible(f map[string]function) {
	addSchemas(f)
	for _, name := range []string{
		"function", "operator", "opclass", "opfamily", "collation", "conversion", "statistics_obj",
		"ts_config", "ts_dict", "ts_parser", "ts_template",
	} {
		f["pg_"+name+"_is_visible"] = constantFunction(boolOID, true)
	}
	f["pg_relation_is_publishable"] = constantFunction(boolOID, false)
	for reg, name := range map[uint32]string{oidRegclass: "regclass", oidRegtype: "regtype", oidRegnamespace: "regnamespace", oidRegproc: "regproc", oidRegrole: "regrole"} {
		f[name] = function{result: reg, args: []uint32{textOID}, least: 1, most: 1, call: func(x *execution, a []Value) (Value, error) { return x.toReg(a[0], reg) }}
		f[name+"_name"] = function{result: textOID, args: []uint32{int8OID}, least: 1, most: 1, call: func(x *execution, a []Value) (Value, error) {
			n, _ := a[0].(int64)
			return x.regText(reg, n), nil
		}}
	}
	for name, reg := range map[string]uint32{
		"to_regclass": oidRegclass, "to_regtype": oidRegtype, "to_regnamespace": oidRegnamespace, "to_regproc": oidRegproc, "to_regprocedure": oidRegproc, "to_regrole": oidRegrole,
	} {
		f[name] = function{result: reg, least: 1, most: 1, call: func(x *execution, a []Value) (Value, error) {
			if oid, ok := x.lookup(reg, text(a[0])); ok {
				return oid, nil
			}
			return nil, nil
		}}
	}
}

// addDescriptions adds what shows definitions. There are no defaults, rules, triggers.
func addDescriptions(f map[string]function) {
	f["format_type"] = function{result: textOID, args: []uint32{pgtype.OIDOID, int4OID}, least: 2, most: 2, nulls: true, call: func(x *execution, a []Value) (Value, error) {
		oid, ok := a[0].(int64)
		if !ok {
			return nil, nil
		}
		mod, ok := a[1].(int64)
		if !ok {
			mod = -1
		}
		if r := x.rowTypeOf(oid); r != nil {
			return quoteIdent(r.Name), nil
		}
		return x.typeText(oid, mod), nil
	}}
	f["pg_get_viewdef"] = function{result: textOID, args: []uint32{oidRegclass, boolOID}, least: 1, most: 2, call: func(x *execution, a []Value) (Value, error) {
		for _, r := range x.relations() {
			if r.OID() != a[0] || !r.View {
				continue
			}
			if text, ok := x.definition(&r).(string); ok {
				return " " + strings.TrimSpace(text) + ";", nil
			}
			return nil, nil // its text isn't for everybody
		}
		return nil, nil
	}}
	for _, name := range []string{
		"shobj_description", "pg_get_ruledef",
		"pg_get_triggerdef", "pg_get_partkeydef", "pg_get_statisticsobjdef", "pg_get_statisticsobjdef_columns",
		"pg_describe_object", "pg_tablespace_location", "pg_get_partition_constraintdef",
	} {
		f[name] = constantFunction(textOID, nil)
	}
	for _, name := range []string{
		"pg_relation_size", "pg_total_relation_size", "pg_table_size", "pg_indexes_size", "pg_database_size", "pg_tablespace_size",
		"pg_stat_get_numscans", "pg_stat_get_live_tuples",
	} {
		f[name] = constantFunction(int8OID, int64(0))
	}
	f["pg_size_pretty"] = function{result: textOID, args: []uint32{int8OID}, least: 1, most: 1, call: func(_ *execution, a []Value) (Value, error) {
		n, _ := a[0].(int64)
		return prettySize(n), nil
	}}
	// There are no transaction IDs that could wrap around.
	f["age"] = function{result: int4OID, args: []uint32{pgtype.XIDOID}, least: 1, most: 1, call: func(*execution, []Value) (Value, error) { return int64(0), nil }}
	f["pg_relation_filenode"] = constantFunction(pgtype.OIDOID, int64(0))
	f["pg_column_is_updatable"] = constantFunction(boolOID, false)
	f["pg_relation_is_updatable"] = constantFunction(int4OID, int64(0))
	f["pg_partition_root"] = constantFunction(oidRegclass, nil)
	addComments(f)
	addSequenceValues(f)
	addSizes(f)
}

// addNames adds what takes names apart.
func addNames(f map[string]function) {
	f["parse_ident"] = function{result: pgtype.TextArrayOID, args: []uint32{textOID, boolOID}, least: 1, most: 2, call: func(_ *execution, a []Value) (Value, error) {
		out := []Value{}
		for _, s := range identifiers(text(a[0])) {
			out = append(out, s)
		}
		return out, nil
	}}
}
