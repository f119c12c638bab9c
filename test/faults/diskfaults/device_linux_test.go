package diskfaults

import (
	"crypto/rand"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/systems"
)

// bytesFromDevice returns how much a node has read that was not in the page cache.
func bytesFromDevice(t *testing.T, n *process.Node) (bytes int) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", n.PID()))
	must(t, err)
	_, rest, _ := strings.Cut(string(text), "read_bytes:")
	_, err = fmt.Sscan(rest, &bytes)
	must(t, err)
	return bytes
}

// directoryOnDevice returns a temporary directory that is not in memory. It is below the checkout's bin if the usual one is in memory.
func directoryOnDevice(t *testing.T) string {
	inMemory := func(dir string) bool {
		var fs unix.Statfs_t
		must(t, unix.Statfs(dir, &fs))
		return fs.Type == unix.TMPFS_MAGIC || fs.Type == unix.RAMFS_MAGIC
	}
	if dir := t.TempDir(); !inMemory(dir) {
		return dir
	}
	root, err := systems.Root()
	must(t, err)
	bin := filepath.Join(root, "bin")
	if must(t, os.MkdirAll(bin, 0o755)); inMemory(bin) {
		t.Fatalf("this test needs a disk, but both %s and %s are in memory; set TMPDIR to a directory on a disk", os.TempDir(), bin)
	}
	dir, err := os.MkdirTemp(bin, "diskfaults-")
	must(t, err)
	t.Cleanup(func() { must(t, os.RemoveAll(dir)) })
	return dir
}

func TestScrubReadsRecordsFromTheDevice(t *testing.T) {
	key := filepath.Join(t.TempDir(), "key")
	must(t, os.WriteFile(key, []byte(strings.Repeat("7", 64)), 0o600))
	for _, flags := range [][]string{nil, {"--encryption-key-file", key}} {
		dir := directoryOnDevice(t) // before the node, so that it is removed after the node has ended
		n := process.New(t, append(flags, "--partitions", "1")...)
		n.Dir = filepath.Join(dir, "data")
		n.Restart()
		n.SQL("CREATE STREAM noise (text TEXT)")
		const requests, texts = 12, 30_000 // each text has 16 random bytes
		for range requests {
			var record strings.Builder
			for range texts {
				record.WriteString(rand.Text())
			}
			response, err := http.Post("http://"+n.HTTP+"/ingest/noise", "application/json", strings.NewReader(`{"text":"`+record.String()+`"}`))
			must(t, err)
			if must(t, response.Body.Close()); response.StatusCode != http.StatusOK {
				t.Fatal(response.Status)
			}
		}
		for round := range 4 { // an encrypted store caches a value at its second read
			before := bytesFromDevice(t, n)
			n.MustCommand("cluster", "scrub")
			if read := bytesFromDevice(t, n) - before; read < requests*texts*16 {
				t.Errorf("%v: scrub %d has read only %d bytes from the device", flags, round, read)
			} else {
				t.Log(read)
			}
		}
		n.Stop()
	}
}
