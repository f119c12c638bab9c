package replica

import (
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record/formats"
)

// FuzzPeer gives a follower and a primary whatever a peer may send.
func FuzzPeer(f *testing.F) {
	h := logformat.Header{Stream: 9, Count: 7, Tick: 1, Term: logformat.Term{Epoch: 1, Boot: 1}, LSN: 1, Producer: 77, Sequence: 12, PayloadLen: 5}
	payload := []byte("hello")
	h.PayloadCRC = formats.Checksum(payload)
	head := make([]byte, logformat.HeaderLen)
	h.Encode(head)
	req := &internalv1.ReplicateRequest{
		Appends: []*internalv1.LogAppend{{
			Term: &internalv1.LogTerm{Epoch: 1, Boot: 1}, TermStart: 1, PrevTerm: &internalv1.LogTerm{}, Probe: 3,
			Entries: []*internalv1.LogEntry{{Header: head, Payload: payload}},
		}},
		Resets: []*internalv1.LogReset{{Term: &internalv1.LogTerm{Epoch: 2, Boot: 1}, Probe: 4, Last: true, Base: 10, BaseTerm: &internalv1.LogTerm{Epoch: 1}}},
	}
	data, err := proto.Marshal(req)
	if err != nil {
		f.Fatal(err)
	}
	f.Add(data, []byte(nil))
	resp, _ := proto.Marshal(&internalv1.ReplicateResponse{Replies: []*internalv1.LogReply{
		{Kind: internalv1.LogReplyKind_LOG_REPLY_KIND_ACK, Term: &internalv1.LogTerm{Epoch: 1, Boot: 1}, Probe: 1},
		{Kind: internalv1.LogReplyKind_LOG_REPLY_KIND_REJECT, Term: &internalv1.LogTerm{Epoch: 1, Boot: 1}, Probe: 1, Hint: 1 << 60},
		{Kind: internalv1.LogReplyKind_LOG_REPLY_KIND_STALE, Term: &internalv1.LogTerm{Epoch: 9}},
	}})
	f.Add([]byte(nil), resp)
	f.Fuzz(func(t *testing.T, request, response []byte) {
		load := func(logformat.ProducerKey) (logformat.ProducerRecord, bool, error) {
			return logformat.ProducerRecord{}, false, nil
		}
		opt := &Options{HoldWait: time.Second, AckTimeout: time.Second, CommitTimeout: time.Second, CopyWindow: 100}
		cfg := &internalv1.PartitionConfig{Epoch: 1, Primary: "a", Replicas: []string{"a", "b", "c"}, InSync: []string{"a", "b"}}
		settle := func(r *Replica) {
			r.Written(0, r.log.writes.last)
			r.fx = Effects{}
		}
		var req internalv1.ReplicateRequest
		if proto.Unmarshal(request, &req) == nil {
			for _, self := range []ids.NodeID{"b", "c"} {
				r := New(0, self, 1, opt, load, 16)
				r.configure(0, cfg)
				settle(r)
				for _, a := range req.Appends {
					if m, err := DecodeAppend(a); err == nil {
						r.Receive(0, "a", m)
						settle(r)
						r.TakeAck()
					}
				}
				for _, m := range req.Resets {
					r.ReceiveReset(0, "a", m)
					settle(r)
				}
			}
		}
		var resp internalv1.ReplicateResponse
		if proto.Unmarshal(response, &resp) == nil {
			r := New(0, "a", 1, opt, load, 16)
			r.configure(0, cfg)
			r.Peers().Connected("b")
			r.Peers().Connected("c")
			for _, m := range resp.Replies {
				settle(r)
				for _, p := range r.peers.all {
					r.Peers().MessageFor(p, 0, 1000)
					if job, ok := r.Peers().NextCopy(p); ok && !job.Reset {
						r.Peers().Copied(p, job, nil, 0, 0)
					}
				}
				r.ReceiveReply(0, "b", m)
				r.ReceiveReply(0, "c", m)
				r.Elapse(time.Second)
			}
			if r.log.commit != 0 {
				t.Fatal("something is committed in an empty log")
			}
		}
	})
}
