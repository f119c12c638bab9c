package httpingest

import (
	"cmp"
	"encoding/json"
	"net"
	"net/http"
	"net/url"
)

// elasticNodes returns the node list with which clients replace their configured hosts. Its one node has the address that the client used, because
// no other address is known to be reachable through the client's proxies and load balancers.
func elasticNodes(r *http.Request) []byte {
	u, port := url.URL{Host: r.Host}, "80"
	if r.TLS != nil || r.Header.Get("X-Forwarded-Proto") == "https" {
		port = "443"
	}
	address := net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), port))
	type object = map[string]any
	body, _ := json.Marshal(object{ // strings and numbers always marshal
		"_nodes": object{"total": 1, "successful": 1, "failed": 0}, "cluster_name": "millrace",
		"nodes": object{address: object{
			"name": "millrace", "host": u.Hostname(), "version": versionFor(r.UserAgent()), "roles": []string{"data", "ingest", "master"}, "attributes": object{},
			"http": object{"publish_address": address, "bound_address": []string{address}},
		}},
	})
	return body
}
