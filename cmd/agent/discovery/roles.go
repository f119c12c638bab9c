package discovery

import (
	"cmp"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/util/strutil"
)

// roles has the function that returns the targets of an object, for each role. It receives the labels that all of them share.
var roles = map[kind]func(*scope, *object, meta) []meta{
	kindPod: (*scope).ofPod, kindService: (*scope).ofService, kindEndpoints: (*scope).ofEndpoints, kindSlice: (*scope).ofSlice,
	kindIngress: (*scope).ofIngress, kindNode: (*scope).ofNode,
}

// scope is the objects from which the targets of one namespace, or of all, are computed.
type scope struct {
	attach   attached
	watchers map[kind]*watcher
}

// find returns an object, or nil if it does not exist or its kind is not watched.
func (s *scope) find(k kind, namespace, name string) *object {
	if w := s.watchers[k]; w != nil {
		return w.objects[objectID{namespace, name}]
	}
	return nil
}

func (s *scope) targets(role kind) (targets []labels.Labels) {
	for id, o := range s.watchers[role].objects {
		shared := meta{}.set("namespace", id.namespace).describe(role, o).describe(kindNamespace, s.find(kindNamespace, "", id.namespace))
		delete(shared, metaPrefix+"namespace_name")
		for _, m := range roles[role](s, o, shared) {
			targets = append(targets, labels.FromMap(m).WithoutEmpty())
		}
	}
	return targets
}

const metaPrefix = "__meta_kubernetes_"

// meta is the labels of a target.
type meta map[string]string

// set adds names, without their prefix, and values.
func (m meta) set(pairs ...string) meta {
	for pair := range slices.Chunk(pairs, 2) {
		m[metaPrefix+strutil.SanitizeLabelName(pair[0])] = pair[1]
	}
	return m
}

// at returns a copy with an address. The port 0 is none.
func (m meta) at(host string, port int) meta {
	m = maps.Clone(m)
	if m[addressLabel] = host; port != 0 {
		m[addressLabel] = net.JoinHostPort(host, strconv.Itoa(port))
	}
	return m
}

// describe adds the name, the labels and the annotations of an object, unless it is nil.
func (m meta) describe(k kind, o *object) meta {
	if o == nil {
		return m
	}
	for group, all := range map[string]map[string]string{"_label": o.Metadata.Labels, "_annotation": o.Metadata.Annotations} {
		for _, name := range slices.Sorted(maps.Keys(all)) { // two names may become equal, and the result must be stable
			m.set(string(k)+group+"_"+name, all[name], string(k)+group+"present_"+name, "true")
		}
	}
	return m.set(string(k)+"_name", o.Metadata.Name)
}

func (*scope) ofNode(node *object, m meta) []meta {
	m.set("node_provider_id", node.Spec.ProviderID)[model.InstanceLabel] = node.Metadata.Name
	for _, c := range node.Status.Conditions {
		m.set("node_condition_"+strings.ToLower(c.Type), strings.ToLower(c.Status))
	}
	byType := map[string]string{}
	for _, a := range slices.Backward(node.Status.Addresses) { // the first of each type counts
		byType[a.Type] = a.Address
		m.set("node_address_"+a.Type, a.Address)
	}
	host := cmp.Or(byType["InternalIP"], byType["InternalDNS"], byType["ExternalIP"], byType["ExternalDNS"], byType["LegacyHostIP"], byType["Hostname"])
	if host == "" {
		return nil
	}
	return []meta{m.at(host, node.Status.DaemonEndpoints.KubeletEndpoint.Port)}
}

func (*scope) ofService(service *object, m meta) (targets []meta) {
	spec := &service.Spec
	if m.set("service_type", spec.Type); spec.Type == "ExternalName" {
		m.set("service_external_name", spec.ExternalName)
	} else {
		m.set("service_cluster_ip", spec.ClusterIP)
	}
	if spec.Type == "LoadBalancer" {
		var ips []string
		for _, ingress := range service.Status.LoadBalancer.Ingress {
			if ingress.IP != "" {
				ips = append(ips, ingress.IP)
			}
		}
		m.set("service_loadbalancer_ip", cmp.Or(strings.Join(ips, ","), spec.LoadBalancerIP))
	}
	for _, p := range spec.Ports {
		targets = append(targets, m.at(service.Metadata.Name+"."+service.Metadata.Namespace+".svc", p.Port).
			set("service_port_name", p.Name, "service_port_number", strconv.Itoa(p.Port), "service_port_protocol", p.Protocol))
	}
	return targets
}

