package catalog

import (
	"strconv"
	"strings"

	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// IsCompactedTopic reports whether a stream has cleanup.policy=compact. Tables are compacted differently, and do not count.
func IsCompactedTopic(def *internalv1.StreamDef) bool {
	if def == nil || len(def.Stream.PrimaryKey) > 0 || def.Stream.Log != 0 {
		return false
	}
	return hasPolicy(def, "compact")
}

// CompactsOnly reports whether a topic's cleanup.policy has compact without delete. Such a topic keeps the last record of each key whatever its retention is.
func CompactsOnly(def *internalv1.StreamDef) bool {
	return hasPolicy(def, "compact") && !hasPolicy(def, "delete")
}

func hasPolicy(def *internalv1.StreamDef, want string) bool {
	for policy := range strings.SplitSeq(def.GetConfigs()["cleanup.policy"], ",") {
		if strings.TrimSpace(policy) == want {
			return true
		}
	}
	return false
}

// Topic configs that control tiered storage, by Kafka's names. The stream options local_retention and archive set them.
const (
	ConfigLocalRetention      = "local.retention.ms"
	ConfigLocalRetentionBytes = "local.retention.bytes"
	ConfigArchive             = "remote.storage.enable"
	ConfigCopyDisabled        = "remote.log.copy.disable"
)

// Archivable reports whether a log can be uploaded. Tables, compacted topics and internal streams are rewritten or trimmed, and stay local.
func Archivable(def *internalv1.StreamDef) bool {
	return def != nil && !def.Internal && len(def.Stream.PrimaryKey) == 0 && def.Stream.Log == 0 && !IsCompactedTopic(def)
}

// Uploaded reports whether a log's new batches go to the archive, if the cluster has one.
func Uploaded(def *internalv1.StreamDef) bool {
	return Archivable(def) && !strings.EqualFold(def.Configs[ConfigArchive], "false") && !strings.EqualFold(def.Configs[ConfigCopyDisabled], "true")
}

// ConfigSealAfter is the topic config that the stream option seal_after sets.
const ConfigSealAfter = "millrace.seal.after.ms"

// SealAfter returns the age in microseconds from which all of a log's records are sealed. It is negative for never. Unless the age is explicit,
// records are sealed on demand.
func SealAfter(def *internalv1.StreamDef) (micros int64, explicit bool) {
	ms, err := strconv.ParseInt(def.GetConfigs()[ConfigSealAfter], 10, 64)
	return ms * 1000, err == nil
}

// NeverSealed reports whether a log has seal_after = 'never'.
func NeverSealed(def *internalv1.StreamDef) bool {
	micros, _ := SealAfter(def)
	return micros < 0
}
