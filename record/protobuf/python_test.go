package protobuf_test

import (
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/millrace/millrace/test/kit/systems"
)

// Google's Python library parses the records instead of the Go library. It returns them in the text format.
func TestSystemColumnsEqualPythonsLibrary(t *testing.T) {
	python := exec.CommandContext(t.Context(), filepath.Join(systems.Install(t, "grpc")["GRPC_BIN"], "python"), "testdata/parse.py")
	python.Stderr = os.Stderr
	in, inErr := python.StdinPipe()
	out, outErr := python.StdoutPipe()
	if err := errors.Join(inErr, outErr, python.Start()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = python.Wait() }) // the test's context has killed it
	requests, answers := json.NewEncoder(in), json.NewDecoder(out)

	compileForPython := func(t testing.TB, text string) compiled {
		c := compile(t, text)
		c.parse = func(wire []byte, m proto.Message) error {
			var text string
			if err := errors.Join(requests.Encode([]any{c.set, c.Name(), append([]byte{}, wire...)}), answers.Decode(&text)); err != nil {
				return err
			}
			return prototext.UnmarshalOptions{Resolver: new(protoregistry.Types)}.Unmarshal([]byte(text), m)
		}
		return c
	}
	t.Run("columns", func(t *testing.T) { testColumns(t, compileForPython) })
	t.Run("versions", func(t *testing.T) { testVersions(t, compileForPython) })
}