func (*scope) ofIngress(ingress *object, m meta) (targets []meta) {
	for _, rule := range ingress.Spec.Rules {
		scheme, paths := "http", rule.HTTP.Paths
		_, domain, _ := strings.Cut(rule.Host, ".")
		for _, tls := range ingress.Spec.TLS {
			if slices.Contains(tls.Hosts, rule.Host) || slices.Contains(tls.Hosts, "*."+domain) {
				scheme = "https"
			}
		}
		if len(paths) == 0 {
			paths = []struct{ Path string }{{}}
		}
		for _, p := range paths {
			targets = append(targets, m.at(rule.Host, 0).
				set("ingress_class_name", ingress.Spec.IngressClassName, "ingress_scheme", scheme, "ingress_host", rule.Host, "ingress_path", cmp.Or(p.Path, "/")))
		}
	}
	return targets
}

func (s *scope) ofPod(pod *object, m meta) (targets []meta) {
	node := s.find(kindNode, "", pod.Spec.NodeName)
	if pod.Status.PodIP == "" || s.attach.Node && node == nil { // a selector may exclude the node
		return nil
	}
	s.describePod(m, pod).describe(kindNode, node)
	for _, p := range portsOf(pod) {
		targets = append(targets, p.describe(m.at(pod.Status.PodIP, p.ContainerPort)).set("pod_container_id", p.id))
	}
	return targets
}

func (s *scope) describePod(m meta, pod *object) meta {
	ready, owner := "unknown", pod.controller()
	for _, c := range pod.Status.Conditions {
		if c.Type == "Ready" {
			ready = strings.ToLower(c.Status)
		}
	}
	switch namespace := pod.Metadata.Namespace; owner.Kind {
	case "ReplicaSet":
		if top := s.find(kindReplicaSet, namespace, owner.Name).controller(); top.Kind == "Deployment" {
			m.set("pod_deployment_name", top.Name)
		}
	case "Job":
		if top := s.find(kindJob, namespace, owner.Name).controller(); top.Kind == "CronJob" {
			m.set("pod_cronjob_name", top.Name)
		}
		if s.attach.Job {
			m.set("pod_job_name", owner.Name)
		}
	}
	return m.describe(kindPod, pod).set("pod_ip", pod.Status.PodIP, "pod_ready", ready, "pod_phase", pod.Status.Phase, "pod_node_name", pod.Spec.NodeName,
		"pod_host_ip", pod.Status.HostIP, "pod_uid", pod.Metadata.UID, "pod_controller_kind", owner.Kind, "pod_controller_name", owner.Name)
}

// containerPort is a port of a container. A container without ports has one with the number 0.
type containerPort struct {
	port
	container, image, id string
	init                 bool
}

func portsOf(pod *object) (all []containerPort) {
	statuses := slices.Concat(pod.Status.ContainerStatuses, pod.Status.InitContainerStatuses)
	for i, c := range slices.Concat(pod.Spec.Containers, pod.Spec.InitContainers) {
		p := containerPort{container: c.Name, image: c.Image, init: i >= len(pod.Spec.Containers)}
		for _, status := range statuses {
			if status.Name == c.Name {
				p.id = status.ContainerID
			}
		}
		if len(c.Ports) == 0 {
			all = append(all, p)
		}
		for _, p.port = range c.Ports {
			all = append(all, p)
		}
	}
	return all
}

func (p containerPort) describe(m meta) meta {
	if p.ContainerPort != 0 {
		m.set("pod_container_port_name", p.Name, "pod_container_port_number", strconv.Itoa(p.ContainerPort), "pod_container_port_protocol", p.Protocol)
	}
	return m.set("pod_container_name", p.container, "pod_container_image", p.image, "pod_container_init", strconv.FormatBool(p.init))
}

