package sample

import (
	"cmp"
	"encoding/json"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/prometheus/otlptranslator"
	"github.com/prometheus/prometheus/model/labels"
)

const nameLabel = "__name__"

// MetadataLabel is the only label of a series that describes a metric. Its value is a Metadata in JSON.
const MetadataLabel = "__metadata__"

// Metadata describes a metric.
type Metadata struct {
	Name string `json:"name,omitempty"`
	Type string `json:"type"`
	Help string `json:"help"`
	Unit string `json:"unit"`
}

// Series returns the labels under which PromQL sees the samples of a key, which are empty if it does not see them. native reports that the samples
// have a Point.Histogram. The companion, unless it is empty, is a series that has the value 1 whenever this one has a sample: OpenTelemetry's
// target_info, or the metric's description.
func (k *Key) Series(native bool) (series, companion labels.Labels) {
	name := string(k.Name)
	if native {
		name = strings.TrimSuffix(name, "_count")
	}
	switch {
	case k.Derived:
		return series, companion
	case k.OTLP || k.hasSource():
		return k.otlpSeries(name, native)
	case len(k.Help) > 0:
		text, _ := json.Marshal(k.Metadata(k.Help)) // strings cannot fail
		companion = labels.FromStrings(MetadataLabel, string(text))
	}
	all := append(make([]labels.Label, 0, 16), labels.Label{Name: nameLabel, Value: name})
	eachMember(k.Labels, func(name, value string) {
		if name != nameLabel && name != "" {
			all = append(all, labels.Label{Name: name, Value: value})
		}
	})
	return labels.New(slices.DeleteFunc(all, func(l labels.Label) bool { return l.Value == "" })...), companion
}

// Metadata describes the metric of a key that is not OpenTelemetry's.
func (k *Key) Metadata(help []byte) Metadata {
	family, _ := k.splitName(string(k.Name), false)
	return Metadata{family, string(k.Type), string(help), string(k.Unit)}
}

// splitName separates the name of a histogram or summary from the suffix of one of its series.
func (k *Key) splitName(name string, native bool) (family, suffix string) {
	var suffixes []string
	switch typ := string(k.Type); {
	case native:
	case strings.HasSuffix(typ, "histogram"):
		suffixes = []string{"_count", "_sum", "_bucket", "_min", "_max"}
	case typ == "summary" && !strings.Contains(string(k.Labels), `"quantile":`):
		suffixes = []string{"_count", "_sum"}
	}
	for _, suffix := range suffixes {
		if family, ok := strings.CutSuffix(name, suffix); ok {
			return family, suffix
		}
	}
	return name, ""
}

// OTLPName returns Prometheus's name for an OpenTelemetry metric that has the key's type and unit, or "" if it has none.
func (k *Key) OTLPName(name string) string {
	metric := otlptranslator.Metric{Name: name, Unit: string(k.Unit)}
	switch {
	case string(k.Type) == "counter":
		metric.Type = otlptranslator.MetricTypeMonotonicCounter
	case string(k.Type) == "gauge" && !k.UpDown:
		metric.Type = otlptranslator.MetricTypeGauge
	}
	namer := otlptranslator.NewMetricNamer("", otlptranslator.UnderscoreEscapingWithSuffixes)
	name, err := namer.Build(metric)
	if err != nil {
		return ""
	}
	return name
}

// otlpSeries is Series by the rules of Prometheus's OTLP receiver with its default settings.
func (k *Key) otlpSeries(name string, native bool) (series, info labels.Labels) {
	family, suffix := k.splitName(name, native)
	if family = k.OTLPName(family); family == "" || suffix == "_min" || suffix == "_max" {
		return series, info
	}
	var attributes, resource []labels.Label
	eachMember(k.Labels, func(name, value string) {
		if name == "le" && suffix == "_bucket" || name == "quantile" && string(k.Type) == "summary" {
			if bound, err := strconv.ParseFloat(value, 64); err == nil && !math.IsInf(bound, 0) {
				value = strconv.FormatFloat(bound, 'f', -1, 64)
			}
		}
		attributes = append(attributes, labels.Label{Name: name, Value: value})
	})
	job, instance := string(k.Service), ""
	if len(k.Resource) == 0 { // as in the agent's records, whose series only the host tells apart
		instance = string(k.Host)
	}
	eachMember(k.Resource, func(name, value string) {
		switch {
		case name == "service.namespace" && job != "":
			job = value + "/" + job
		case name == "service.instance.id":
			instance = value
		case name != "service.name" && name != "service.namespace" && !strings.HasPrefix(name, "otel.scope."):
			resource = append(resource, labels.Label{Name: name, Value: value})
		}
	})
	if len(resource) > 0 && job+instance != "" {
		info = otlpLabels("target_info", job, instance, resource)
	}
	return otlpLabels(family+suffix, job, instance, attributes), info
}

// otlpLabels translates attributes. It joins the values of those whose names become equal.
func otlpLabels(metric, job, instance string, attributes []labels.Label) labels.Labels {
	namer := otlptranslator.LabelNamer{PreserveMultipleUnderscores: true}
	slices.SortFunc(attributes, func(a, b labels.Label) int { return cmp.Compare(a.Name, b.Name) })
	all := map[string]string{}
	for _, a := range attributes {
		name, err := namer.Build(a.Name)
		switch {
		case err != nil: // without the label, different series would merge
			name = cmp.Or(a.Name, "key")
		case strings.HasPrefix(name, "_") && !strings.HasPrefix(name, "__"):
			name = "key" + name
		}
		if all[name] != "" {
			a.Value = all[name] + ";" + a.Value
		}
		all[name] = a.Value
	}
	all[nameLabel], all["job"], all["instance"] = metric, cmp.Or(job, all["job"]), cmp.Or(instance, all["instance"])
	return labels.FromMap(all).WithoutEmpty()
}
