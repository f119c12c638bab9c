package upgrade

import (
	"archive/tar"
	"compress/gzip"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/millrace/millrace/test/process"
)

// startFrom starts a node on a copy of an archived data directory.
func startFrom(t *testing.T, archive string) *process.Node {
	t.Helper()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	n := process.New(t)
	f, err := os.Open(filepath.Join("testdata", archive))
	check(err)
	defer f.Close()
	unzipped, err := gzip.NewReader(f)
	check(err)
	for files := tar.NewReader(unzipped); ; {
		header, err := files.Next()
		if err == io.EOF {
			break
		}
		check(err)
		path := filepath.Join(n.Dir, header.Name)
		if header.Typeflag == tar.TypeDir {
			check(os.MkdirAll(path, 0o700))
			continue
		}
		content, err := io.ReadAll(files)
		check(err)
		check(os.WriteFile(path, content, 0o600))
	}
	n.Restart()
	return n
}

// The directory has a stream, origin, with the IDs 1 to 110, and two paused Kafka sources that read it through the connection self. The source copied has
// read all of it. The source paused was created with start = 'latest', resumed with start = 'earliest', and has read 100 records.
func TestSourcesKeepTheirPositions(t *testing.T) {
	n := startFrom(t, "bf9dab99-sources.tar.gz")
	n.SQL("CREATE OR REPLACE CONNECTION self WITH (type = 'kafka', url = '%s')", n.Kafka)
	n.SQL("ALTER STREAM copied RESUME")
	n.SQL("ALTER STREAM paused RESUME")
	// The second pass continues from the migrated positions.
	for _, last := range []int{120, 130} {
		n.SQL("INSERT INTO origin SELECT i, 'new' FROM generate_series(%d, %d) i", last-9, last)
		for _, stream := range []string{"copied", "paused"} {
			process.Eventually(t, func() error {
				if got, want := fmt.Sprint(n.SQL("SELECT count(*), count(DISTINCT id) FROM "+stream)), fmt.Sprintf("[[%d %[1]d]]", last); got != want {
					return fmt.Errorf("%s has %s records and IDs, want %s", stream, got, want)
				}
				return nil
			})
		}
		n.Restart()
	}
}