func (s *scope) ofEndpoints(o *object, m meta) []meta {
	b := backends{scope: s, shared: m.describe(kindService, s.find(kindService, o.Metadata.Namespace, o.Metadata.Name))}
	for _, subset := range o.Subsets {
		for i, e := range slices.Concat(subset.Addresses, subset.NotReadyAddresses) {
			for _, p := range subset.Ports {
				b.add(e, e.IP, p).set("endpoint_ready", strconv.FormatBool(i < len(subset.Addresses)), "endpoint_hostname", e.Hostname, "endpoint_node_name", e.NodeName,
					"endpoint_port_name", p.Name, "endpoint_port_protocol", p.Protocol, "endpoint_address_target_kind", e.TargetRef.Kind, "endpoint_address_target_name", e.TargetRef.Name)
			}
		}
	}
	return b.withOtherPorts()
}

func (s *scope) ofSlice(o *object, m meta) []meta {
	service := s.find(kindService, o.Metadata.Namespace, o.Metadata.Labels["kubernetes.io/service-name"])
	if service != nil && strings.HasSuffix(service.Spec.IPFamilyPolicy, "DualStack") && slices.Index(service.Spec.IPFamilies, o.AddressType) != 0 {
		return nil // the slices of the primary family have the same pods
	}
	b := backends{scope: s, shared: m.describe(kindService, service).set("endpointslice_address_type", o.AddressType)}
	for _, e := range o.Endpoints {
		for _, p := range o.Ports {
			for _, address := range e.Addresses {
				describeSliceEndpoint(b.add(e, address, p), e, p)
			}
		}
	}
	return b.withOtherPorts()
}

func describeSliceEndpoint(m meta, e endpoint, p port) {
	const prefix = "endpointslice_"
	m.set(prefix+"port_name", p.Name, prefix+"port_protocol", p.Protocol, prefix+"port_app_protocol", p.AppProtocol,
		prefix+"endpoint_hostname", e.Hostname, prefix+"endpoint_node_name", e.NodeName, prefix+"endpoint_zone", e.Zone,
		prefix+"address_target_kind", e.TargetRef.Kind, prefix+"address_target_name", e.TargetRef.Name)
	if p.Port != 0 {
		m.set(prefix+"port", strconv.Itoa(p.Port))
	}
	for name, on := range e.Conditions {
		if on != nil {
			m.set(prefix+"endpoint_conditions_"+name, strconv.FormatBool(*on))
		}
	}
	for name, value := range e.DeprecatedTopology {
		m.set(prefix+"endpoint_topology_"+name, value, prefix+"endpoint_topology_present_"+name, "true")
	}
}

// backends collects the targets of endpoints or of an endpoint slice.
type backends struct {
	*scope
	shared  meta
	targets []meta
	served  map[*object][]int // the ports at which a pod is a target
}

// add returns a new target, with the labels of its node and its pod.
func (b *backends) add(e endpoint, host string, p port) meta {
	m, ref := b.shared.at(host, p.Port), e.TargetRef
	b.targets = append(b.targets, m)
	if ref.Kind == "Node" {
		e.NodeName = cmp.Or(e.NodeName, ref.Name)
	}
	m.describe(kindNode, b.find(kindNode, "", e.NodeName))
	pod := b.find(kindPod, ref.Namespace, ref.Name)
	if ref.Kind != "Pod" || pod == nil {
		return m
	}
	if b.served == nil {
		b.served = map[*object][]int{}
	}
	b.served[pod] = append(b.served[pod], p.Port)
	for _, own := range portsOf(pod) {
		if p.Port != 0 && own.ContainerPort == p.Port {
			own.describe(m)
		}
	}
	return b.describePod(m, pod)
}

// withOtherPorts returns the targets, and one for each port of their pods that the service does not expose.
func (b *backends) withOtherPorts() []meta {
	for pod, served := range b.served {
		for _, p := range portsOf(pod) {
			if pod.Status.PodIP != "" && p.ContainerPort != 0 && !slices.Contains(served, p.ContainerPort) {
				b.targets = append(b.targets, b.describePod(p.describe(b.shared.at(pod.Status.PodIP, p.ContainerPort)), pod))
			}
		}
	}
	return b.targets
}
