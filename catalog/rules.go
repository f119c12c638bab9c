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

func (a *application) createRules(c *internalv1.CreateRules) error {
	if err := CheckRules(a.st, c); err != nil {
		return err
	}
	at, found := RuleFile(a.st, c.Def.Name)
	if a.st.RuleFiles = slices.Clone(a.st.RuleFiles); !found {
		a.st.RuleFiles = slices.Insert(a.st.RuleFiles, at, nil)
	}
	a.st.RuleFiles[at], a.changed = proto.CloneOf(c.Def), true
	return nil
}

func (a *application) dropRules(c *internalv1.DropRules) error {
	at, found := RuleFile(a.st, c.Name)
	if !found {
		return a.reportMissing("rule file", c.Name, c.IfExists)
	}
	a.st.RuleFiles, a.changed = slices.Delete(slices.Clone(a.st.RuleFiles), at, at+1), true
	return nil
}
