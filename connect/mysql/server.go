package mysql

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/go-sql-driver/mysql"

	"github.com/millrace/millrace/internal/fault"
)

// settings are those of the server that the table is on.
type settings struct {
	values  map[string]string // by their names in lower case
	mariadb bool
	gtids   bool // each transaction has an id that replicas know too
}

// settingNames are those that matter to whom reads the log.
const settingNames = "'version', 'log_bin', 'binlog_format', 'binlog_row_image', 'binlog_row_value_options', 'gtid_mode', 'server_uuid', 'server_uid', 'server_id', 'lower_case_table_names'"

func (c *conn) settings(ctx context.Context) (*settings, error) {
	rows, err := c.query(ctx, "SHOW GLOBAL VARIABLES WHERE Variable_name IN ("+settingNames+")")
	if err != nil {
		return nil, explain(err, "the server's settings can't be looked up")
	}
	s := &settings{values: map[string]string{}}
	for _, r := range rows {
		s.values[strings.ToLower(r[0])] = r[1]
	}
	s.mariadb = strings.Contains(strings.ToLower(s.values["version"]), "mariadb")
	s.gtids = s.mariadb || strings.EqualFold(s.values["gtid_mode"], "ON")
	return s, nil
}

// name tells one server from another whose log has files of the same names.
func (s *settings) name() string {
	return cmp.Or(s.values["server_uuid"], s.values["server_uid"], s.values["server_id"])
}

// logsRows refuses a server whose log doesn't tell all of each change.
func (s *settings) logsRows() error {
	if !strings.EqualFold(s.values["log_bin"], "ON") {
		return fault.New(fault.Invalid, "the server keeps no binary log, which changes are read from; start it with log_bin, or, where it is managed for you, with backups")
	}
	for _, want := range []struct{ setting, value string }{{"binlog_format", "ROW"}, {"binlog_row_image", "FULL"}, {"binlog_row_value_options", ""}} {
		if is := s.values[want.setting]; is != "" && !strings.EqualFold(is, want.value) { // it isn't there in versions without a choice
			return fault.New(fault.Invalid, "the server's %s is %s, with which its log doesn't tell all of a change; %s", want.setting, is, s.set(want.setting, want.value))
		}
	}
	return nil
}

// set says how a setting is changed, so that it stays.
func (s *settings) set(setting, value string) string {
	if s.mariadb {
		return fmt.Sprintf("run SET GLOBAL %s = '%s', write it into the server's configuration too, and have its clients connect anew", setting, value)
	}
	return fmt.Sprintf("run SET PERSIST %s = '%s', and have its clients connect anew", setting, value)
}

// logEnd returns where the log ends. All that has become visible is before it.
func (s *source) logEnd(ctx context.Context) (spot, error) {
	rows, err := s.conn.query(ctx, "SHOW MASTER STATUS")
	var refused *mysql.MySQLError
	if errors.As(err, &refused) && refused.Number == 1064 { // MySQL 8.4 and later
		rows, err = s.conn.query(ctx, "SHOW BINARY LOG STATUS")
	}
	if err != nil {
		return spot{}, s.denied(ctx, err)
	}
	if len(rows) == 0 {
		return spot{}, fault.New(fault.Invalid, "the server keeps no binary log, which changes are read from; start it with log_bin")
	}
	r := rows[0]
	listed := func(names string) bool {
		for name := range strings.SplitSeq(names, ",") {
			if strings.EqualFold(strings.TrimSpace(name), s.table.schema) {
				return true
			}
		}
		return false
	}
	if r[2] != "" && !listed(r[2]) || listed(r[3]) {
		return spot{}, fault.New(fault.Invalid, "the server's log leaves the database %s out; change its binlog_do_db or binlog_ignore_db", quote(s.table.schema))
	}
	offset, err := strconv.ParseUint(r[1], 10, 64)
	return spot{r[0], offset}, err
}

// denied says which rights are missing where the server refuses to tell of its log.
func (s *source) denied(ctx context.Context, err error) error {
	switch codeOf(err) {
	case 1045, 1227: // access denied, also for the lack of a privilege
		return fault.New(fault.Invalid, "the user may not read the server's log; run GRANT REPLICATION SLAVE, REPLICATION CLIENT ON *.* TO %s", s.conn.user(ctx))
	}
	return explain(err, "the server's log can't be read")
}

// user is who has logged in, as GRANT names it.
func (c *conn) user(ctx context.Context) string {
	rows, err := c.query(ctx, "SELECT CURRENT_USER()")
	if err != nil || len(rows) == 0 {
		return "the user"
	}
	name, host := rows[0][0], "%"
	if i := strings.LastIndexByte(name, '@'); i >= 0 {
		name, host = name[:i], name[i+1:]
	}
	return fmt.Sprintf("'%s'@'%s'", name, host)
}
