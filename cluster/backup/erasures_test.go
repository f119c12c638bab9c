package backup

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/proto/internalv1"
)

func TestForgottenErasuresAreReported(t *testing.T) {
	for _, c := range []struct {
		name       string
		count      int
		oldestTick uint64
		reported   bool
	}{{"few", 10, 1 << 62, false}, {"the oldest was recorded", 1000, 0, false}, {"all are new", 1000, 1 << 62, true}} {
		s, _ := openFolder(t)
		f, st := &fakeCluster{t: t, id: "one", first: 1, end: 8, epoch: 1}, &internalv1.ClusterState{}
		if _, _, err := f.take(s); err != nil {
			t.Fatal(err)
		}
		for i := range uint64(c.count) {
			st.Erasures = append(st.Erasures, &internalv1.Erasure{Id: i + 1, Tick: c.oldestTick + i})
		}
		f.catalog, _ = proto.Marshal(st) // the message is valid
		if _, notes, err := f.take(s); err != nil || strings.Contains(strings.Join(notes, ""), "may bring erased data back") != c.reported {
			t.Errorf("%s: %q, %v", c.name, notes, err)
		}
	}
}
