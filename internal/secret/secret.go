// Package secret reads the values that CREATE SECRET refers to, from a file or the environment of this node. It keeps none of them.
package secret

import (
	"errors"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/proto/internalv1"
)

// maxSecret bounds a file, in bytes.
const maxSecret = 64 << 10

// Named reads the current value of a secret on this node.
func Named(st *internalv1.ClusterState, name string) (string, error) {
	i := slices.IndexFunc(st.Secrets, func(s *internalv1.SecretDef) bool { return s.Name == name })
	if i < 0 {
		return "", fault.New(fault.NotFound, "secret %q does not exist; create it with CREATE SECRET %s FROM FILE '...'", name, name)
	}
	return Read(st.Secrets[i])
}

// Read is Named for a definition.
func Read(s *internalv1.SecretDef) (string, error) {
	name := s.Name
	if s.Env != "" {
		v, ok := os.LookupEnv(s.Env)
		if !ok {
			return "", fault.New(fault.NotFound, "secret %q: environment variable %s is not set on this node", name, s.Env)
		}
		return v, nil
	}
	f, err := os.Open(s.File)
	if err != nil {
		var reason *os.PathError
		if errors.As(err, &reason) {
			err = reason.Err
		}
		return "", fault.New(fault.NotFound, "secret %q: this node cannot read %s: %v", name, s.File, err)
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, maxSecret+1))
	if err != nil || len(text) > maxSecret {
		return "", fault.New(fault.Invalid, "secret %q: %s must be a readable file of at most %d KiB", name, s.File, maxSecret>>10)
	}
	return strings.TrimRight(string(text), "\r\n"), nil // editors and echo add a final newline
}
