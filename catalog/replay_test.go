package catalog

import (
	"crypto/sha256"
	"fmt"
	"testing"

	"google.golang.org/protobuf/proto"

	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// Commands of earlier releases must give the states that those releases computed. After a change of the generator, get the digests by running this
// file and random_test.go with the catalog of the previous release.
func TestReplayOfEarlierReleases(t *testing.T) {
	t.Parallel()
	for version, want := range map[uint32]string{release02: "d6edf3c676230315", release03: "51fb7518328752b8"} {
		digest := sha256.New()
		for seed := range uint64(25) {
			st := applyRandomCommands(seed, version, func(_, after *internalv1.ClusterState, _ *internalv1.Command) { fmt.Fprint(digest, after.Index, " ") })
			encoded, err := proto.MarshalOptions{Deterministic: true}.Marshal(st)
			if err != nil {
				t.Fatal(err)
			}
			digest.Write(encoded)
		}
		if got := fmt.Sprintf("%.8x", digest.Sum(nil)); got != want {
			t.Errorf("version %d: the states have the digest %s, want %s", version, got, want)
		}
	}
}
