package catalog

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/proto/internalv1"
)

// Limits on rule files.
const (
	MaxRuleFileBytes = 1 << 20
	maxRuleBytes     = 8 << 20 // of all files
	maxRuleFileName  = 255
)

// RuleFile returns the index of the named rule file, or where it belongs.
func RuleFile(st *internalv1.ClusterState, name string) (at int, found bool) {
	return slices.BinarySearchFunc(st.RuleFiles, name, func(f *internalv1.RuleFileDef, name string) int { return cmp.Compare(f.Name, name) })
}

// CheckRules returns the error with which a state rejects a rule file. It does not parse the file.
func CheckRules(st *internalv1.ClusterState, c *internalv1.CreateRules) error {
	name, total := c.Def.GetName(), proto.Size(c.Def)
	for _, f := range st.RuleFiles {
		if f.Name != name {
			total += proto.Size(f)
		} else if !c.Replace {
			return fault.SQL(fault.Exists, "42710", "rule file %q already exists; use CREATE OR REPLACE RULES, or another name", name)
		}
	}
	switch size := len(c.Def.GetContent()); {
	case size > MaxRuleFileBytes:
		return fault.SQL(fault.TooLarge, "54000", "the rule file has %d bytes, but the limit is %d; split it", size, MaxRuleFileBytes)
	case total > maxRuleBytes:
		return fault.SQL(fault.TooLarge, "54000", "all rule files would have %d bytes, but the limit is %d; drop some first", total, maxRuleBytes)
	}
	return checkNameLength(name, maxRuleFileName)
}

func createRules(st *internalv1.ClusterState, files list[*internalv1.RuleFileDef], c *internalv1.CreateRules) error {
	if err := CheckRules(st, c); err != nil {
		return err
	}
	if at, found := RuleFile(st, c.Def.Name); found {
		files.put(at, proto.CloneOf(c.Def))
	} else {
		files.insert(at, proto.CloneOf(c.Def))
	}
	return nil
}

func dropRules(st *internalv1.ClusterState, files list[*internalv1.RuleFileDef], res *internalv1.CommandResult, c *internalv1.DropRules) error {
	at, found := RuleFile(st, c.Name)
	if !found {
		return reportMissing(res, "rule file", c.Name, c.IfExists)
	}
	files.remove(at)
	return nil
}
