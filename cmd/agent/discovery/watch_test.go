package discovery

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
)

// A real API server cannot be made to expire a watch, or to end one, at a chosen moment.
func TestWatchResumesAndListsAgain(t *testing.T) {
	node := func(name, version string) string {
		return fmt.Sprintf(`{"metadata":{"name":%q,"resourceVersion":%q},"status":{"addresses":[{"type":"Hostname","address":"h"}]}}`, name, version)
	}
	targets := func(names ...string) string {
		var all []string
		for _, name := range names {
			all = append(all, fmt.Sprintf("{h, kubernetes_node_address_Hostname=h, kubernetes_node_name=%s, instance=%[1]s}", name))
		}
		return fmt.Sprint(all)
	}
	type exchange struct{ request, response string }
	script := make(chan exchange, 4)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		select {
		case next := <-script:
			if got := r.FormValue("continue") + r.FormValue("resourceVersion"); got != next.request {
				t.Errorf("got the request %s, want %q", r.URL, next.request)
			}
			switch next.response {
			case "throttled":
				w.Header().Set("Retry-After", "0")
				w.WriteHeader(http.StatusTooManyRequests)
			case "failed":
				w.WriteHeader(http.StatusBadGateway)
			default:
				fmt.Fprintln(w, next.response)
			}
		case <-r.Context().Done():
		}
	}))
	t.Cleanup(server.Close)
	s := start(t, &Kubernetes{Role: kindNode, Server: server.URL})
	script <- exchange{"", `{"metadata":{"resourceVersion":"1","continue":"page2"},"items":[` + node("a", "1") + `]}`}
	for _, failure := range []string{"throttled", "failed", `{"items":[`} {
		script <- exchange{"page2", failure}
	}
	script <- exchange{"page2", `{"metadata":{"resourceVersion":"1"},"items":[` + node("b", "1") + `]}`}
	await(t, s, targets("a", "b"), "<nil>")
	script <- exchange{"1", "throttled"}
	script <- exchange{"1", `{"type":"DELETED","object":` + node("a", "2") + "}\n" + `{"type":"BOOKMARK","object":{"metadata":{"resourceVersion":"3"}}}`}
	await(t, s, targets("b"), "<nil>")
	script <- exchange{"3", `{"type":"ERROR","object":{"status":"Failure","code":410}}`}
	script <- exchange{"", `{"metadata":{"resourceVersion":"9"},"items":[` + node("c", "8") + `]}`}
	await(t, s, targets("c"), "<nil>")
	script <- exchange{"9", `{"type":"ADDED","obj`}
	await(t, s, targets("c"), "/api/v1/nodes: ")
}

// No object may crash a role.
func FuzzEvents(f *testing.F) {
	f.Add(`{"type":"ADDED","object":{"spec":{"containers":[{"ports":[{"containerPort":1}]},{}],"rules":[{}],"ports":[{}]},"status":{"podIP":"a"},
		"subsets":[{"addresses":[{"targetRef":{"kind":"Pod"}}],"ports":[{"port":1}]}],"endpoints":[{"addresses":["a"],"conditions":{"ready":null}}],"ports":[null]}}`)
	f.Fuzz(func(t *testing.T, event string) {
		w := &watcher{mu: new(sync.Mutex), objects: map[objectID]*object{}}
		if _, err := w.apply([]byte(event)); err != nil && len(w.objects) > 0 {
			t.Errorf("an invalid event was applied: %v", err)
		}
		s := &scope{watchers: map[kind]*watcher{}}
		for role := range roles {
			s.watchers[role] = w
		}
		for role := range roles {
			s.targets(role)
		}
	})
}
