package catalog

import (
	"testing"

	"github.com/millrace/millrace/internal/resource"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

func stateWithView(t *testing.T) (*accessSteps, uint64) {
	a := &accessSteps{t: t, st: &internalv1.ClusterState{Version: CurrentVersion, ClusterId: "c", PartitionCount: 1, NextObjectId: 1}}
	a.ok(0, commandOf(&internalv1.CreateView{Def: &internalv1.ViewDef{Name: "v"}}))
	return a, a.st.Views[0].Id
}

// A node's decision names the run that it was based on, so a late one cannot undo what a user did since.
func TestStaleDecisionsAreIgnored(t *testing.T) {
	a, id := stateWithView(t)
	pause := func(cause internalv1.ViewPause_Cause) *internalv1.ControlView {
		return &internalv1.ControlView{Id: id, Action: &internalv1.ControlView_Pause{Pause: &internalv1.ViewPause{Cause: cause}}}
	}
	resume := func() *internalv1.ControlView {
		return &internalv1.ControlView{Id: id, Action: &internalv1.ControlView_Resume{Resume: true}}
	}
	decided := func(c *internalv1.ControlView) *internalv1.ControlView {
		c.Run, c.CreatedTick = new(a.st.Views[0].Run), a.st.Views[0].CreatedTick
		return c
	}
	step := func(c *internalv1.ControlView, want internalv1.ViewPause_Cause) {
		t.Helper()
		if a.ok(0, commandOf(c)); a.st.Views[0].Pause.GetCause() != want {
			t.Errorf("after %v, the pause is %v", c, a.st.Views[0].Pause)
		}
	}
	forMemory := decided(pause(internalv1.ViewPause_CAUSE_MEMORY))
	step(forMemory, internalv1.ViewPause_CAUSE_MEMORY)
	limitRaised := decided(resume())
	step(pause(internalv1.ViewPause_CAUSE_STATEMENT), internalv1.ViewPause_CAUSE_STATEMENT)
	step(limitRaised, internalv1.ViewPause_CAUSE_STATEMENT)
	step(decided(pause(internalv1.ViewPause_CAUSE_DISK_LOW)), internalv1.ViewPause_CAUSE_STATEMENT)
	step(resume(), 0)
	step(forMemory, 0)

	late := decided(pause(internalv1.ViewPause_CAUSE_MEMORY))
	a.ok(0, commandOf(&internalv1.DropObjects{Names: []string{"v"}}))
	a.ok(0, commandOf(late))
	a.refused(sqlInUse, commandOf(resume()))
}

func TestAsideKeysAreFencedAndBounded(t *testing.T) {
	a, id := stateWithView(t)
	setAside := func(epoch uint64) *internalv1.ViewDef {
		a.ok(0, commandOf(&internalv1.ControlView{Id: id, Key: &internalv1.AsideKey{}, Epoch: epoch, Action: &internalv1.ControlView_SetAside{SetAside: "too large"}}))
		return a.st.Views[0]
	}
	a.st.Partitions = []*internalv1.PartitionConfig{{Epoch: 2}}
	if def := setAside(1); def.Incomplete != "" || len(def.AsideKeys) > 0 {
		t.Errorf("a former primary has set a key aside: %v", def)
	}
	for i := 1; i <= MaxAsideKeys+1; i++ {
		if def := setAside(2); def.Incomplete == "" || len(def.AsideKeys) != min(i, MaxAsideKeys) {
			t.Fatalf("after %d keys: %v", i, def)
		}
	}
}

func TestResourceGroups(t *testing.T) {
	a, id := stateWithView(t)
	const create, alter, drop = internalv1.ChangeResourceGroup_ACTION_CREATE, internalv1.ChangeResourceGroup_ACTION_ALTER, internalv1.ChangeResourceGroup_ACTION_DROP
	change := func(action internalv1.ChangeResourceGroup_Action, name string, limits map[string]int64) *internalv1.Command {
		return commandOf(&internalv1.ChangeResourceGroup{Action: action, Name: name, Limits: limits})
	}
	move := func(group string) *internalv1.Command {
		return commandOf(&internalv1.ControlView{Id: id, Action: &internalv1.ControlView_ResourceGroup{ResourceGroup: group}})
	}
	a.refused(sqlNoObject, move("g"))
	a.refused(sqlNoObject, change(alter, "g", nil))
	a.refused("42710", change(create, resource.DefaultGroup, nil))
	a.refused(sqlReserved, change(drop, resource.DefaultGroup, nil))
	a.refused("22023", change(create, "g", map[string]int64{resource.OptionMemoryShare: 101}))
	a.refused("22023", change(create, "g", map[string]int64{"speed": 1}))

	a.ok(0, change(create, "g", map[string]int64{resource.OptionCPUWeight: 5, resource.OptionCursors: 2}))
	a.ok(0, change(alter, "g", map[string]int64{resource.OptionCursors: 0, resource.OptionStatements: 3}))
	if got := ResourceGroup(a.st, "g").Limits; len(got) != 2 || got[resource.OptionCPUWeight] != 5 || got[resource.OptionStatements] != 3 {
		t.Errorf("the limits are %v", got)
	}
	a.ok(0, move("g"))
	a.refused(sqlDependents, change(drop, "g", nil))
	a.ok(0, move(""))
	a.ok(0, change(drop, "g", nil))
	a.refused(sqlNoObject, change(drop, "g", nil))
}
