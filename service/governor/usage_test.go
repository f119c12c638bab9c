package governor

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/internal/resource"
	"github.com/millrace/millrace/views"
)

// oneView reports the usage of a view that may be dormant.
type oneView struct {
	Views
	usage   views.Usage
	dormant bool
}

func (v *oneView) Usages() []views.Usage { return []views.Usage{v.usage} }

func (v *oneView) ActiveUsages() []views.Usage {
	if v.dormant {
		return nil
	}
	return v.Usages()
}

func TestUsageOfDormantView(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := &oneView{usage: views.Usage{View: 1, Usage: resource.Usage{CPU: 8 * time.Second}, DiskBytes: 1000}}
		s := New(Deps{Views: v, Resources: resource.NewGovernor(resource.Config{}), ProcessCPU: func() time.Duration { return 0 }})
		for range 4 {
			s.takeSample(disk{}, 0)
			v.dormant = true
			time.Sleep(time.Second)
		}
		if u := s.LocalUsage().Views[0]; u.CpuUs != 8e6 || u.Cores != 0 || u.GrowthBytes != 0 {
			t.Errorf("the dormant view has the usage %v", u)
		}
		time.Sleep(2 * time.Second) // the older sample is now four seconds old
		v.dormant, v.usage.CPU, v.usage.DiskBytes = false, 10*time.Second, 1400
		if u := s.LocalUsage().Views[0]; u.CpuUs != 10e6 || u.Cores != 0.5 || u.GrowthBytes != 100 {
			t.Errorf("after two seconds of work, the view has the usage %v", u)
		}
	})
}
