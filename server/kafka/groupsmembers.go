package kafka

import (
	"context"
	"crypto/rand"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/server/kafka/group"
)

func deref(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}

// optional returns nil for an empty text.
func optional(s string) *string {
	if s == "" {
		return nil
	}
	return &s
}

// validText is what a client calls itself, as it can be stored.
func validText(s string) string { return strings.ToValidUTF8(s, "?") }

func codeOf(err *kerr.Error) int16 {
	if err == nil {
		return 0
	}
	return err.Code
}

// joinGroup answers when the group's next generation begins.
func (gc *groupCoordinator) joinGroup(ctx context.Context, c *client, req *kmsg.JoinGroupRequest) *kmsg.JoinGroupResponse {
	q := group.Join{
		Member: req.MemberID, Instance: deref(req.InstanceID), Client: validText(c.id), Host: "/" + c.host,
		Session: time.Duration(req.SessionTimeoutMillis) * time.Millisecond, Rebalance: time.Duration(req.RebalanceTimeoutMillis) * time.Millisecond,
		ProtocolType: req.ProtocolType, NeedsID: req.Version >= 4, CanSkip: req.Version >= 9,
	}
	if req.Version < 1 || q.Rebalance <= 0 {
		q.Rebalance = q.Session
	}
	valid := utf8.ValidString(q.Instance) && utf8.ValidString(q.ProtocolType)
	for _, p := range req.Protocols {
		valid = valid && utf8.ValidString(p.Name)
		q.Protocols = append(q.Protocols, group.Protocol{Name: p.Name, Metadata: p.Metadata})
	}
	if !valid {
		return joinAnswer(req, group.JoinReply{Err: kerr.InvalidRequest, Generation: -1})
	}
	q.NewID = q.Instance
	if q.NewID == "" {
		q.NewID = q.Client
	}
	q.NewID += "-" + rand.Text()

	reply := make(chan group.JoinReply, 1)
	err := gc.inGroup(ctx, req.Group, q.Member == "", func(now time.Time, g *consumerGroup) {
		if g == nil {
			reply <- group.JoinReply{Err: kerr.UnknownMemberID, Member: q.Member, Generation: -1}
			return
		}
		if g.becomeClassic(now); g.consumers != nil {
			g.joinConsumers(now, c, q, func(r group.JoinReply) { reply <- r })
			return
		}
		g.members.Join(now, q, func(r group.JoinReply) { reply <- r })
	})
	if err == kerr.GroupIDNotFound { // it is a share group
		err = kerr.InconsistentGroupProtocol
	}
	if err != nil {
		return joinAnswer(req, group.JoinReply{Err: err, Member: q.Member, Generation: -1})
	}
	select {
	case r := <-reply:
		return joinAnswer(req, r)
	case <-ctx.Done():
		if q.Member == "" { // nobody knows of this member
			gc.inGroup(ctx, req.Group, false, func(now time.Time, g *consumerGroup) {
				if g != nil {
					g.members.Gone(now, q.NewID)
				}
			})
		}
		return nil
	}
}

func joinAnswer(req *kmsg.JoinGroupRequest, r group.JoinReply) *kmsg.JoinGroupResponse {
	resp := req.ResponseKind().(*kmsg.JoinGroupResponse)
	resp.ErrorCode, resp.Generation, resp.LeaderID, resp.MemberID, resp.SkipAssignment = codeOf(r.Err), r.Generation, r.Leader, r.Member, r.Skip
	if r.Err == nil || req.Version < 7 {
		resp.ProtocolType, resp.Protocol = &r.ProtocolType, &r.Protocol
	}
	for _, m := range r.Members {
		o := kmsg.NewJoinGroupResponseMember()
		o.MemberID, o.InstanceID, o.ProtocolMetadata = m.ID, optional(m.Instance), m.Metadata
		resp.Members = append(resp.Members, o)
	}
	return resp
}

// syncGroup answers when the leader has assigned the partitions.
func (gc *groupCoordinator) syncGroup(ctx context.Context, _ *client, req *kmsg.SyncGroupRequest) *kmsg.SyncGroupResponse {
	resp := req.ResponseKind().(*kmsg.SyncGroupResponse)
	q := group.Sync{
		Member: req.MemberID, Instance: deref(req.InstanceID), Generation: req.Generation, ProtocolType: deref(req.ProtocolType), Protocol: deref(req.Protocol),
		Assignments: map[string][]byte{},
	}
	for _, a := range req.GroupAssignment {
		q.Assignments[a.MemberID] = a.MemberAssignment
	}
	reply := make(chan group.SyncReply, 1)
	err := gc.inGroup(ctx, req.Group, false, func(now time.Time, g *consumerGroup) {
		if g == nil {
			reply <- group.SyncReply{Err: kerr.UnknownMemberID}
			return
		}
		if g.consumers != nil {
			reply <- g.syncConsumers(now, q)
			return
		}
		g.members.Sync(now, q, func(r group.SyncReply) { reply <- r })
	})
	if err != nil {
		resp.ErrorCode = err.Code
		return resp
	}
	select {
	case r := <-reply:
		if resp.ErrorCode = codeOf(r.Err); r.Err == nil {
			resp.ProtocolType, resp.Protocol, resp.MemberAssignment = &r.ProtocolType, &r.Protocol, r.Assignment
		}
		return resp
	case <-ctx.Done():
		return nil
	}
}

// heartbeat keeps a member in its group.
func (gc *groupCoordinator) heartbeat(ctx context.Context, _ *client, req *kmsg.HeartbeatRequest) *kmsg.HeartbeatResponse {
	resp := req.ResponseKind().(*kmsg.HeartbeatResponse)
	var answer *kerr.Error
	err := gc.inGroup(ctx, req.Group, false, func(now time.Time, g *consumerGroup) {
		switch {
		case g == nil:
			answer = kerr.UnknownMemberID
		case g.consumers != nil:
			answer = g.consumers.Beat(now, req.MemberID, deref(req.InstanceID), req.Generation)
		default:
			answer = g.members.Heartbeat(now, req.MemberID, deref(req.InstanceID), req.Generation)
		}
	})
	if err != nil {
		answer = err
	}
	resp.ErrorCode = codeOf(answer)
	return resp
}

// leaveGroup removes members from their group.
func (gc *groupCoordinator) leaveGroup(ctx context.Context, _ *client, req *kmsg.LeaveGroupRequest) *kmsg.LeaveGroupResponse {
	resp := req.ResponseKind().(*kmsg.LeaveGroupResponse)
	if req.Version < 3 {
		m := kmsg.NewLeaveGroupRequestMember()
		m.MemberID = req.MemberID
		req.Members = []kmsg.LeaveGroupRequestMember{m}
	}
	err := gc.inGroup(ctx, req.Group, false, func(now time.Time, g *consumerGroup) {
		for _, m := range req.Members {
			r := kmsg.NewLeaveGroupResponseMember()
			r.MemberID, r.InstanceID, r.ErrorCode = m.MemberID, m.InstanceID, kerr.UnknownMemberID.Code
			switch {
			case g == nil:
			case g.consumers != nil:
				r.ErrorCode = codeOf(g.consumers.Leave(now, m.MemberID, deref(m.InstanceID)))
			default:
				r.ErrorCode = codeOf(g.members.Leave(now, m.MemberID, deref(m.InstanceID)))
			}
			resp.Members = append(resp.Members, r)
		}
	})
	resp.ErrorCode = codeOf(err)
	if req.Version < 3 {
		if err == nil {
			resp.ErrorCode = resp.Members[0].ErrorCode
		}
		resp.Members = nil
	}
	return resp
}
