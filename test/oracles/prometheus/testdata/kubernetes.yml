# The objects of TestSystemKubernetesAsInPrometheus, each with the route of its collection. Their addresses are reserved for documentation.
- at: /api/v1/namespaces
  metadata: {name: shop, labels: {team: sales}, annotations: {example.com/owner: ann}}
- at: /api/v1/namespaces
  metadata: {name: other}
- at: /apis/rbac.authorization.k8s.io/v1/clusterroles
  metadata: {name: discovery}
  rules: [{apiGroups: ['*'], resources: ['*'], verbs: [list, watch]}]
- at: /api/v1/nodes
  metadata: {name: n1, labels: {topology.kubernetes.io/zone: a}, annotations: {note: first}}
  spec: {providerID: 'test://n1'}
  status:
    addresses: [{type: Hostname, address: n1}, {type: InternalIP, address: 198.51.100.1}, {type: InternalIP, address: 198.51.100.2}]
    daemonEndpoints: {kubeletEndpoint: {Port: 10250}}
    conditions: [{type: Ready, status: 'True'}, {type: MemoryPressure, status: 'False'}]
- at: /api/v1/nodes
  metadata: {name: n2}
  status: {addresses: [{type: Hostname, address: n2}, {type: ExternalDNS, address: n2.test}], daemonEndpoints: {kubeletEndpoint: {Port: 10250}}}
- at: /api/v1/nodes
  metadata: {name: no-address}
- at: /apis/apps/v1/namespaces/shop/replicasets
  metadata: {name: web-1, ownerReferences: [{apiVersion: apps/v1, kind: Deployment, name: web, uid: '1', controller: true}]}
  spec: {selector: {matchLabels: {a: b}}, template: {metadata: {labels: {a: b}}, spec: {containers: [{name: c, image: i}]}}}
- at: /apis/batch/v1/namespaces/other/jobs
  metadata: {name: report-1, ownerReferences: [{apiVersion: batch/v1, kind: CronJob, name: report, uid: '2', controller: true}]}
  spec: {template: {spec: {restartPolicy: Never, containers: [{name: c, image: i}]}}}
- at: /api/v1/namespaces/shop/pods
  metadata:
    name: web-1-a
    labels: {app.kubernetes.io/name: web, empty: ''}
    annotations: {prometheus.io/scrape: 'true'}
    ownerReferences: [{apiVersion: v1, kind: ConfigMap, name: c, uid: '3'}, {apiVersion: apps/v1, kind: ReplicaSet, name: web-1, uid: '4', controller: true}]
  spec:
    nodeName: n1
    containers:
    - {name: app, image: 'web:1', ports: [{name: http, containerPort: 8080}, {containerPort: 9090, protocol: UDP}]}
    - {name: no-ports, image: 'log:1'}
    initContainers: [{name: proxy, image: 'proxy:1', restartPolicy: Always, ports: [{name: admin, containerPort: 15000}]}]
  status:
    {phase: Running, podIP: 203.0.113.1, hostIP: 198.51.100.1, conditions: [{type: Ready, status: 'True'}],
     containerStatuses: [{name: app, containerID: 'test://1'}], initContainerStatuses: [{name: proxy, containerID: 'test://2'}]}
- at: /api/v1/namespaces/shop/pods
  metadata: {name: pending}
  spec: {containers: [{name: app, image: 'web:1', ports: [{containerPort: 8080}, {containerPort: 8081}]}]}
- at: /api/v1/namespaces/other/pods
  metadata: {name: report-1-a, ownerReferences: [{apiVersion: batch/v1, kind: Job, name: report-1, uid: '5', controller: true}]}
  spec: {nodeName: n2, containers: [{name: a, image: i}, {name: b, image: i, ports: [{containerPort: 80}]}]}
  status: {podIP: '2001:db8:1::1'}
- at: /api/v1/namespaces/shop/services
  metadata: {name: web, labels: {tier: front}, annotations: {prometheus.io/port: '8080'}}
  spec: {type: LoadBalancer, ipFamilyPolicy: RequireDualStack, ports: [{name: http, port: 80}, {name: dns, port: 53, protocol: UDP}]}
  status: {loadBalancer: {ingress: [{ip: 198.51.100.8}, {hostname: lb.test}, {ip: 198.51.100.9}]}}
- at: /api/v1/namespaces/other/services
  metadata: {name: outside}
  spec: {type: ExternalName, externalName: db.test, ports: [{port: 5432}]}
- at: /api/v1/namespaces/shop/endpoints
  metadata: {name: web, labels: {own: label}}
  subsets:
  - addresses:
    - {ip: 203.0.113.1, hostname: a, nodeName: n1, targetRef: {kind: Pod, namespace: shop, name: web-1-a}}
    - {ip: 198.51.100.2, targetRef: {kind: Node, name: n2}}
    notReadyAddresses: [{ip: 203.0.113.2, targetRef: {kind: Pod, namespace: shop, name: pending}}, {ip: 203.0.113.3}]
    ports: [{name: http, port: 8080}, {name: undeclared, port: 7070}]
- at: /apis/discovery.k8s.io/v1/namespaces/shop/endpointslices
  metadata: {name: web-4, labels: {kubernetes.io/service-name: web}}
  addressType: IPv4
  ports: [{name: http, port: 8080, appProtocol: h2c}, {name: any}]
  endpoints:
  - {addresses: [203.0.113.1], hostname: a, nodeName: n1, zone: a, conditions: {ready: true, serving: true, terminating: false}, targetRef: {kind: Pod, namespace: shop, name: web-1-a}}
  - {addresses: [203.0.113.4, 203.0.113.5], targetRef: {kind: Node, name: n2}}
- at: /apis/discovery.k8s.io/v1/namespaces/shop/endpointslices
  metadata: {name: web-6, labels: {kubernetes.io/service-name: web}}
  addressType: IPv6
  ports: [{port: 8080}]
  endpoints: [{addresses: ['2001:db8:1::2']}]
- at: /apis/networking.k8s.io/v1/namespaces/shop/ingresses
  metadata: {name: web, labels: {public: 'yes'}}
  spec:
    ingressClassName: edge
    tls: [{hosts: ['*.shop.test', exact.test]}]
    rules:
    - {host: www.shop.test, http: {paths: [{path: /a, pathType: Prefix, backend: &web {service: {name: web, port: {number: 80}}}}, {pathType: ImplementationSpecific, backend: *web}]}}
    - {host: a.b.shop.test}
    - {host: exact.test}
