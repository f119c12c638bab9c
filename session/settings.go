package session

import (
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/version"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/session/authz"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/session/txn"
)

// serverVersion is reported to PostgreSQL clients, which choose their catalog queries by it.
const (
	serverVersion    = "15.0 (Millrace " + version.Number + ")"
	serverVersionNum = "150000"
)

// setting is a parameter of SET and SHOW.
type setting struct {
	initial string // the default value
	// apply validates and applies a value, and returns it as SHOW reports it. It is nil for a read-only setting.
	apply func(*Session, string) (string, error)
	// show computes the value for SHOW. It is nil if that is the last value set, or the default.
	show    func(*Session) string
	ignored bool // the value is stored, and has no effect
}

// settings lists the settings by their lower-case names. A PostgreSQL setting is accepted if the value matches what Millrace does, and rejected
// otherwise. Settings for features that Millrace lacks are stored and have no effect.
var settings = map[string]setting{
	"min_tick":                            {initial: "0", apply: setMinTick},
	"encryption_key":                      {show: func(s *Session) string { return s.srv.cfg.Encryption() }},
	"cluster_encryption":                  {show: func(s *Session) string { return onOff(s.srv.cfg.ClusterEncrypted()) }},
	"max_staleness":                       {apply: setMaxStaleness, show: func(s *Session) string { return s.reader.MaxStaleness.String() }},
	settingConsistency:                    {initial: consistencySession, apply: setConsistency},
	"read_from":                           {initial: "primary", apply: setReadFrom},
	"statement_timeout":                   {initial: "0", apply: timeoutSetter(func(s *Session, d time.Duration) { s.timeout = d })},
	"idle_in_transaction_session_timeout": {initial: "0", apply: timeoutSetter(func(s *Session, d time.Duration) { s.idleTimeout = d })},

	"application_name":              {apply: acceptAny},
	"client_encoding":               {initial: "UTF8", apply: setEncoding},
	"client_min_messages":           {initial: "notice", apply: acceptAny},
	"datestyle":                     {initial: "ISO, MDY", apply: setDateStyle},
	"default_transaction_isolation": {initial: txn.RepeatableRead, apply: isolationSetter(setDefaultIsolation)},
	"default_transaction_read_only": {initial: "off", apply: boolSetter(func(s *Session, v bool) { s.tx.DefaultReadOnly = v })},
	"extra_float_digits":            {initial: "1", apply: acceptAny},
	"intervalstyle":                 {initial: "postgres", apply: setIntervalStyle},
	"bytea_output":                  {initial: "hex", apply: acceptOnly("hex")},
	"xmloption":                     {initial: "content", apply: acceptAny, ignored: true},
	"lock_timeout":                  {initial: "0", apply: setLockTimeout},
	"row_security":                  {initial: "on", apply: setRowSecurity},
	"search_path":                   {initial: `"$user", public`, apply: setSearchPath},
	"session_authorization":         {initial: authz.Anonymous, apply: setAuthorization},
	"role":                          {initial: "none", apply: setRole},
	"standard_conforming_strings":   {initial: "on", apply: acceptOnly("on")},
	"synchronous_commit":            {initial: "on", apply: acceptAny, ignored: true},
	"timezone":                      {initial: "UTC", apply: setTimeZone},
	"transaction_isolation":         {apply: isolationSetter(setIsolation), show: showIsolation},
	"transaction_read_only":         {initial: "off", apply: boolSetter(setReadOnly), show: showReadOnly},
	"enable_seqscan":                {initial: "on", apply: acceptAny, ignored: true},
	"jit":                           {initial: "off", apply: acceptAny, ignored: true},
	"default_text_search_config":    {initial: "pg_catalog.simple", apply: acceptAny, ignored: true},
	"default_table_access_method":   {initial: "heap", apply: acceptOnly("heap")},
	"default_tablespace":            {apply: acceptAny, ignored: true},
	"temp_tablespaces":              {apply: acceptAny, ignored: true},
	"check_function_bodies":         {initial: "on", apply: acceptAny, ignored: true},
	"escape_string_warning":         {initial: "on", apply: acceptAny, ignored: true},
	"lc_messages":                   {initial: "C", apply: acceptAny, ignored: true},
	"lc_monetary":                   {initial: "C", apply: acceptAny, ignored: true},
	"lc_numeric":                    {initial: "C", apply: acceptAny, ignored: true},
	"lc_time":                       {initial: "C", apply: acceptAny, ignored: true},
	"idle_session_timeout":          {initial: "0", apply: acceptOnly("0")},
	"password_encryption":           {initial: "scram-sha-256", apply: acceptOnly("scram-sha-256")}, // psql's \password reads it
	"array_nulls":                   {initial: "on", apply: acceptOnly("on")},
	"default_with_oids":             {initial: "off", apply: acceptOnly("off")}, // older dumps begin with it
	"session_replication_role":      {initial: "origin", apply: acceptOnly("origin")},
	"transaction_timeout":           {initial: "0", apply: acceptOnly("0")}, // dumps of PostgreSQL 17 begin with it
	"transform_null_equals":         {initial: "off", apply: acceptOnly("off")},

	"server_version":         {initial: serverVersion},
	"server_version_num":     {initial: serverVersionNum},
	"server_encoding":        {initial: "UTF8"},
	"integer_datetimes":      {initial: "on"},
	"is_superuser":           {show: func(s *Session) string { return onOff(s.catalog.Policy().IsSuperuser(s.auth.Current())) }},
	"in_hot_standby":         {initial: "off"},
	"lc_collate":             {initial: "C"},
	"lc_ctype":               {initial: "C"},
	"max_connections":        {show: func(s *Session) string { return strconv.Itoa(s.srv.cfg.MaxConnections) }},
	"max_identifier_length":  {initial: "63"},
	"max_index_keys":         {initial: "32"},
	"transaction_deferrable": {initial: "off", apply: acceptAny, ignored: true},
	"wal_level":              {initial: "replica"},
}

