package syntax

import (
	"math"
	"strconv"
	"strings"

	"github.com/millrace/millrace/internal/fault"
)

// OptionResourceGroup is the option of a view, and the parameter of a role, that names its resource group.
const OptionResourceGroup = "resource_group"

// ChangeResourceGroup is CREATE, ALTER or DROP RESOURCE GROUP.
type ChangeResourceGroup struct {
	Base
	Verb     string // CREATE, ALTER or DROP
	Name     string
	Optional bool             // IF NOT EXISTS or IF EXISTS
	Limits   map[string]int64 // by option; 0 resets it
}

// ViewAction is what a ControlView does.
type ViewAction uint8

// The actions of ControlView.
const (
	PauseView ViewAction = iota
	ResumeView
	SetViewGroup
)

// ControlView is ALTER MATERIALIZED VIEW | ALERT [IF EXISTS] name PAUSE | RESUME | SET (resource_group = name) | RESET (resource_group).
type ControlView struct {
	Base
	Kind     ObjectKind // ObjectView or ObjectAlert
	Name     string
	IfExists bool
	Action   ViewAction
	Group    string // of SetViewGroup; empty for RESET
}

// ByteSize parses a number of bytes with an optional unit, such as 8MB. Units are powers of 1,024.
func ByteSize(text string) (int64, error) {
	units := []struct {
		suffix string
		factor int64
	}{{"kb", 1 << 10}, {"mb", 1 << 20}, {"gb", 1 << 30}, {"tb", 1 << 40}, {"kib", 1 << 10}, {"mib", 1 << 20}, {"gib", 1 << 30}, {"tib", 1 << 40}, {"b", 1}, {"", 1}}
	lower := strings.ToLower(strings.TrimSpace(text))
	for _, u := range units {
		digits, ok := strings.CutSuffix(lower, u.suffix)
		if !ok {
			continue
		}
		n, err := strconv.ParseInt(strings.TrimSpace(digits), 10, 64)
		if err == nil && n >= 0 && n <= math.MaxInt64/u.factor {
			return n * u.factor, nil
		}
	}
	return 0, fault.SQL(fault.Invalid, "22023", "%q is not a number of bytes, such as 65536 or 8MB", text)
}
