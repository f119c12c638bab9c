package mysql

import (
	"context"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"log/slog"
	"net"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/go-mysql-org/go-mysql/client"
	logged "github.com/go-mysql-org/go-mysql/mysql"
	"github.com/go-mysql-org/go-mysql/replication"
	"github.com/go-mysql-org/go-mysql/server"
)

// asMySQL stands before a MariaDB, and speaks as a MySQL with GTIDs does: its settings, its encryption, its way to follow the log and that log's events.
type asMySQL struct {
	server.EmptyReplicationHandler
	t    *testing.T
	real *source // has the address
	conn *client.Conn
}

const asMySQLName = "3e11fa47-71ca-11e1-9e33-c80aa9429562"

// asMySQLServer returns the options of a connection to the MariaDB of others, by way of one.
func asMySQLServer(t *testing.T, given map[string]string) map[string]string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	behind := newFollows(t, given, nil, "big", nil).Reader.(*source)
	all := server.NewDefaultServer()
	go func() {
		for {
			in, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				defer in.Close()
				h := &asMySQL{t: t, real: behind}
				if h.conn, err = client.Connect(behind.cfg.Addr, behind.cfg.User, behind.cfg.Passwd, behind.cfg.DBName); err != nil {
					return
				}
				defer h.conn.Close()
				c, err := all.NewConn(in, "app", "secret", h)
				for err == nil && !c.Closed() {
					err = c.HandleCommand()
				}
			}()
		}
	}()
	return map[string]string{"url": "mysql://app@" + l.Addr().String() + "/" + behind.cfg.DBName, "password": "secret"}
}

func (h *asMySQL) UseDB(name string) error { return h.conn.UseDB(name) }

func (h *asMySQL) HandleQuery(query string) (*logged.Result, error) {
	answer := func(names []string, rows ...[]any) (*logged.Result, error) {
		r, err := logged.BuildSimpleTextResultset(names, rows)
		return logged.NewResult(r), err
	}
	switch {
	case strings.HasPrefix(query, "SHOW GLOBAL VARIABLES WHERE"):
		return answer([]string{"Variable_name", "Value"}, []any{"version", "8.0.40"}, []any{"log_bin", "ON"}, []any{"binlog_format", "ROW"}, []any{"binlog_row_image", "FULL"}, []any{"binlog_row_value_options", ""},
			[]any{"gtid_mode", "ON"}, []any{"server_uuid", asMySQLName}, []any{"lower_case_table_names", "0"})
	case strings.Contains(query, "Ssl_cipher"):
		return answer([]string{"Variable_name", "Value"}, []any{"Ssl_cipher", "TLS_AES_256_GCM_SHA384"})
	case query == "SELECT @@GLOBAL.gtid_executed":
		last, err := h.executed()
		if err != nil {
			return nil, err
		}
		return answer([]string{"@@GLOBAL.gtid_executed"}, []any{asMySQLName + ":1-" + last})
	}
	return h.conn.Execute(query)
}

// executed returns the number of the last transaction that can be seen.
func (h *asMySQL) executed() (string, error) {
	c, err := client.Connect(h.real.cfg.Addr, h.real.cfg.User, h.real.cfg.Passwd, "")
	if err != nil {
		return "", err
	}
	defer c.Close()
	if _, err = c.Execute("START TRANSACTION WITH CONSISTENT SNAPSHOT"); err != nil {
		return "", err
	}
	r, err := c.Execute("SHOW STATUS LIKE 'binlog_snapshot_%'")
	if err != nil {
		return "", err
	}
	file, _ := r.GetString(0, 1)
	offset, _ := r.GetString(1, 1)
	if r, err = c.Execute("SELECT BINLOG_GTID_POS('" + file + "', " + offset + ")"); err != nil {
		return "", err
	}
	ids, err := r.GetString(0, 0)
	return ids[strings.LastIndexByte(ids, '-')+1:], err
}

func (h *asMySQL) HandleRegisterSlave([]byte) error { return nil }

func (h *asMySQL) HandleBinlogDumpGTID(ids *logged.MysqlGTIDSet) (*replication.BinlogStreamer, error) {
	_, last, _ := strings.Cut(ids.String(), ":1-")
	return h.dump(func(s *replication.BinlogSyncer) (*replication.BinlogStreamer, error) {
		set, err := logged.ParseMariadbGTIDSet("0-1-" + last)
		if err != nil {
			return nil, err
		}
		return s.StartSyncGTID(set)
	})
}

func (h *asMySQL) HandleBinlogDump(at logged.Position) (*replication.BinlogStreamer, error) {
	return h.dump(func(s *replication.BinlogSyncer) (*replication.BinlogStreamer, error) { return s.StartSync(at) })
}

func (h *asMySQL) dump(start func(*replication.BinlogSyncer) (*replication.BinlogStreamer, error)) (*replication.BinlogStreamer, error) {
	host, portText, _ := net.SplitHostPort(h.real.cfg.Addr)
	port, _ := strconv.Atoi(portText)
	s := replication.NewBinlogSyncer(replication.BinlogSyncerConfig{ServerID: h.conn.GetConnectionID(), Flavor: logged.MariaDBFlavor, Host: host, Port: uint16(port), User: h.real.cfg.User, Password: h.real.cfg.Passwd,
		RawModeEnabled: true, HeartbeatPeriod: heartbeat, DisableRetrySync: true, Logger: slog.New(slog.DiscardHandler)})
	in, err := start(s)
	if err != nil {
		return nil, err
	}
	out := replication.NewBinlogStreamerWithChanSize(1)
	ctx, cancel := context.WithCancel(context.Background())
	h.t.Cleanup(func() { cancel(); s.Close() })
	go func() {
		for {
			e, err := in.GetEvent(ctx)
			if err != nil {
				out.AddErrorToStreamer(err)
				return
			}
			for _, raw := range likeMySQL(e) {
				if out.AddEventToStreamer(&replication.BinlogEvent{RawData: raw}) != nil {
					return
				}
			}
		}
	}()
	return out, nil
}

// likeMySQL makes the events that MySQL would have.
func likeMySQL(e *replication.BinlogEvent) [][]byte {
	event := func(t replication.EventType, body ...byte) []byte {
		raw := slices.Concat(e.RawData[:replication.EventHeaderSize], body)
		raw[4] = byte(t)
		binary.LittleEndian.PutUint32(raw[9:], uint32(len(raw)+checksumSize))
		return binary.LittleEndian.AppendUint32(raw, crc32.ChecksumIEEE(raw))
	}
	switch e.Header.EventType {
	case replication.MARIADB_GTID_EVENT:
		body := e.RawData[replication.EventHeaderSize:]
		var name []byte
		_, _ = fmt.Sscanf(strings.ReplaceAll(asMySQLName, "-", ""), "%x", &name)
		out := [][]byte{event(replication.GTID_EVENT, slices.Concat([]byte{1}, name, body[:8])...)}
		if body[12]&replication.BINLOG_MARIADB_FL_STANDALONE == 0 {
			out = append(out, event(replication.QUERY_EVENT, append(make([]byte, 14), "BEGIN"...)...))
		}
		return out
	case replication.MARIADB_ANNOTATE_ROWS_EVENT, replication.MARIADB_BINLOG_CHECKPOINT_EVENT, replication.MARIADB_GTID_LIST_EVENT:
		return nil
	}
	return [][]byte{e.RawData}
}
