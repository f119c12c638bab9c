package coordinator

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

func TestCatalogSizeLimit(t *testing.T) {
	n := newTestNode(t, "n1", nil).start()
	n.waitReady()
	st, text := proto.CloneOf(n.State()), strings.Repeat("x", 1<<20)
	grow := func(mebibytes int) {
		for range mebibytes { // the views share their text, so the test needs little memory
			st.PlainViews = append(st.PlainViews, &internalv1.PlainViewDef{Id: st.NextObjectId, Name: fmt.Sprint("v", len(st.PlainViews)), Sql: text})
			st.NextObjectId++
		}
	}
	l := &leadership{c: &Coordinator{fsm: &fsm{}}}
	l.c.fsm.state.Store(st)
	define := func(name string, bytes int) error {
		view := &internalv1.CreatePlainView{Def: &internalv1.PlainViewDef{Name: name, Sql: text[:bytes]}, Replace: true}
		return l.tryOut(&internalv1.Command{Version: catalog.CurrentVersion, Op: &internalv1.Command_CreatePlainView{CreatePlainView: view}})
	}

	grow(127)
	if err := define("fits", 900<<10); err != nil {
		t.Errorf("below 128 MiB: %v", err)
	}
	if err := define("exceeds", 1<<20); !errors.Is(err, fault.Of(fault.TooLarge)) || !strings.Contains(err.Error(), "128 MiB") {
		t.Errorf("above 128 MiB: %v", err)
	}
	grow(3)
	if err := define("v0", 100<<10); err != nil {
		t.Errorf("a change that shrinks an oversized catalog: %v", err)
	}
}