func acceptAny(_ *Session, v string) (string, error) { return v, nil }

// acceptOnly accepts a single value. A boolean may have any spelling.
func acceptOnly(value string) func(*Session, string) (string, error) {
	return func(_ *Session, v string) (string, error) {
		same := strings.EqualFold(v, value)
		if b, err := record.ParseText(record.Boolean, v); err == nil && (value == "on" || value == "off") {
			same = onOff(b.Int != 0) == value
		}
		if !same {
			return "", fault.SQL(fault.Unsupported, "0A000", "value %q is not supported; the setting is always %q", v, value)
		}
		return value, nil
	}
}

func setMinTick(s *Session, v string) (string, error) {
	t, err := strconv.ParseUint(v, 10, 64)
	if err != nil {
		return "", result.BadSetting("min_tick", v, "a tick, such as the one that an append returns, or 0")
	}
	if err := s.catalog.CheckNotLost(ids.Tick(t)); err != nil {
		return "", err
	}
	s.reader.MinTick = ids.Tick(t)
	return v, nil
}

func setMaxStaleness(s *Session, v string) (string, error) {
	iv, err := record.ParseText(record.IntervalT, v)
	if err != nil || iv.Interval.Months != 0 {
		return "", result.BadSetting("max_staleness", v, "an interval, such as '10 seconds'")
	}
	d := time.Duration(iv.Interval.Micros)*time.Microsecond + time.Duration(iv.Interval.Days)*24*time.Hour
	if d <= 0 {
		return "", result.BadSetting("max_staleness", v, "a positive interval")
	}
	s.reader.MaxStaleness = d
	return v, nil
}

func setReadFrom(s *Session, v string) (string, error) {
	from := strings.ToLower(v)
	if from != "primary" && from != "zone" {
		return "", result.BadSetting("read_from", v, "'primary' or 'zone'")
	}
	s.reader.FromZone = from == "zone"
	return from, nil
}

// timeoutSetter parses a timeout as PostgreSQL does: milliseconds, or a number with a unit. 0 disables it.
func timeoutSetter(apply func(*Session, time.Duration)) func(*Session, string) (string, error) {
	units := map[string]time.Duration{
		"": time.Millisecond, "us": time.Microsecond, "ms": time.Millisecond, "s": time.Second, "min": time.Minute, "h": time.Hour, "d": 24 * time.Hour,
	}
	return func(s *Session, v string) (string, error) {
		t := strings.TrimSpace(v)
		digits := strings.TrimRight(t, "abcdefghijklmnopqrstuvwxyz ")
		unit, ok := units[strings.TrimSpace(t[len(digits):])]
		n, err := strconv.ParseInt(digits, 10, 32)
		if err != nil || n < 0 || !ok {
			return "", result.BadSetting("a timeout", v, "milliseconds, or a number with a unit such as '5s'; 0 disables the timeout")
		}
		apply(s, time.Duration(n)*unit)
		return v, nil
	}
}

// setLockTimeout accepts every value, as it always has. hasNoEffect reports those that are no timeout.
func setLockTimeout(s *Session, v string) (string, error) {
	s.locks.Timeout, _ = parseLockTimeout(v)
	return v, nil
}

func parseLockTimeout(v string) (timeout time.Duration, ok bool) {
	_, err := timeoutSetter(func(_ *Session, d time.Duration) { timeout = d })(nil, v)
	return timeout, err == nil
}

