package mysql

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"database/sql"
	"errors"
	"maps"
	"net"
	"net/url"
	"strconv"
	"strings"
	"time"

	logged "github.com/go-mysql-org/go-mysql/mysql"
	"github.com/go-sql-driver/mysql"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/silence"
)

const dialTimeout = 10 * time.Second

// session overrides the server's defaults.
var session = map[string]string{
	"time_zone": "'+00:00'",
	// A value that does not fit is an error, and a key of 0 is stored as 0.
	"sql_mode":                 "'STRICT_ALL_TABLES,NO_ZERO_DATE,NO_ZERO_IN_DATE,ERROR_FOR_DIVISION_BY_ZERO,NO_AUTO_VALUE_ON_ZERO'",
	"innodb_lock_wait_timeout": "30",
	"autocommit":               "1", // an idle session must hold no locks
	"completion_type":          "'NO_CHAIN'",
	"sql_select_limit":         "18446744073709551615",
	"sql_big_selects":          "1",
	"sql_safe_updates":         "0",
	"sql_auto_is_null":         "0",
}

func config(o connect.Options) (*mysql.Config, error) {
	text := strings.TrimPrefix(o.Text("url"), "jdbc:")
	if text == "" && o.Has("host") {
		text = "mysql://"
	}
	u, err := url.Parse(text)
	if err != nil || u.Scheme != "mysql" && u.Scheme != "mariadb" || u.Host == "" && !o.Has("host") {
		return nil, &connect.OptionError{Option: "url", Message: "the options do not contain a valid MySQL address", Hint: "write url = 'mysql://user@host:3306/database'"}
	}
	host, port := u.Hostname(), u.Port()
	if o.Has("host") {
		host = o.Text("host")
	}
	if o.Has("port") {
		port = strconv.Itoa(o.Int("port"))
	} else if port == "" {
		port = "3306"
	}
	cfg := mysql.NewConfig()
	cfg.Net, cfg.Addr, cfg.DBName, cfg.User, cfg.Passwd = "tcp", net.JoinHostPort(host, port), strings.TrimPrefix(u.Path, "/"), u.User.Username(), o.Text("password")
	if o.Has("database") {
		cfg.DBName = o.Text("database")
	}
	if o.Has("user") {
		cfg.User = o.Text("user")
	}
	if cfg.User == "" {
		return nil, &connect.OptionError{Option: "user", Message: "the option user is missing", Hint: "write user = '...', or url = 'mysql://user@host:3306/database'"}
	}
	cfg.Params, cfg.Timeout, cfg.Logger = maps.Clone(session), dialTimeout, &mysql.NopLogger{}
	cfg.InterpolateParams, cfg.ClientFoundRows, cfg.MaxAllowedPacket = true, true, 0 // the server's own
	cfg.DialFunc = silence.Dialer(connect.Silence).DialContext
	cfg.TLSConfig = "preferred"
	if o.Has("tls") && !o.Bool("tls") {
		cfg.TLSConfig = "false"
	}
	if o.Bool("tls") || o.Has("ca") {
		cfg.TLS = &tls.Config{ServerName: host}
	}
	if o.Has("ca") {
		if cfg.TLS.RootCAs = x509.NewCertPool(); !cfg.TLS.RootCAs.AppendCertsFromPEM([]byte(o.Text("ca"))) {
			return nil, &connect.OptionError{Option: "ca", Message: "option ca does not contain a PEM certificate", Hint: "it must begin with -----BEGIN CERTIFICATE-----"}
		}
	}
	// SET NAMES also works on a server that ignores the character set of the handshake.
	return cfg, cfg.Apply(mysql.Charset("utf8mb4", "utf8mb4_general_ci"))
}

// conn is one session.
type conn struct {
	*sql.Conn
	db *sql.DB
}

func dial(ctx context.Context, o connect.Options) (*conn, error) {
	cfg, err := config(o)
	if err != nil {
		return nil, err
	}
	return dialConfig(ctx, cfg)
}

func dialConfig(ctx context.Context, cfg *mysql.Config) (*conn, error) {
	connector, err := mysql.NewConnector(cfg)
	if err != nil {
		return nil, &connect.OptionError{Option: "url", Message: "the connection options are invalid: " + err.Error()}
	}
	db := sql.OpenDB(connector)
	c, err := db.Conn(ctx)
	if err != nil {
		_ = db.Close()
		return nil, explain(err, "MySQL at %s cannot be reached or rejected the login", cfg.Addr)
	}
	return &conn{c, db}, nil
}

func (c *conn) close() error {
	if c == nil {
		return nil
	}
	return errors.Join(c.Conn.Close(), c.db.Close())
}

func (c *conn) run(ctx context.Context, query string, args ...any) (rows int64, err error) {
	r, err := c.ExecContext(ctx, query, args...)
	if err != nil {
		return 0, err
	}
	connect.Advanced(ctx)
	return r.RowsAffected()
}

// query returns the rows of a statement as texts; a NULL is "".
func (c *conn) query(ctx context.Context, query string, args ...any) (out [][]string, err error) {
	rows, err := c.QueryContext(ctx, query, args...)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	names, err := rows.Columns()
	if err != nil {
		return nil, err
	}
	for rows.Next() {
		texts, to := make([]sql.NullString, len(names)), make([]any, len(names))
		for i := range to {
			to[i] = &texts[i]
		}
		if err = rows.Scan(to...); err != nil {
			return nil, err
		}
		row := make([]string, len(names))
		for i, t := range texts {
			row[i] = t.String
		}
		out = append(out, row)
	}
	return out, rows.Err()
}

// explain makes an error of the server's, or of the way to it, one that says whether it passes by itself.
func explain(err error, format string, args ...any) error {
	var known *fault.Error
	var option *connect.OptionError
	code := codeOf(err)
	switch {
	case err == nil:
		return nil
	case errors.As(err, &known), errors.As(err, &option), errors.Is(err, context.Canceled), errors.Is(err, connect.ErrCantReplace), errors.Is(err, connect.ErrRestart):
		return err
	case code == 0, passes(code):
		return connect.Outage(err, format, args...)
	}
	return fault.Wrap(fault.Invalid, err, format, args...)
}

// codeOf returns the number of a server's error, from either of the libraries; 0: it is none.
func codeOf(err error) uint16 {
	var asked *mysql.MySQLError
	var followed *logged.MyError
	switch {
	case errors.As(err, &asked):
		return asked.Number
	case errors.As(err, &followed):
		return followed.Code
	}
	return 0
}

// passes tells which of the server's errors go away without anybody changing a statement or a right.
func passes(code uint16) bool {
	switch code {
	case 1021, 1114, // the disk or the table's space is full
		1040, 1203, 1226, // too many connections
		1053, 1077, 1079, 1927, 3169, // a shutdown, a session that was ended
		1205, 1213, 1180, 1158, 1159, 1160, 1161, // locks, the network
		1290, 1792, 1836: // it is read-only by now
		return true
	}
	return false
}

// quote writes a name so that MySQL takes it as it is.
func quote(name string) string { return "`" + strings.ReplaceAll(name, "`", "``") + "`" }

func quoteAll(names []string) string {
	out := make([]string, len(names))
	for i, n := range names {
		out[i] = quote(n)
	}
	return strings.Join(out, ", ")
}

func isMissingTable(err error) bool {
	return codeOf(err) == logged.ER_NO_SUCH_TABLE || codeOf(err) == logged.ER_BAD_DB_ERROR
}
