package s3test

import (
	"bufio"
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"github.com/millrace/millrace/test/kit/systems"
)

// Reader reads a server's files with DuckDB and PyIceberg.
type Reader struct {
	requests *json.Encoder
	answers  *json.Decoder
}

// Request is a DuckDB query, all of whose columns must be text.
type Request struct {
	Query string `json:"query"`
	// Table is read by PyIceberg first, and is available to the query as "scanned". It is a location, or a name in Catalog.
	Table   string `json:"table"`
	Catalog string `json:"catalog"`
	Filter  string `json:"filter"` // of PyIceberg's scan
}

// NewReader starts a reader that stops when the test ends.
func (b *Bucket) NewReader() *Reader {
	b.t.Helper()
	return startScript(b.t, []string{systems.Install(b.t, "lakereaders")["LAKE_PYTHON"]}, "lakereaders/read.py", b.Addr, b.AccessKey, b.SecretKey)
}

// NewJavaReader starts a reader that uses Iceberg's Java library. Its requests have a Table, and a list of columns as their Query.
func (b *Bucket) NewJavaReader() *Reader {
	b.t.Helper()
	programs := systems.Install(b.t, "icebergjava")
	java := []string{filepath.Join(programs["JAVA_HOME"], "bin", "java"), "-Xmx512m", "-XX:TieredStopAtLevel=1", "-cp", programs["ICEBERG_CLASSPATH"]}
	return startScript(b.t, java, "icebergjava/Read.java", b.URL, b.AccessKey, b.SecretKey)
}

func startScript(t testing.TB, interpreter []string, script string, args ...string) *Reader {
	t.Helper()
	root, err := systems.Root()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(interpreter[0], slices.Concat(interpreter[1:], []string{filepath.Join(root, "test", "kit", "systems", script)}, args)...)
	cmd.Dir, cmd.Env, cmd.Stderr = t.TempDir(), append(os.Environ(), Isolation()...), os.Stderr
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	if err := errors.Join(inErr, outErr, cmd.Start()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		in.Close() // the script ends with its input
		cmd.Wait()
	})
	return &Reader{json.NewEncoder(in), json.NewDecoder(bufio.NewReader(out))}
}

// Read returns the rows of a request. NULL is returned as an empty string.
func (r *Reader) Read(request Request) ([][]string, error) {
	var answer struct {
		Rows  [][]string
		Error string
	}
	if err := errors.Join(r.requests.Encode(request), r.answers.Decode(&answer)); err != nil {
		return nil, err
	}
	if answer.Error != "" {
		return nil, errors.New(answer.Error)
	}
	return answer.Rows, nil
}
