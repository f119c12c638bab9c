// Package excerpt quotes user input in error messages.
package excerpt

import "strings"

// Quote returns s in double quotes. It shortens s, because a field may have megabytes, and makes it valid UTF-8, because errors are sent in protobuf
// strings.
func Quote(s string) string {
	const most = 200 // bytes
	if len(s) > most {
		s = strings.ToValidUTF8(s[:most], "") + "..."
	}
	return `"` + strings.ToValidUTF8(s, "\ufffd") + `"`
}
