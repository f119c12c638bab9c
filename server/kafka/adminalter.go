package kafka

import (
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/certs"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/server/kafka/consumers"
	"github.com/millrace/millrace/server/kafka/group"
)

// configAdmin describes and alters the configs of topics, brokers and groups.
type configAdmin struct {
	view     *clusterView
	proposer *proposer
	log      *clientLog

	// These are described as read-only configs of the broker.
	config          Config
	address         string
	tls             certs.Mode
	groupConfig     group.Config
	consumersConfig consumers.Config
}

// source is where a topic's setting comes from. Kafka's clusters begin with a min.insync.replicas of their own, and tools tell it from a default.
func (s *setting) source(set bool) kmsg.ConfigSource {
	switch {
	case set:
		return kmsg.ConfigSourceDynamicTopicConfig
	case s.name == "min.insync.replicas":
		return kmsg.ConfigSourceDynamicDefaultBrokerConfig
	}
	return kmsg.ConfigSourceDefaultConfig
}

// describeConfigs returns the configs of topics, brokers and groups.
func (ca *configAdmin) describeConfigs(_ context.Context, c *client, req *kmsg.DescribeConfigsRequest) *kmsg.DescribeConfigsResponse {
	resp := req.ResponseKind().(*kmsg.DescribeConfigsResponse)
	for _, a := range req.Resources {
		out := kmsg.NewDescribeConfigsResponseResource()
		out.ResourceType, out.ResourceName = a.ResourceType, a.ResourceName
		var all []kmsg.DescribeConfigsResponseResourceConfig
		var err error
		switch a.ResourceType {
		case kmsg.ConfigResourceTypeTopic:
			t := ca.view.topics().byName[a.ResourceName]
			if err = c.checkTopic(t, a.ResourceName); err != nil {
				break
			}
			if t != nil {
				all = t.describeSettings()
			} else if err = kerr.UnknownTopicOrPartition; !validTopic(a.ResourceName) {
				err = kerr.InvalidTopicException
			}
		case kmsg.ConfigResourceTypeBroker:
			if !ca.view.observes(c.is.Identity) {
				err = refuse(kerr.ClusterAuthorizationFailed, "Reading node settings requires membership in pg_monitor; a superuser can run GRANT pg_monitor TO %s", quoted(c.is.Name))
			} else if err = ca.checkBroker(a.ResourceName); err == nil {
				all = ca.describeBroker(a.ResourceName)
			}
		case kmsg.ConfigResourceTypeGroupConfig:
			if a.ResourceName == "" {
				err = refuse(kerr.InvalidRequest, "The name of the group is empty.")
			} else {
				all = ca.view.topics().describeStored(groupSettings, a.ResourceName, kmsg.ConfigSourceGroupConfig)
			}
		case kmsg.ConfigResourceTypeBrokerLogger, kmsg.ConfigResourceTypeClientMetrics: // there are none
		default:
			err = refuse(kerr.InvalidRequest, "Resource type %d has no configs.", a.ResourceType)
		}
		for _, set := range all {
			if a.ConfigNames != nil && !slices.Contains(a.ConfigNames, set.Name) {
				continue
			}
			if !req.IncludeSynonyms {
				set.ConfigSynonyms = nil
			}
			if !req.IncludeDocumentation {
				set.Documentation = nil
			}
			out.Configs = append(out.Configs, set)
		}
		out.ErrorCode, out.ErrorMessage = adminError(err)
		resp.Resources = append(resp.Resources, out)
	}
	return resp
}

func (t *topic) describeSettings() []kmsg.DescribeConfigsResponseResourceConfig {
	out := make([]kmsg.DescribeConfigsResponseResourceConfig, 0, len(topicSettings))
	for i := range topicSettings {
		st := &topicSettings[i]
		value, set := t.valueOf(st)
		c := kmsg.NewDescribeConfigsResponseResourceConfig()
		c.Name, c.Value, c.Source, c.ConfigType, c.Documentation = st.name, &value, st.source(set), st.kind, &st.doc
		c.IsDefault = c.Source == kmsg.ConfigSourceDefaultConfig
		synonym := func(name, value string, source kmsg.ConfigSource) {
			y := kmsg.NewDescribeConfigsResponseResourceConfigConfigSynonym()
			y.Name, y.Value, y.Source = name, &value, source
			c.ConfigSynonyms = append(c.ConfigSynonyms, y)
		}
		if set {
			synonym(st.name, value, c.Source)
		}
		if st.broker != "" {
			unset, _ := (&topic{of: t.of}).valueOf(st)
			synonym(st.broker, unset, st.source(false))
		}
		out = append(out, c)
	}
	return out
}

