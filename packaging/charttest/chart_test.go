// Package charttest checks the Helm chart with Helm's own code and Kubernetes' types. It is a module of its own, as both are large.
package charttest

import (
	"fmt"
	"io/fs"
	"os"
	"strings"
	"testing"

	"helm.sh/helm/v4/pkg/chart/common"
	"helm.sh/helm/v4/pkg/chart/common/util"
	"helm.sh/helm/v4/pkg/chart/v2/lint"
	"helm.sh/helm/v4/pkg/chart/v2/lint/support"
	"helm.sh/helm/v4/pkg/chart/v2/loader"
	"helm.sh/helm/v4/pkg/engine"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	"sigs.k8s.io/yaml"
)

const release = "../chart"

// render returns the objects of a release called db, by kind and name, read as strictly as the API server does when asked to: an unknown
// or doubled field is an error.
func render(t *testing.T, values string) (map[string]any, error) {
	t.Helper()
	chart, err := loader.Load(release)
	if err != nil {
		t.Fatal(err)
	}
	given, err := common.ReadValues([]byte(values))
	if err != nil {
		t.Fatal(err)
	}
	all, err := util.ToRenderValues(chart, given, common.ReleaseOptions{Name: "db", Namespace: "prod", IsInstall: true}, nil)
	if err != nil {
		t.Fatal(err)
	}
	files, err := engine.Render(chart, all)
	if err != nil {
		return nil, err
	}
	objects := map[string]any{}
	for name, text := range files {
		if !strings.HasSuffix(name, ".yaml") {
			continue
		}
		for _, part := range strings.Split(text, "\n---\n") {
			var about struct {
				Kind     string
				Metadata struct{ Name string }
			}
			if err := yaml.Unmarshal([]byte(part), &about); err != nil {
				t.Fatalf("%s: %v\n%s", name, err, part)
			}
			object := map[string]any{
				"StatefulSet": &appsv1.StatefulSet{}, "Service": &corev1.Service{}, "ServiceAccount": &corev1.ServiceAccount{}, "ConfigMap": &corev1.ConfigMap{},
				"PodDisruptionBudget": &policyv1.PodDisruptionBudget{}, "Role": &rbacv1.Role{}, "RoleBinding": &rbacv1.RoleBinding{},
			}[about.Kind]
			if err := yaml.UnmarshalStrict([]byte(part), object); err != nil {
				t.Fatalf("%s: %v\n%s", name, err, part)
			}
			objects[about.Kind+"/"+about.Metadata.Name] = object
		}
	}
	return objects, nil
}

func TestChart(t *testing.T) {
	for name, values := range map[string]string{
		"without certificates": "insecure: true",
		"with everything": `{certs: {secret: certs}, adminPassword: {secret: admin}, storage: {class: fast}, replicas: 5, serve: {memory: 2GiB, zone: a}, imagePullSecrets: [{name: pull}],
			podAnnotations: {a: b}, nodeSelector: {disk: ssd}, tolerations: [{key: db, operator: Exists}], service: {type: LoadBalancer, annotations: {a: b}},
			affinity: {nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [{matchExpressions: [{key: a, operator: Exists}]}]}}}}`,
	} {
		t.Run(name, func(t *testing.T) {
			objects, err := render(t, values)
			if err != nil {
				t.Fatal(err)
			}
			if len(objects) != 8 {
				t.Errorf("%d objects", len(objects))
			}
			set, ok := objects["StatefulSet/db-millrace"].(*appsv1.StatefulSet)
			if !ok || objects["Service/"+set.Spec.ServiceName] == nil || objects["ServiceAccount/"+set.Spec.Template.Spec.ServiceAccountName] == nil {
				t.Fatalf("the StatefulSet refers to what isn't there: %+v", set)
			}
			checkPod(t, set)
		})
	}
}

// checkPod finds ports and volumes that are named but not there.
func checkPod(t *testing.T, set *appsv1.StatefulSet) {
	c := set.Spec.Template.Spec.Containers[0]
	ports, volumes := map[string]bool{}, map[string]bool{}
	for _, p := range c.Ports {
		ports[p.Name] = true
	}
	for _, v := range set.Spec.Template.Spec.Volumes {
		volumes[v.Name] = true
	}
	for _, v := range set.Spec.VolumeClaimTemplates {
		volumes[v.Name] = true
	}
	for _, probe := range []*corev1.Probe{c.StartupProbe, c.LivenessProbe, c.ReadinessProbe} {
		if probe == nil || !ports[probe.HTTPGet.Port.StrVal] {
			t.Errorf("probe %+v", probe)
		}
	}
	for _, m := range c.VolumeMounts {
		if !volumes[m.Name] {
			t.Errorf("there is no volume %s for %s", m.Name, m.MountPath)
		}
	}
	for _, e := range c.Env {
		if e.Name == "MILLRACE_PEERS" {
			want := fmt.Sprintf("db-millrace-%d.db-millrace-peers.prod.svc.cluster.local:7071", *set.Spec.Replicas-1)
			if !strings.HasSuffix(e.Value, want) {
				t.Errorf("peers %s, want the last to be %s", e.Value, want)
			}
		}
	}
}

func TestOpenClusterMustBeWanted(t *testing.T) {
	if _, err := render(t, ""); err == nil || !strings.Contains(err.Error(), "certs.secret") {
		t.Fatalf("a cluster that anybody may command is made without a word: %v", err)
	}
}

func TestLint(t *testing.T) {
	dir := t.TempDir() + "/millrace" // Helm wants the chart's name
	if err := os.CopyFS(dir, os.DirFS(release).(fs.FS)); err != nil {
		t.Fatal(err)
	}
	for _, m := range lint.RunAll(dir, map[string]any{"insecure": true}, "prod").Messages {
		if m.Severity > support.InfoSev {
			t.Error(m)
		}
	}
}

func TestFlagsAndVolumes(t *testing.T) {
	objects, err := render(t, `{insecure: true, serve: {console-host: [a, b], max-readers: 1000000, pprof: true}, encryptionKey: {secret: master},
		extraEnv: [{name: A, value: b}], extraVolumes: [{name: tools, emptyDir: {}}], extraVolumeMounts: [{name: tools, mountPath: /tools}]}`)
	if err != nil {
		t.Fatal(err)
	}
	set := objects["StatefulSet/db-millrace"].(*appsv1.StatefulSet)
	checkPod(t, set)
	c := set.Spec.Template.Spec.Containers[0]
	const want = "--encryption-key-file=/etc/millrace/encryption/key --console-host=a --console-host=b --max-readers=1000000 --partitions=8 --pprof=true"
	if !strings.HasSuffix(strings.Join(c.Args, " "), want) || c.Env[len(c.Env)-1].Name != "A" || len(c.VolumeMounts) != 4 {
		t.Errorf("%v\n%v\n%v", c.Args, c.Env, c.VolumeMounts)
	}
}
