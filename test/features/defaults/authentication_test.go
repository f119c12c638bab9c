package defaults

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

func TestPasswordFileTurnsAuthenticationOn(t *testing.T) {
	t.Parallel()
	for _, before := range []string{"SELECT 1", "CREATE ROLE readers"} { // the second also creates admin, without a password
		n, file := process.Start(t), filepath.Join(t.TempDir(), "password")
		n.SQL(before)
		if err := os.WriteFile(file, []byte("secret\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		n.Args = []string{"--admin-password-file", file}
		n.Restart()
		for user, want := range map[string]string{"anybody": "28P01", "admin:wrong": "28P01", "admin:secret": ""} {
			if _, err := process.Query("postgres://"+user+"@"+n.PG+"/millrace", "SHOW ROLES"); process.SQLState(err) != want || want == "" && err != nil {
				t.Errorf("after %s, as %s: %v", before, user, err)
			}
		}
	}
}
