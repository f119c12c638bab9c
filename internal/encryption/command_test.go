package encryption

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
)

func TestCommandWithoutShell(t *testing.T) {
	for line, want := range map[string]string{"echo a  b": "a b\n<nil>", "echo a | cat": "there is no"} {
		out, err := shellCommand(t.Context(), filepath.Join(t.TempDir(), "sh"), line).Output()
		if got := fmt.Sprint(string(out), err); !strings.HasPrefix(got, want) {
			t.Errorf("%s: %q", line, got)
		}
	}
}