// checkBroker rejects a name that is not the ID of a broker. The empty name stands for all brokers.
func (ca *configAdmin) checkBroker(name string) error {
	if name == "" {
		return nil
	}
	n, err := strconv.Atoi(name)
	if err != nil {
		return refuse(kerr.InvalidRequest, "A broker must be specified by its ID, not %.100q.", name)
	}
	for _, m := range ca.view.topics().brokers {
		if int(m.Broker) == n {
			return nil
		}
	}
	return refuse(kerr.InvalidRequest, "Broker %d does not exist.", n)
}

// hasStoredSettings reports whether alterStored handles a kind of resource.
func hasStoredSettings(kind kmsg.ConfigResourceType) bool {
	return kind == kmsg.ConfigResourceTypeBroker || kind == kmsg.ConfigResourceTypeGroupConfig
}

// alterSettings changes the settings of a topic.
func (ca *configAdmin) alterSettings(ctx context.Context, c *client, kind kmsg.ConfigResourceType, name string, dry bool, edit func(*topic) (set map[string]string, unset []string, err error)) error {
	if kind != kmsg.ConfigResourceTypeTopic {
		return refuse(kerr.InvalidRequest, "Configs cannot be set for resource type %d", kind)
	}
	t := ca.view.topics().byName[name]
	if err := c.checkTopic(t, name); err != nil {
		return err
	}
	if t == nil {
		return kerr.UnknownTopicOrPartition
	}
	if t.def.Internal {
		return refuse(kerr.PolicyViolation, "Topic %q is an internal topic.", t.name)
	}
	set, unset, err := edit(t)
	if err != nil || len(set)+len(unset) == 0 {
		return err
	}
	next := map[string]string{}
	maps.Copy(next, t.def.Configs)
	maps.DeleteFunc(next, func(name, _ string) bool { return slices.Contains(unset, name) })
	maps.Copy(next, set)
	if err := checkTogether(next); err != nil {
		return err
	}
	ca.log.warnOfIgnored(name, set)
	return ca.proposer.changeOrValidate(ctx, 0, dry, &internalv1.Command{Op: &internalv1.Command_AlterTopic{AlterTopic: &internalv1.AlterTopic{Name: name, Set: set, Unset: unset}}})
}

// alterConfigs replaces all configs of a resource. Those that the request omits return to their defaults.
func (ca *configAdmin) alterConfigs(ctx context.Context, c *client, req *kmsg.AlterConfigsRequest) *kmsg.AlterConfigsResponse {
	resp := req.ResponseKind().(*kmsg.AlterConfigsResponse)
	for _, a := range req.Resources {
		var changes []kmsg.IncrementalAlterConfigsRequestResourceConfig
		for _, c := range a.Configs {
			changes = append(changes, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: c.Name, Op: kmsg.IncrementalAlterConfigOpSet, Value: c.Value})
		}
		var err error
		if hasStoredSettings(a.ResourceType) {
			err = ca.alterStored(ctx, c, a.ResourceType, a.ResourceName, changes, true, req.ValidateOnly)
		} else {
			err = ca.alterSettings(ctx, c, a.ResourceType, a.ResourceName, req.ValidateOnly, func(t *topic) (map[string]string, []string, error) {
				set, unset, err := t.edit(changes)
				for i := range topicSettings {
					_, named := set[topicSettings[i].name]
					if _, was := t.valueOf(&topicSettings[i]); was && !named {
						unset = append(unset, topicSettings[i].name)
					}
				}
				return set, unset, err
			})
		}
		out := kmsg.NewAlterConfigsResponseResource()
		out.ResourceType, out.ResourceName = a.ResourceType, a.ResourceName
		out.ErrorCode, out.ErrorMessage = adminError(err)
		resp.Resources = append(resp.Resources, out)
	}
	return resp
}