func boolSetter(apply func(*Session, bool)) func(*Session, string) (string, error) {
	return func(s *Session, v string) (string, error) {
		b, err := record.ParseText(record.Boolean, v)
		if err != nil {
			return "", result.BadSetting("a boolean setting", v, "on or off")
		}
		apply(s, b.Int != 0)
		return onOff(b.Int != 0), nil
	}
}

func onOff(v bool) string {
	if v {
		return "on"
	}
	return "off"
}

func setEncoding(_ *Session, v string) (string, error) {
	switch strings.ToLower(strings.NewReplacer("-", "", "_", "", "'", "").Replace(v)) {
	case "utf8", "unicode":
		return "UTF8", nil
	}
	return "", fault.SQL(fault.Unsupported, "0A000", "encoding %q is not supported; only UTF8 is available", v)
}

// maxCustomSettings bounds the names that a session defines, because it never forgets one.
const maxCustomSettings = 100_000

// isCustom reports whether a name is that of an application's own setting.
func isCustom(name string) bool { return strings.Contains(name, ".") }

// define makes a custom setting known. As in PostgreSQL, its value is from then on empty instead of missing, even after a rollback.
func (s *Session) define(name string) error {
	switch _, known := s.defaults[name]; {
	case !isCustom(name):
		return unknownSetting(name)
	case known:
	case len(s.defaults) >= maxCustomSettings:
		return fault.SQL(fault.Exhausted, "53400", "the session has defined %d settings, which is the limit; reuse their names, or reconnect", maxCustomSettings)
	default:
		s.defaults[name] = ""
	}
	return nil
}

// set applies a value regardless of transactions; see change.
func (s *Session) set(name, value string) (err error) {
	switch def, ok := findSetting(name); {
	case !ok:
		err = s.define(name)
	case def.apply == nil:
		err = fault.SQL(fault.Invalid, "55P02", "setting %q cannot be changed", name)
	default:
		value, err = def.apply(s, value)
	}
	if err == nil {
		s.store(name, settingValue{isSet: true, shown: value})
	}
	return err
}

// store records a value that has been applied.
func (s *Session) store(name string, v settingValue) {
	if name == "transaction_isolation" || name == "transaction_read_only" { // the transaction has them, and RESET ALL must not change them
		return
	}
	if role := s.selectedRole(name); role != nil {
		v.role = *role
	}
	s.SettingChanges++
	if s.values[name], s.changed[name] = v, true; v == (settingValue{}) {
		delete(s.values, name)
	}
}

// otherLists has hints for the SHOW statements of other systems.
var otherLists = map[string]string{
	"databases": "there is one database", "schemas": "SELECT schema_name FROM information_schema.schemata lists schemas", "columns": "DESCRIBE name lists columns",
	"catalogs": "there is one database", "queries": "SHOW VIEWS lists the continuous queries", "clusters": "SHOW NODES lists the cluster's nodes",
	"functions": "SELECT proname FROM pg_proc lists functions",
}

func unknownSetting(name string) error {
	if where, ok := otherLists[name]; ok {
		return fault.SQL(fault.NotFound, "42704", "unknown setting %q; %s", name, where)
	}
	return fault.SQL(fault.NotFound, "42704", "unknown setting %q; SHOW ALL lists them", name)
}

// reset is set for the default.
func (s *Session) reset(name string) error {
	def, ok := findSetting(name)
	if !ok {
		if err := s.define(name); err != nil {
			return err
		}
	} else if def.apply == nil {
		return nil
	} else if v := s.defaultOf(name); v != "" || def.show == nil {
		if _, err := def.apply(s, v); err != nil && v != "" {
			return err
		}
	}
	if v := s.defaults[name]; v != "" { // jobs and pg_stat_activity read only the values
		s.store(name, settingValue{isSet: true, wasReset: true, shown: v})
	} else {
		s.store(name, settingValue{})
	}
	return nil
}

// defaultOf returns the value that RESET restores.
func (s *Session) defaultOf(name string) string {
	if name == "max_staleness" {
		return s.srv.cfg.Engine.Limits().MaxStaleness.String()
	}
	if v, ok := s.defaults[name]; ok {
		return v
	}
	def, _ := findSetting(name)
	return def.initial
}

// ShowSetting returns a setting's value as SHOW reports it.
func (s *Session) ShowSetting(name string) (string, error) {
	def, ok := findSetting(name)
	if ok && def.show != nil {
		return def.show(s), nil
	}
	if v := s.values[name]; v.isSet {
		return v.shown, nil
	}
	if _, defined := s.defaults[name]; !ok && !defined {
		return "", unknownSetting(name)
	}
	return s.defaultOf(name), nil
}

// SettingNames returns the names that SHOW ALL lists, sorted.
func (s *Session) SettingNames() []string { return slices.Sorted(maps.Keys(settings)) }
