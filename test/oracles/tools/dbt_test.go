package tools

import (
	"errors"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/systems"
)

// TestSystemDbtProject builds a project twice, with Millrace's macros in Millrace and without them in PostgreSQL.
func TestSystemDbtProject(t *testing.T) {
	program := systems.Install(t, "dbt")["DBT"]
	s := newShop(t)
	s.execute(t, "CREATE ROLE analyst", "CREATE SCHEMA marts")
	dirs := map[string]string{s.millrace: newProject(t, s.millrace, 4), s.postgres: newProject(t, s.postgres, 1)} // concurrent models can deadlock there
	if err := os.CopyFS(filepath.Join(dirs[s.millrace], "macros"), os.DirFS("../../../packaging/dbt")); err != nil {
		t.Fatal(err)
	}
	dbt := func(args ...string) {
		s.compare(t, func(database string) (string, error) {
			cmd := exec.Command(program, append(args, "--quiet", "--no-use-colors", "--no-send-anonymous-usage-stats", "--no-version-check", "--profiles-dir", ".")...)
			cmd.Dir, cmd.Env = dirs[database], append(os.Environ(), "DO_NOT_TRACK=1")
			if out, err := cmd.CombinedOutput(); err != nil {
				return "", fmt.Errorf("dbt %s: %w\n%s", args[0], err, out)
			}
			return dumpMarts(database)
		})
	}
	dbt("build")
	s.execute(t, "INSERT INTO sales VALUES (5, 1, 'south', 7, '2025-03-02')", "UPDATE sales SET units = 9 WHERE nr = 1", "DELETE FROM sales WHERE nr = 4",
		"UPDATE items SET price = 3, changed = '2025-05-01 00:00+00' WHERE id = 1")
	dbt("build")
	dbt("docs", "generate", "--no-compile")
}

// newProject returns a copy of the project with a profile for a database.
func newProject(t *testing.T, database string, threads int) string {
	u, err := url.Parse(database)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	profile := fmt.Appendf(nil, "shop: {target: dev, outputs: {dev: {type: postgres, host: %s, port: %s, user: %s, password: '', dbname: %s, schema: marts, threads: %d}}}",
		u.Hostname(), u.Port(), u.User.Username(), u.Path[1:], threads)
	if err := errors.Join(os.CopyFS(dir, os.DirFS("testdata/dbt")), os.WriteFile(filepath.Join(dir, "profiles.yml"), profile, 0o600)); err != nil {
		t.Fatal(err)
	}
	return dir
}

// dumpMarts returns the columns, comments, privileges and rows of everything that dbt has built.
func dumpMarts(database string) (string, error) {
	columns, err := process.Query(database, `SELECT relname, attname, format_type(atttypid, atttypmod), relkind,
		obj_description(c.oid, 'pg_class'), col_description(c.oid, attnum), has_table_privilege('analyst', c.oid, 'SELECT')
		FROM pg_class c JOIN pg_attribute ON attrelid = c.oid
		WHERE relnamespace = 'marts'::regnamespace AND relkind IN ('r', 'v', 'm') AND attnum > 0 AND NOT attisdropped ORDER BY relname, attnum`)
	if err != nil {
		return "", err
	}
	var lines []string
	items := map[string][]string{}
	for _, c := range columns {
		item := `"` + c[1] + `"`
		if strings.HasPrefix(item, `"dbt_`) { // a snapshot's times depend on the clock
			item += " IS NULL"
		}
		if strings.HasPrefix(item, `"wide_`) { // Millrace stores the results of integer arithmetic in 64 bits
			c[2] = strings.Replace(c[2], "integer", "bigint", 1)
		}
		c[2] = strings.NewReplacer("depot.label", "text", "depot.stock", "integer").Replace(c[2]) // its CREATE TABLE AS uses a domain's base type
		lines, items[c[0]] = append(lines, fmt.Sprint(c)), append(items[c[0]], item)
	}
	for relation, list := range items {
		rows, err := process.Query(database, "SELECT "+strings.Join(list, ", ")+" FROM marts."+relation)
		if err != nil {
			return "", err
		}
		for _, row := range rows {
			lines = append(lines, fmt.Sprint(relation, row))
		}
	}
	slices.Sort(lines)
	return strings.Join(lines, "\n"), nil
}
