package catalog

import (
	"testing"

	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/proto/streamv1"
)

func TestSuspendRetention(t *testing.T) {
	const at = 5_000_000
	topic, forever := &internalv1.StreamDef{Stream: &streamv1.Stream{Name: "topic", RetentionBytes: 1}}, &internalv1.StreamDef{Stream: &streamv1.Stream{Name: "forever"}}
	st := &internalv1.ClusterState{Streams: []*internalv1.StreamDef{topic, forever, {Internal: true, Stream: &streamv1.Stream{Name: "claims", RetentionUs: 1}}}}
	suspendRetention(st, at, true)
	if got := SuspendedStreams(st); len(got) != 1 || got[0].Name != "topic" {
		t.Errorf("suspended are %v", got)
	}
	if !KeepsOffset(forever, at/1000) || KeepsOffset(forever, at/1000+1) || KeepsOffset(nil, 0) {
		t.Error("exactly the restored offsets must be exempt from expiry")
	}
	if err := setConfigs(topic, map[string]string{"cleanup.policy": "delete"}, nil); err != nil || len(SuspendedStreams(st)) != 1 {
		t.Errorf("another setting ends the suspension: %v", err)
	}
	if err := setConfigs(topic, map[string]string{"retention.bytes": "1"}, nil); err != nil || len(SuspendedStreams(st)) != 0 {
		t.Errorf("setting the retention does not end the suspension: %v", err)
	}
	if suspendRetention(st, at, false); KeepsOffset(forever, 0) {
		t.Error("the mark of an earlier restore survives --apply-retention")
	}
}
