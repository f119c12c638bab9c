package kafka

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// Quotas are kept for the tools that set them, and slow nobody down: a node with too much to do reads no more from its clients.

const quotaKind = "quota/" // then whose it is, as JSON, a slash and the quota's name

// quotaNames are the quotas that a kind of entity may have.
var quotaNames = map[string][]string{
	"user":      {"producer_byte_rate", "consumer_byte_rate", "request_percentage", "controller_mutation_rate"},
	"client-id": {"producer_byte_rate", "consumer_byte_rate", "request_percentage", "controller_mutation_rate"},
	"ip":        {"connection_creation_rate"},
}

// quotaOwner is whose a quota is: a user, a client's id or both, or an address. Null is who has none of its own.
type quotaOwner map[string]*string

func (o quotaOwner) check(quota string) error {
	if len(o) == 0 {
		return refuse(kerr.InvalidRequest, "The quota has no entity; specify a user, a client-id or an ip.")
	}
	for kind, name := range o {
		switch {
		case quotaNames[kind] == nil || len(o) > 1 && kind == "ip":
			return refuse(kerr.InvalidRequest, "Unknown quota entity type %.40q; specify a user, a client-id, both, or an ip.", kind)
		case name != nil && *name == "":
			return refuse(kerr.InvalidRequest, "The name of the %s is empty.", kind)
		case !slices.Contains(quotaNames[kind], quota):
			return refuse(kerr.InvalidRequest, "Unknown quota %.40q; valid quotas for a %s are %s.", quota, kind, strings.Join(quotaNames[kind], ", "))
		}
	}
	return nil
}

func (sa *securityAdmin) alterClientQuotas(ctx context.Context, c *client, req *kmsg.AlterClientQuotasRequest) *kmsg.AlterClientQuotasResponse {
	resp := req.ResponseKind().(*kmsg.AlterClientQuotasResponse)
	refused := c.checkCluster("setting quotas")
	for _, e := range req.Entries {
		out, owner := kmsg.NewAlterClientQuotasResponseEntry(), quotaOwner{}
		for _, part := range e.Entity {
			owner[part.Type] = part.Name
			out.Entity = append(out.Entity, kmsg.AlterClientQuotasResponseEntryEntity{Type: part.Type, Name: part.Name})
		}
		key, err := json.Marshal(owner) // sorted by kind
		var set []*internalv1.KafkaEntity
		for _, op := range e.Ops {
			one := &internalv1.KafkaEntity{Key: quotaKind + string(key) + "/" + op.Key}
			if !op.Remove {
				one.Value = strconv.AppendFloat(nil, op.Value, 'g', -1, 64)
				if !(op.Value > 0) || math.IsInf(op.Value, 0) {
					err = cmp.Or(err, refuse(kerr.InvalidRequest, "The quota %.40s must be greater than 0.", op.Key))
				}
			}
			err = cmp.Or(err, owner.check(op.Key))
			set = append(set, one)
		}
		if refused != nil {
			err = refused
		}
		if err == nil && !req.ValidateOnly {
			sa.log.Warn("a client quota has no effect; limit a role with ALTER ROLE instead", "entity", string(key))
			err = sa.proposer.setEntities(ctx, set)
		}
		out.ErrorCode, out.ErrorMessage = adminError(err)
		resp.Entries = append(resp.Entries, out)
	}
	return resp
}

// describeClientQuotas returns the quotas of the entities that match all components of the request.
func (sa *securityAdmin) describeClientQuotas(_ context.Context, c *client, req *kmsg.DescribeClientQuotasRequest) *kmsg.DescribeClientQuotasResponse {
	resp := req.ResponseKind().(*kmsg.DescribeClientQuotasResponse)
	resp.Entries = []kmsg.DescribeClientQuotasResponseEntry{}
	if err := c.checkCluster("describing quotas"); err != nil {
		resp.ErrorCode, resp.ErrorMessage = adminError(err)
		return resp
	}
	all, last := sa.view.entities(quotaKind), ""
	for _, key := range slices.Sorted(maps.Keys(all)) {
		at := strings.LastIndexByte(key, '/')
		var owner quotaOwner
		value, err := strconv.ParseFloat(string(all[key]), 64)
		if err != nil || json.Unmarshal([]byte(key[:at]), &owner) != nil || !owner.matches(req) {
			continue
		}
		if key[:at] != last {
			last = key[:at]
			e := kmsg.NewDescribeClientQuotasResponseEntry()
			for _, kind := range slices.Sorted(maps.Keys(owner)) {
				e.Entity = append(e.Entity, kmsg.DescribeClientQuotasResponseEntryEntity{Type: kind, Name: owner[kind]})
			}
			resp.Entries = append(resp.Entries, e)
		}
		e := &resp.Entries[len(resp.Entries)-1]
		e.Values = append(e.Values, kmsg.DescribeClientQuotasResponseEntryValue{Key: key[at+1:], Value: value})
	}
	return resp
}

func (o quotaOwner) matches(req *kmsg.DescribeClientQuotasRequest) bool {
	for _, c := range req.Components {
		name, ok := o[c.EntityType]
		switch {
		case !ok,
			c.MatchType == kmsg.QuotasMatchTypeExact && (name == nil || c.Match == nil || *name != *c.Match),
			c.MatchType == kmsg.QuotasMatchTypeDefault && name != nil:
			return false
		}
	}
	return !req.Strict || len(o) == len(req.Components)
}
