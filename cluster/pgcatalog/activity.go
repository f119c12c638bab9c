package pgcatalog

import (
	"math"
	"net/netip"
	"time"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/proto/internalv1"
)

// Backends is an optional interface of a Source, whose session can see and end the connections of the cluster.
type Backends interface {
	// Backends returns the connections as the session's role may see them.
	Backends() []*internalv1.Backend
	// SignalBackend cancels the statement of a connection, or closes the connection. It reports whether the connection exists.
	SignalBackend(pid uint32, terminate bool) (bool, error)
}

// fillActivity fills pg_stat_activity.
func fillActivity(x *execution, add func(row)) {
	var all []*internalv1.Backend
	if b, ok := x.src.(Backends); ok {
		all = b.Backends()
	}
	listed := false
	for _, b := range all {
		listed = listed || b.Pid == x.backend
		add(activityRow(x, b))
	}
	if !listed { // a session of another protocol
		name, _ := x.src.Setting("application_name")
		add(activityRow(x, &internalv1.Backend{Pid: x.backend, RoleId: x.rights.who.Role, Role: x.user, Database: x.database, Application: name, State: "active"}))
	}
}

func activityRow(x *execution, b *internalv1.Backend) row {
	r := row{
		"datid": int64(databaseOID), "datname": b.Database, "pid": int64(b.Pid), "usesysid": x.rights.roleOID(b.RoleId), "usename": b.Role,
		"application_name": b.Application, "backend_type": "client backend", "query": "<insufficient privilege>",
	}
	if b.State == "" {
		return r
	}
	r["state"], r["query"] = b.State, b.Text
	if b.State != "active" {
		r["wait_event_type"], r["wait_event"] = "Client", "ClientRead"
	}
	if at, err := netip.ParseAddrPort(b.Address); err == nil {
		r["client_addr"], r["client_port"] = at.Addr().String(), int64(at.Port())
	}
	for column, us := range map[string]int64{"backend_start": b.ConnectedUs, "xact_start": b.TransactionUs, "query_start": b.StatementUs, "state_change": b.ChangedUs} {
		if us != 0 {
			r[column] = time.UnixMicro(us).UTC().Format(time.RFC3339Nano)
		}
	}
	return r
}

// addSignals adds pg_cancel_backend and pg_terminate_backend. The latter ignores its timeout, because a connection ends at once.
func addSignals(f map[string]function) {
	signal := func(terminate bool) func(*execution, []Value) (Value, error) {
		return func(x *execution, a []Value) (Value, error) {
			b, ok := x.src.(Backends)
			if !ok {
				return nil, fault.SQL(fault.Unsupported, "0A000", "connections cannot be signaled here")
			}
			pid, _ := a[0].(int64)
			if pid <= 0 || pid > math.MaxInt32 {
				return false, nil
			}
			return b.SignalBackend(uint32(pid), terminate)
		}
	}
	f["pg_cancel_backend"] = function{result: boolOID, args: []uint32{int4OID}, least: 1, most: 1, volatile: true, call: signal(false)}
	f["pg_terminate_backend"] = function{result: boolOID, args: []uint32{int4OID, pgtype.Int8OID}, least: 1, most: 2, volatile: true, call: signal(true)}
}
