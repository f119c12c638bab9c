package discovery

import "net/url"

// kind is a kind of Kubernetes object, by its name in roles and meta labels.
type kind string

const (
	kindPod        kind = "pod"
	kindService    kind = "service"
	kindEndpoints  kind = "endpoints"
	kindSlice      kind = "endpointslice"
	kindIngress    kind = "ingress"
	kindNode       kind = "node"
	kindNamespace  kind = "namespace"
	kindReplicaSet kind = "replicaset"
	kindJob        kind = "job"
)

// path returns the route of the objects in a namespace, or in all if it is empty.
func (k kind) path(namespace string) string {
	group, plural := "/api/v1/", string(k)+"s"
	switch k {
	case kindNode, kindNamespace:
		namespace = ""
	case kindEndpoints:
		plural = "endpoints"
	case kindSlice:
		group = "/apis/discovery.k8s.io/v1/"
	case kindIngress:
		group, plural = "/apis/networking.k8s.io/v1/", "ingresses"
	case kindReplicaSet:
		group = "/apis/apps/v1/"
	case kindJob:
		group = "/apis/batch/v1/"
	}
	if namespace != "" {
		group += "namespaces/" + url.PathEscape(namespace) + "/"
	}
	return group + plural
}

// object has the fields that discovery reads, of all kinds together.
type object struct {
	Metadata struct {
		Name, Namespace, UID, ResourceVersion string
		Labels, Annotations                   map[string]string
		OwnerReferences                       []reference
	}
	Spec struct {
		NodeName                   string // of a pod
		Containers, InitContainers []container

		Type, ClusterIP, ExternalName, LoadBalancerIP, IPFamilyPolicy string // of a service
		IPFamilies                                                    []string
		Ports                                                         []port

		IngressClassName string // of an ingress
		TLS              []struct{ Hosts []string }
		Rules            []struct {
			Host string
			HTTP struct{ Paths []struct{ Path string } }
		}

		ProviderID string // of a node
	}
	Status struct {
		Conditions []struct{ Type, Status string }

		Phase, PodIP, HostIP                     string // of a pod
		ContainerStatuses, InitContainerStatuses []struct{ Name, ContainerID string }

		LoadBalancer struct{ Ingress []struct{ IP string } } // of a service

		Addresses       []struct{ Type, Address string } // of a node
		DaemonEndpoints struct{ KubeletEndpoint port }
	}

	Subsets []struct { // of endpoints
		Addresses, NotReadyAddresses []endpoint
		Ports                        []port
	}

	AddressType string // of an endpoint slice
	Endpoints   []endpoint
	Ports       []port
}

type reference struct {
	Kind, Namespace, Name string
	Controller            bool
}

type container struct {
	Name, Image string
	Ports       []port
}

type port struct {
	Name, Protocol, AppProtocol string
	Port, ContainerPort         int
}

// endpoint is an address of endpoints, or an element of an endpoint slice.
type endpoint struct {
	Hostname, NodeName string
	TargetRef          reference

	IP string // only in endpoints

	Addresses          []string // only in a slice
	Zone               string
	Conditions         map[string]*bool
	DeprecatedTopology map[string]string
}

func (o *object) id() objectID { return objectID{o.Metadata.Namespace, o.Metadata.Name} }

// controller returns the owner that manages an object. It is empty if there is none, or no object.
func (o *object) controller() reference {
	if o != nil {
		for _, owner := range o.Metadata.OwnerReferences {
			if owner.Controller {
				return owner
			}
		}
	}
	return reference{}
}
