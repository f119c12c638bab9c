package kafka

import (
	"context"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// metadataVersion is Kafka's 4.3-IV0, whose protocol is served. Tools show it as the cluster's version.
const metadataVersion = 30

// apiVersions lists the requests and features. It omits transaction.version, with which Java's clients would end transactions in another way.
func (s *Server) apiVersions(_ context.Context, _ *client, req *kmsg.ApiVersionsRequest) *kmsg.ApiVersionsResponse {
	resp := req.ResponseKind().(*kmsg.ApiVersionsResponse)
	resp.ApiKeys = s.served()
	resp.SupportedFeatures = []kmsg.ApiVersionsResponseSupportedFeature{
		{Name: "group.version", MaxVersion: 1}, {Name: "metadata.version", MinVersion: metadataVersion, MaxVersion: metadataVersion},
		{Name: "share.version", MaxVersion: 1},
	}
	resp.FinalizedFeaturesEpoch = 0
	for _, f := range resp.SupportedFeatures {
		resp.FinalizedFeatures = append(resp.FinalizedFeatures, kmsg.ApiVersionsResponseFinalizedFeature{Name: f.Name, MinVersionLevel: f.MaxVersion, MaxVersionLevel: f.MaxVersion})
	}
	return resp
}

// olderVersion answers a client that speaks a newer version of ApiVersions than this server: in version 0, which all read, with the versions
// that it may choose from.
func (s *Server) olderVersion() *kmsg.ApiVersionsResponse {
	resp := kmsg.NewPtrApiVersionsResponse()
	resp.ErrorCode = kerr.UnsupportedVersion.Code
	resp.ApiKeys = s.served()
	return resp
}

func (s *Server) served() []kmsg.ApiVersionsResponseApiKey {
	out := make([]kmsg.ApiVersionsResponseApiKey, 0, len(s.handlers))
	for _, key := range slices.Sorted(maps.Keys(s.handlers)) {
		k := kmsg.NewApiVersionsResponseApiKey()
		k.ApiKey, k.MinVersion, k.MaxVersion = key, s.handlers[key].min, s.handlers[key].max
		out = append(out, k)
	}
	return out
}
