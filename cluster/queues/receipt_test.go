package queues

import "testing"

func FuzzParseReceipt(f *testing.F) {
	valid := Receipt{ShardID{7, 3, true}, 1 << 40, 1 << 63}
	if got, tick, err := ParseReceipt(valid.Stamped(1 << 50)); got != valid || tick != 1<<50 || err != nil {
		f.Fatalf("got %v, %v", got, err)
	}
	for _, text := range []string{"", "0", "ffffffffffffffffffffffff", valid.String(), valid.Stamped(1 << 50), Receipt{Lease: MemberLease("member", 1)}.String()} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		r, _, err := ParseReceipt(text)
		if err != nil {
			return
		}
		if r.Lease&sessionLease != 0 {
			t.Errorf("%q has the lease of a Kafka client", text)
		}
		for i := range text {
			for _, damaged := range []string{text[:i], text[:i] + string(text[i]^1) + text[i+1:]} {
				if _, _, err := ParseReceipt(damaged); err == nil && damaged != r.String() {
					t.Errorf("the damaged receipt %q is accepted", damaged)
				}
			}
		}
	})
}
