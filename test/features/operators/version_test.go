package operators

import (
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/version"
	"github.com/millrace/millrace/test/kit/process"
)

// Every interface that reports a version reports the number in the source.
func TestVersionIsReported(t *testing.T) {
	t.Parallel()
	n := process.Start(t)
	command, err := exec.Command(n.Program, "version").Output()
	if err != nil {
		t.Fatal(err)
	}
	response, err := http.Get("http://" + n.HTTP + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	metrics, err := io.ReadAll(response.Body)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ got, want string }{
		{string(command), "millrace %s ("},
		{string(metrics), `version="%s"`},
		{n.Log(), "version=%s"},
		{n.Show("SHOW NODES")[0]["version"], "%s"},
		{n.SQL("SELECT version()")[0][0], "PostgreSQL 15.0 (Millrace %s)"},
		{n.SQL("SHOW server_version")[0][0], "15.0 (Millrace %s)"},
	} {
		if want := fmt.Sprintf(c.want, version.Number); !strings.Contains(c.got, want) {
			t.Errorf("%.200q does not contain %q", c.got, want)
		}
	}
}