// incrementalAlterConfigs changes only the configs that the request names.
func (ca *configAdmin) incrementalAlterConfigs(ctx context.Context, c *client, req *kmsg.IncrementalAlterConfigsRequest) *kmsg.IncrementalAlterConfigsResponse {
	resp := req.ResponseKind().(*kmsg.IncrementalAlterConfigsResponse)
	for _, a := range req.Resources {
		var err error
		if hasStoredSettings(a.ResourceType) {
			err = ca.alterStored(ctx, c, a.ResourceType, a.ResourceName, a.Configs, false, req.ValidateOnly)
		} else {
			err = ca.alterSettings(ctx, c, a.ResourceType, a.ResourceName, req.ValidateOnly, func(t *topic) (map[string]string, []string, error) {
				return t.edit(a.Configs)
			})
		}
		out := kmsg.NewIncrementalAlterConfigsResponseResource()
		out.ResourceType, out.ResourceName = a.ResourceType, a.ResourceName
		out.ErrorCode, out.ErrorMessage = adminError(err)
		resp.Resources = append(resp.Resources, out)
	}
	return resp
}

// edit returns what a topic's settings become by changes, each of another one.
func (t *topic) edit(changes []kmsg.IncrementalAlterConfigsRequestResourceConfig) (set map[string]string, unset []string, err error) {
	values := map[string]*string{}
	for _, c := range changes {
		st := topicSetting(c.Name)
		_, twice := values[c.Name]
		switch {
		case st == nil && c.Op == kmsg.IncrementalAlterConfigOpDelete:
			continue // it may be one that Kafka had once
		case st == nil:
			return nil, nil, refuse(kerr.InvalidConfig, "Unknown topic config %.100q.", c.Name)
		case twice || slices.Contains(unset, c.Name):
			return nil, nil, refuse(kerr.InvalidRequest, "The request contains config %s more than once.", c.Name)
		case c.Op == kmsg.IncrementalAlterConfigOpDelete:
			unset = append(unset, c.Name)
			continue
		case c.Op == kmsg.IncrementalAlterConfigOpSet:
			values[c.Name] = c.Value
			continue
		case c.Value == nil || c.Op != kmsg.IncrementalAlterConfigOpAppend && c.Op != kmsg.IncrementalAlterConfigOpSubtract:
			return nil, nil, refuse(kerr.InvalidRequest, "The change of config %s has no value or an unknown operation.", c.Name)
		case st.kind != kmsg.ConfigTypeList:
			return nil, nil, refuse(kerr.InvalidConfig, "Cannot append to or subtract from config %s: it is not a list.", c.Name)
		}
		now, _ := t.valueOf(st)
		words := st.split(now)
		for _, word := range st.split(*c.Value) {
			at := slices.Index(words, word)
			if add := c.Op == kmsg.IncrementalAlterConfigOpAppend; add && at < 0 {
				words = append(words, word)
			} else if !add && at >= 0 {
				words = slices.Delete(words, at, at+1)
			}
		}
		text := strings.Join(words, ",")
		values[c.Name] = &text
	}
	set, err = checkSettings(maps.All(values))
	return set, unset, err
}

// listConfigResources lists the resources that have configs.
func (ca *configAdmin) listConfigResources(_ context.Context, c *client, req *kmsg.ListConfigResourcesRequest) *kmsg.ListConfigResourcesResponse {
	resp := req.ResponseKind().(*kmsg.ListConfigResourcesResponse)
	if req.Version == 0 { // of clients' metrics, of which there are none
		return resp
	}
	add := func(kind kmsg.ConfigResourceType, name string) {
		if len(req.ResourceTypes) == 0 || slices.Contains(req.ResourceTypes, int8(kind)) {
			r := kmsg.NewListConfigResourcesResponseConfigResource()
			r.Name, r.Type = name, int8(kind)
			resp.ConfigResources = append(resp.ConfigResources, r)
		}
	}
	all := ca.view.topics()
	for _, t := range c.listed(all) {
		add(kmsg.ConfigResourceTypeTopic, t.name)
	}
	if ca.view.observes(c.is.Identity) {
		for _, name := range ca.configuredGroups() {
			add(kmsg.ConfigResourceTypeGroupConfig, name)
		}
	}
	for _, m := range all.members() {
		add(kmsg.ConfigResourceTypeBroker, strconv.Itoa(int(m.Broker)))
	}
	return resp
}
