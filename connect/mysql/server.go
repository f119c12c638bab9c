package mysql

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	logged "github.com/go-mysql-org/go-mysql/mysql"
	"github.com/go-sql-driver/mysql"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
)

// captureSession overrides the server's defaults for a capture's session.
var captureSession = map[string]string{
	"sql_mode":              "'ALLOW_INVALID_DATES'", // any stored key must be valid as a literal
	"character_set_results": "NULL",                  // text arrives unconverted, as it does in the binary log
	"sql_quote_show_create": "1",
	"lock_wait_timeout":     "1", // a locked table must not stall the other tables
	// By default, a sort compares only the first 1,024 bytes of a key. The buffer must hold several of the longest keys.
	"max_sort_length":  "1048576",
	"sort_buffer_size": "16777216",
}

// server is a capture's SQL session, together with the server's settings.
type server struct {
	*conn
	cfg        *mysql.Config
	settings   map[string]string // by lower-case name
	mariadb    bool
	gtids      bool        // every transaction has a GTID
	tls        *tls.Config // for sessions that read the binary log
	charsets   map[string]*charset
	collations map[uint64]string // character sets by collation ID
}

const settingNames = "'version', 'log_bin', 'binlog_format', 'binlog_row_image', 'binlog_row_value_options', 'gtid_mode', 'server_uuid', 'server_uid', " +
	"'server_id', 'lower_case_table_names', 'log_slave_updates', 'log_replica_updates', 'innodb_native_foreign_keys'"

func connectServer(ctx context.Context, o connect.Options) (*server, error) {
	cfg, err := config(o)
	if err != nil {
		return nil, err
	}
	maps.Copy(cfg.Params, captureSession)
	c, err := dialConfig(ctx, cfg)
	if err != nil {
		return nil, err
	}
	s := &server{conn: c, cfg: cfg, settings: map[string]string{}, charsets: map[string]*charset{}, collations: map[uint64]string{}}
	if err = s.loadSettings(ctx); err != nil {
		_ = c.close()
		return nil, explain(err, "cannot read the server's settings")
	}
	return s, nil
}

func (s *server) loadSettings(ctx context.Context) error {
	// READ UNCOMMITTED would put uncommitted rows into a snapshot, and SERIALIZABLE would lock rows.
	if _, err := s.run(ctx, "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED"); err != nil {
		return err
	}
	rows, err := s.query(ctx, "SHOW GLOBAL VARIABLES WHERE Variable_name IN ("+settingNames+")")
	if err != nil {
		return err
	}
	for _, r := range rows {
		s.settings[strings.ToLower(r[0])] = r[1]
	}
	s.mariadb = strings.Contains(strings.ToLower(s.settings["version"]), "mariadb")
	s.gtids = s.mariadb || s.settings["gtid_mode"] == "ON"
	if s.tls = s.cfg.TLS; s.tls != nil {
		return nil
	}
	cipher, err := s.status(ctx, "SESSION", "Ssl_cipher")
	if cipher != "" {
		s.tls = &tls.Config{InsecureSkipVerify: true} // opportunistic, like the SQL session
	}
	return err
}

// status returns a status variable, or "" if the server has none of that name.
func (s *server) status(ctx context.Context, scope, name string) (string, error) {
	rows, err := s.query(ctx, "SHOW "+scope+" STATUS LIKE ?", name)
	if len(rows) == 0 {
		return "", err
	}
	return rows[0][1], err
}

// identity distinguishes this server from others whose binary log files have the same names.
func (s *server) identity() string {
	return cmp.Or(s.settings["server_uuid"], s.settings["server_uid"], s.settings["server_id"])
}

func (s *server) flavor() string {
	if s.mariadb {
		return logged.MariaDBFlavor
	}
	return logged.MySQLFlavor
}

// fold returns the form of a name that is equal for all spellings that the server accepts for it.
func (s *server) fold(n tableName) tableName {
	if s.settings["lower_case_table_names"] == "0" {
		return n
	}
	return tableName{strings.ToLower(n.Database), strings.ToLower(n.Table)}
}

// checkLogging rejects a server whose binary log does not contain complete rows for every change.
func (s *server) checkLogging(ctx context.Context) error {
	if s.settings["log_bin"] != "ON" {
		return fault.New(fault.Invalid, "the server's binary log is disabled; start the server with log_bin, or enable backups if it is a managed service")
	}
	for _, want := range [][2]string{{"binlog_format", "ROW"}, {"binlog_row_image", "FULL"}, {"binlog_row_value_options", ""}} {
		if value := s.settings[want[0]]; value != "" && !strings.EqualFold(value, want[1]) {
			return fault.New(fault.Invalid, "the server's %s is %s, so its binary log lacks complete rows; %s", want[0], value, s.howToSet(want[0], want[1]))
		}
	}
	if cmp.Or(s.settings["log_replica_updates"], s.settings["log_slave_updates"]) != "OFF" {
		return nil
	}
	replica, err := s.isReplica(ctx)
	if replica {
		return fault.New(fault.Invalid, "the server is a replica that omits replicated changes from its binary log; start it with log_slave_updates, or connect to its primary")
	}
	return s.explainDenied(ctx, err)
}

