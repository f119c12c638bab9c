package machine

import (
	"errors"
	"io"
	"maps"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func TestCrashesLoseOnlyUnsyncedData(t *testing.T) {
	dir := t.TempDir()
	d := must(NewDisk(dir))
	f := must(d.Create(dir+"/a", vfs.WriteCategoryUnspecified))
	must(f.Write([]byte("one")))
	if err := errors.Join(f.Sync(), must(d.OpenDir(dir)).Sync()); err != nil {
		t.Fatal(err)
	}
	must(f.Write([]byte("two")))
	must(f.WriteAt([]byte("O"), 0))
	must(d.Create(dir+"/b", vfs.WriteCategoryUnspecified))
	state := func(d *Disk) string {
		return string(must(io.ReadAll(must(d.Open(dir+"/a"))))) + " " + slices.Max(must(d.List(dir)))
	}

	killed := d.AfterKill()
	must(f.Write([]byte("late")))
	if got := state(killed); got != "Onetwo b" {
		t.Errorf("after a kill: %q", got)
	}
	seen, rng := map[string]bool{}, rand.New(rand.NewPCG(1, 1))
	for range 200 {
		seen[state(killed.AfterPowerLoss(rng))] = true
	}
	want := []string{"Onetwo a", "Onetwo b", "one a", "one b", "onetwo a", "onetwo b"}
	if got := slices.Sorted(maps.Keys(seen)); !slices.Equal(got, want) {
		t.Errorf("after a power loss: %q, want %q", got, want)
	}
}

func TestNetworkFaults(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const a, b, port = "192.0.2.1", "192.0.2.2", "192.0.2.2:1"
		n := NewNetwork(1, time.Millisecond)
		client, server := n.Start(a), n.Start(b)
		l := must(server.Listen(port))
		near, far := must(client.Dial(t.Context(), port, 0)), must(l.Accept())
		expect := func(when string, c net.Conn, want error) {
			t.Helper()
			c.SetReadDeadline(time.Now().Add(time.Minute))
			if _, err := c.Read(make([]byte, 8)); !errors.Is(err, want) {
				t.Errorf("%s: read returned %v, want %v", when, err, want)
			}
		}

		impatient := must(client.Dial(t.Context(), port, time.Second))
		n.Cut(a, b, true)
		must(near.Write([]byte("x")))
		must(impatient.Write([]byte("x")))
		expect("during a cut", far, os.ErrDeadlineExceeded)
		expect("during a cut, with a limit", impatient, syscall.ETIMEDOUT)
		n.Cut(a, b, false)
		expect("after the cut", far, nil)

		server.Kill(true)
		expect("while the peer has no power", near, os.ErrDeadlineExceeded)
		n.Start(b)
		expect("after the peer has restarted", near, syscall.ECONNRESET)
		if _, err := client.Dial(t.Context(), port, 0); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("dialing a closed port returned %v", err)
		}
	})
}
