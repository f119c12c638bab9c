package privileges

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/systems"
)

const showSettings = `SELECT current_setting('app.tenant', true), current_setting('app.other', true), current_setting('role'), current_user, session_user,
	current_setting('timezone'), current_setting('search_path'), (SELECT string_agg(tenant, '' ORDER BY tenant) FROM public.tenants)`

func (g policyGenerator) settingStatement() string {
	name, value := g.oneOf("app.tenant", "app.tenant", "App.Other"), g.oneOf("'a'", "'b'", "''")
	switch g.IntN(8) {
	case 0, 1:
		name, value = "role", g.oneOf("'ann'", "'bob'", "'staff'", "'none'")
	case 2:
		name, value = "timezone", g.oneOf("'Asia/Tokyo'", "'Europe/Oslo'", "'Nowhere'")
	case 3:
		name, value = "search_path", g.oneOf("'one'", "'two'")
	}
	set := "SET " + g.oneOf("", "LOCAL ")
	call := fmt.Sprintf("SELECT set_config('%s', %s, %s)", name, g.oneOf(value, value, "NULL"), g.oneOf("true", "true", "false", "NULL"))
	return g.oneOf(
		set+name+" = "+value, set+name+" = "+value, call, call+", current_setting('"+name+"')", showSettings, showSettings,
		g.oneOf(set+name+" TO DEFAULT", "RESET "+name, "RESET ALL", set+"SESSION AUTHORIZATION "+g.oneOf("ann", "bob", "DEFAULT")),
		g.oneOf("BEGIN", "BEGIN", "COMMIT", "ROLLBACK", "COMMIT AND CHAIN"), g.oneOf("BEGIN", "SAVEPOINT s", "SAVEPOINT s", "ROLLBACK TO s", "RELEASE s"),
		g.oneOf("SELECT 1 / 0", "DELETE FROM public.tenants WHERE tenant = 'z'", "COMMIT"),
	)
}

// exchange sends statements as one string or one pipeline, and returns their rows, the SQLSTATE and the transaction's status.
func exchange(t *testing.T, conn *pgconn.PgConn, pipelined bool, statements ...string) (text string) {
	var reader *pgconn.MultiResultReader
	if pipelined {
		batch := &pgconn.Batch{}
		for _, statement := range statements {
			batch.ExecParams(statement, nil, nil, nil, nil)
		}
		reader = conn.ExecBatch(t.Context(), batch)
	} else {
		reader = conn.Exec(t.Context(), strings.Join(statements, "; "))
	}
	for reader.NextResult() {
		for rows := reader.ResultReader(); rows.NextRow(); text += "\n" {
			for _, v := range rows.Values() {
				if text += string(v) + "|"; v == nil {
					text += "(NULL)"
				}
			}
		}
	}
	err := reader.Close()
	if process.SQLState(err) == "" {
		must(t, err)
	}
	return text + process.SQLState(err) + string(conn.TxStatus())
}

func TestSystemSettingsMatchPostgreSQL(t *testing.T) {
	postgres, c := systems.Start(t, "postgresql", "SETTINGS=-c fsync=off -c timezone=UTC").Get("POSTGRESQL_URL"), start(t)
	const setUp = `CREATE ROLE app SUPERUSER LOGIN PASSWORD '` + password + `'; CREATE ROLE staff; CREATE ROLE ann IN ROLE staff; CREATE ROLE bob;
		ALTER ROLE app SET app.other = 'initial'; CREATE TABLE tenants (tenant TEXT PRIMARY KEY); INSERT INTO tenants VALUES ('a'), ('b'); GRANT ALL ON tenants TO PUBLIC;
		ALTER TABLE tenants ENABLE ROW LEVEL SECURITY; CREATE POLICY own ON tenants USING (tenant = current_setting('app.tenant', true))`
	c.admin.do(setUp)
	owner := connect(t, postgres)
	_, err := query(t.Context(), owner, setUp)
	must(t, err)
	var direct, pooled [2]string
	for i, address := range []string{c.PG, owner.Conn().RemoteAddr().String()} {
		host, port, _ := strings.Cut(address, ":")
		direct[i] = fmt.Sprintf("host=%s port=%s dbname=postgres user=app password=%s", host, port, password)
		pooled[i] = systems.Start(t, "pgbouncer", "SERVER="+direct[i]).Get("PGBOUNCER_URL")
	}
	g := policyGenerator{rand.New(rand.NewPCG(systems.Seed(t), 0))}
	// differs runs the statements of two clients, which take turns between transactions. Millrace receives them through edit.
	differs := func(addresses [2]string, steps int, edit *strings.Replacer) string {
		var ours, theirs [2]*pgconn.PgConn
		for i := range 2 {
			ours[i], theirs[i] = connect(t, addresses[0]), connect(t, addresses[1])
			defer ours[i].Close(t.Context())
			defer theirs[i].Close(t.Context())
		}
		history := ""
		for step, client := 0, 0; step < steps || theirs[client].TxStatus() != 'I'; step++ {
			statements, pipelined := []string{showSettings}, g.IntN(2) == 0
			switch status := theirs[client].TxStatus(); {
			case status == 'E':
				statements[0] = g.oneOf("ROLLBACK", "COMMIT", "ROLLBACK TO s")
			case step%2 == 0 && g.IntN(30) == 0:
				statements[0] = "DISCARD ALL"
			case step%2 == 0:
				for statements = nil; len(statements) == 0 || g.IntN(3) > 0; {
					statements = append(statements, g.settingStatement())
				}
			case status == 'I':
				client = g.IntN(2)
			}
			history += fmt.Sprintf("client %d, pipeline %v: %s\n", client, pipelined, strings.ReplaceAll(strings.Join(statements, "; "), showSettings, "(show)"))
			want := exchange(t, theirs[client], pipelined, statements...)
			for i := range statements {
				statements[i] = edit.Replace(statements[i])
			}
			if got := exchange(t, ours[client], pipelined, statements...); got != want {
				return fmt.Sprintf("%s got: %s\nwant: %s", history, got, want)
			}
		}
		return ""
	}
	for poolers, addresses := range [][2]string{direct, pooled} {
		for range systems.Steps(t, 15) {
			if difference := differs(addresses, 40, strings.NewReplacer()); difference != "" {
				t.Errorf("through %d poolers:\n%s", poolers, difference)
				break
			}
		}
	}
	if differs(direct, 4000, strings.NewReplacer("SET LOCAL", "SET")) == "" {
		t.Error("the planted mistake was not found")
	}
}