func (s *server) isReplica(ctx context.Context) (bool, error) {
	if s.mariadb { // SHOW REPLICA STATUS would need another privilege
		running, err := s.status(ctx, "GLOBAL", "Slaves_running")
		return running != "" && running != "0", err
	}
	rows, err := s.query(ctx, "SHOW REPLICA STATUS")
	if codeOf(err) == logged.ER_PARSE_ERROR {
		rows, err = s.query(ctx, "SHOW SLAVE STATUS")
	}
	return len(rows) > 0, err
}

func (s *server) howToSet(setting, value string) string {
	if s.mariadb {
		return fmt.Sprintf("run SET GLOBAL %s = '%s', add it to the server's configuration, and reconnect the server's clients", setting, value)
	}
	return fmt.Sprintf("run SET PERSIST %s = '%s', and reconnect the server's clients", setting, value)
}

// logEnd returns the end of the binary log. Every visible transaction precedes it. It is an error if the log omits one of the given databases.
func (s *server) logEnd(ctx context.Context, databases ...string) (coordinates, error) {
	statements := []string{"SHOW BINARY LOG STATUS", "SHOW MASTER STATUS"} // MySQL 8.4 has only the first
	if s.mariadb || strings.HasPrefix(s.settings["version"], "8.0.") {
		slices.Reverse(statements)
	}
	rows, err := s.query(ctx, statements[0])
	if codeOf(err) == logged.ER_PARSE_ERROR {
		rows, err = s.query(ctx, statements[1])
	}
	if err != nil {
		return coordinates{}, s.explainDenied(ctx, err)
	}
	if len(rows) == 0 || len(rows[0]) < 4 {
		return coordinates{}, fault.New(fault.Invalid, "the server's binary log is disabled; start the server with log_bin")
	}
	r := rows[0]
	for _, database := range databases {
		listed := func(list string) bool {
			return slices.ContainsFunc(strings.Split(list, ","), func(name string) bool {
				return s.fold(tableName{Database: name}) == s.fold(tableName{Database: database})
			})
		}
		if r[2] != "" && !listed(r[2]) || listed(r[3]) {
			return coordinates{}, fault.New(fault.Invalid, "the server's binary log omits database %s; change binlog_do_db or binlog_ignore_db", quote(database))
		}
	}
	offset, err := strconv.ParseUint(r[1], 10, 64)
	return coordinates{r[0], offset}, err
}

// logFiles returns the end of each file of the binary log, oldest first.
func (s *server) logFiles(ctx context.Context) ([]coordinates, error) {
	rows, err := s.query(ctx, "SHOW BINARY LOGS")
	if err != nil {
		return nil, s.explainDenied(ctx, err)
	}
	files := make([]coordinates, len(rows))
	for i, r := range rows {
		files[i].file = r[0]
		if files[i].offset, err = strconv.ParseUint(r[1], 10, 64); err != nil {
			return nil, err
		}
	}
	return files, nil
}

// executed returns the GTIDs of the server's transactions.
func (s *server) executed(ctx context.Context) (logged.GTIDSet, error) {
	variable := "gtid_executed"
	if s.mariadb {
		variable = "gtid_binlog_pos"
	}
	rows, err := s.query(ctx, "SELECT @@GLOBAL."+variable)
	if err != nil {
		return nil, explain(err, "cannot read %s", variable)
	}
	return logged.ParseGTIDSet(s.flavor(), strings.ReplaceAll(rows[0][0], "\n", ""))
}

// isVisible reports whether queries see all transactions before a place in the log. The reader has seen the given number of transactions after that place.
// A transaction is written to the log before it commits, and semisynchronous replication can make that interval arbitrarily long.
func (s *server) isVisible(ctx context.Context, at coordinates, later int) (bool, error) {
	if s.mariadb {
		rows, err := s.query(ctx, "SHOW STATUS LIKE 'binlog_snapshot_%'")
		if err != nil {
			return false, err
		}
		if len(rows) != 2 {
			return false, fault.New(fault.Unsupported, "the server does not report binlog_snapshot_position; use MariaDB 10.5 or later")
		}
		offset, err := strconv.ParseUint(rows[1][1], 10, 64)
		return !coordinates{rows[0][1], offset}.before(at), err
	}
	// In MySQL, a transaction owns its GTID, or counts as anonymous, from being logged until it has committed. Transactions commit in the order of the
	// log, so only that many transactions at the end of the log can be invisible.
	anonymous, err := s.status(ctx, "GLOBAL", "Ongoing_anonymous_transaction_count")
	if err != nil {
		return false, err
	}
	owned, err := s.query(ctx, "SELECT @@GLOBAL.gtid_owned")
	if err != nil {
		return false, err
	}
	committing, err := strconv.Atoi(cmp.Or(anonymous, "0"))
	return committing+strings.Count(owned[0][0], "#") <= later, err
}

// explainDenied names the missing privileges if the server refused access to its binary log.
func (s *server) explainDenied(ctx context.Context, err error) error {
	switch codeOf(err) {
	case logged.ER_ACCESS_DENIED_ERROR, logged.ER_SPECIFIC_ACCESS_DENIED_ERROR:
		return fault.New(fault.Invalid, "the user may not read the binary log; run GRANT REPLICATION SLAVE, REPLICATION CLIENT ON *.* TO %s", s.user(ctx))
	}
	return explain(err, "cannot read the binary log")
}

// user returns the current account as GRANT expects it.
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
