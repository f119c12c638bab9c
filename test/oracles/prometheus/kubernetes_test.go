package prometheus

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/common/config"
	"go.yaml.in/yaml/v3"

	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/systems"
)

// kubernetes is the administrator of an API server.
type kubernetes struct {
	*systems.Server
	client *http.Client
}

func (k kubernetes) request(t *testing.T, method, path string, object any) {
	t.Helper()
	body, err := json.Marshal(object)
	must(t, err)
	req, err := http.NewRequest(method, k.Get("KUBERNETES_URL")+path, bytes.NewReader(body))
	must(t, err)
	if req.Header.Set("Content-Type", "application/json"); method == http.MethodPatch {
		req.Header.Set("Content-Type", "application/merge-patch+json")
	}
	resp, err := k.client.Do(req)
	must(t, err)
	defer resp.Body.Close()
	if text, _ := io.ReadAll(resp.Body); resp.StatusCode >= 300 {
		t.Fatalf("%s %s: %s", method, path, text)
	}
}

// create creates the objects of a list, and sets their status as their controllers would.
func (k kubernetes) create(t *testing.T, list string) {
	t.Helper()
	var objects []map[string]any
	must(t, yaml.Unmarshal([]byte(list), &objects))
	for _, o := range objects {
		path := o["at"].(string)
		delete(o, "at")
		if k.request(t, http.MethodPost, path, o); o["status"] != nil {
			k.request(t, http.MethodPatch, fmt.Sprint(path, "/", o["metadata"].(map[string]any)["name"], "/status"), map[string]any{"status": o["status"]})
		}
	}
}

// The jobs keep every meta label and the discovered address as labels, and then scrape a local exporter instead of that address.
func TestSystemKubernetesAsInPrometheus(t *testing.T) {
	k, dir := kubernetes{Server: systems.Start(t, "kubernetes")}, t.TempDir()
	server, ca := k.Get("KUBERNETES_URL"), k.Get("KUBERNETES_CA")
	var err error
	k.client, err = config.NewClientFromConfig(config.HTTPClientConfig{BearerToken: "admin", TLSConfig: config.TLSConfig{CAFile: ca}}, "test", config.WithKeepAlivesDisabled())
	must(t, err)
	objects, err := os.ReadFile("testdata/kubernetes.yml")
	must(t, err)
	k.create(t, string(objects))
	certificate, err := os.ReadFile(ca)
	must(t, err)
	writeFile(t, dir, "token", "agent")
	direct := fmt.Sprintf("api_server: %q, tls_config: {ca_file: %q}, authorization: {credentials: agent}", server, ca)
	kubeconfig := "kubeconfig_file: " + writeFile(t, dir, "kubeconfig", fmt.Sprintf(`{current-context: c, contexts: [{name: c, context: {cluster: k, user: u}}],
clusters: [{name: k, cluster: {server: %q, certificate-authority-data: %s}}], users: [{name: u, user: {tokenFile: token}}]}`, server, base64.StdEncoding.EncodeToString(certificate)))

	address, _ := exporter(t, "m 1\n")
	settings := []string{
		"role: pod, namespaces: {names: [other, absent]}, " + direct,
		"role: pod, attach_metadata: {node: true}, selectors: [{role: node, field: metadata.name=n1}, {role: pod, label: app.kubernetes.io/name=web}], " + direct,
		"role: endpoints, selectors: [{role: pod, label: absent}], " + direct,
		"role: pod, attach_metadata: {deployment: true, job: true, cronjob: true}, " + direct,
	}
	for _, role := range []string{"node", "pod", "service", "endpoints", "endpointslice", "ingress"} {
		settings = append(settings, "role: "+role+", "+kubeconfig, "role: "+role+", attach_metadata: {node: true, namespace: true}, "+direct)
	}
	text := "global: {scrape_interval: 1s}\nscrape_configs:\n"
	for i, s := range settings {
		text += fmt.Sprintf(`- {job_name: j%d, kubernetes_sd_configs: [{%s}], relabel_configs: [{action: labelmap, regex: "__meta_kubernetes_(.+)"},
   {source_labels: [__address__], target_label: address}, {target_label: __address__, replacement: %q}]}`+"\n", i, s, address)
	}
	n := process.Start(t)
	got := run(process.Binary(t), "agent", "check", "--addr", n.GRPC, "--data", dir, "--scrape", writeFile(t, dir, "prometheus.yml", text))
	if !strings.Contains(got, `User "agent" cannot list resource "pods"`) {
		t.Errorf("without privileges: %s", got)
	}
	startAgent(t, n, text)
	k.create(t, `[{at: /apis/rbac.authorization.k8s.io/v1/clusterrolebindings, metadata: {name: agent},
		roleRef: {kind: ClusterRole, name: discovery}, subjects: [{kind: User, name: agent}]}]`)
	reference, _, _ := startPrometheus(t, text)
	reference.await(t, "count(count by (job) (up))", fmt.Sprint(len(settings)))
	same := func(query, want string) {
		t.Helper()
		reference.await(t, query, want)
		process.Eventually(t, func() error {
			own, theirs := strings.Split(api(n.HTTP).query("up"), "; "), strings.Split(reference.query("up"), "; ")
			without := func(a, b []string) string {
				return strings.Join(slices.DeleteFunc(slices.Clone(a), func(s string) bool { return slices.Contains(b, s) }), "\n")
			}
			if !slices.Equal(own, theirs) {
				return fmt.Errorf("only in Millrace:\n%s\nonly in Prometheus:\n%s", without(own, theirs), without(theirs, own))
			}
			return nil
		})
	}
	same(`count(up{job="j6"})`, "6")

	k.request(t, http.MethodPatch, "/api/v1/namespaces/shop/pods/pending/status", json.RawMessage(`{"status": {"podIP": "203.0.113.2"}}`))
	k.request(t, http.MethodPatch, "/api/v1/namespaces/shop/services/web", json.RawMessage(`{"metadata": {"labels": {"tier": "back"}}}`))
	same(`count(up{job="j6"})`, "8")

	must(t, k.Kill())
	api(n.HTTP).awaitList(t, "jobs", "health targets", "down 2", "scrapePool", "j4")
	must(t, k.Restart())
	k.request(t, http.MethodDelete, "/api/v1/namespaces/shop/pods/pending", struct{}{})
	same(`count(up{job="j6"})`, "6")
	awaitRows(t, n, "SELECT count(*) FROM metrics WHERE value IS NULL AND labels->>'job' = 'j4'", "0") // the outage has ended no series
}
