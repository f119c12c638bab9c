package browser

import (
	"context"
	"slices"
	"testing"
)

func (s *site) rehearsal(t *testing.T, browser context.Context, axe string) {
	s.exec(t, "CREATE TABLE levels (tank TEXT PRIMARY KEY, level INT)", "CREATE ALERT overflow WITH (notify = '') AS SELECT tank FROM levels WHERE level > 90",
		"INSERT INTO levels VALUES ('north', 85), ('<b>south', 0)", "UPDATE levels SET level = 95 WHERE tank = 'north'", "UPDATE levels SET level = 85")
	defer s.exec(t, "DROP TABLE levels CASCADE")
	b := s.tab(t, browser)
	b.open("/sql")
	b.write("CREATE ALERT overflow WITH (notify = '') AS SELECT tank FROM levels WHERE level > 80")
	b.click("button[value=rehearse]")
	b.await(`document.querySelectorAll(".timeline rect").length == 3`)
	want := []string{"overflow: tank = <b>south", "new", "overflow: tank = north", "current", "overflow: tank = north", "new"}
	if got := b.texts(".timeline > span"); !slices.Equal(got, want) {
		t.Errorf("the lanes are %q", got)
	}
	if widths := js[[]float64](b, `[...document.querySelectorAll(".timeline rect")].map((r) => r.getBoundingClientRect().width)`); widths[1] <= 0 || widths[1] >= widths[2] {
		t.Errorf("the new version fires for longer, but the widths are %v", widths)
	}
	b.await(`/^(\d{4}-\d\d-\d\d [\d:]{8}[+-][\d:]+( to |$)){2}$/.test(document.querySelector(".timeline title").textContent)`)
	if tabs := b.texts(".segments a"); len(tabs) > 0 {
		t.Errorf("a rehearsal has no chart, but the page offers %q", tabs)
	}
	b.accessible(axe)

	b.write("DROP TABLE levels CASCADE")
	b.click("button[value=rehearse]")
	b.await(`document.querySelector(".problem")`)
}
