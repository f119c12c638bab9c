package browser

import (
	"archive/zip"
	"bytes"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
)

// workbook returns an xlsx file with one sheet. A cell such as "=SUM(B2:B3) 5" is a formula with its result.
func workbook(t *testing.T, rows ...[]string) string {
	var sheet strings.Builder
	for r, row := range rows {
		fmt.Fprintf(&sheet, `<row r="%d">`, r+1)
		for c, text := range row {
			at := fmt.Sprintf("%c%d", 'A'+c, r+1)
			if formula, value, ok := strings.Cut(text, ") "); ok {
				fmt.Fprintf(&sheet, `<c r="%s"><f>%s)</f><v>%s</v></c>`, at, formula[1:], value)
			} else if _, err := strconv.Atoi(text); err == nil {
				fmt.Fprintf(&sheet, `<c r="%s"><v>%s</v></c>`, at, text)
			} else if text != "" {
				fmt.Fprintf(&sheet, `<c r="%s" t="inlineStr"><is><t>%s</t></is></c>`, at, text)
			}
		}
		sheet.WriteString("</row>")
	}
	const relationships = "http://schemas.openxmlformats.org/officeDocument/2006/relationships"
	var file bytes.Buffer
	archive := zip.NewWriter(&file)
	for name, content := range map[string]string{
		"[Content_Types].xml":        "<Types/>",
		"xl/workbook.xml":            `<workbook xmlns:r="` + relationships + `"><sheets><sheet name="Sales" r:id="s"/></sheets></workbook>`,
		"xl/_rels/workbook.xml.rels": `<Relationships><Relationship Id="s" Type="` + relationships + `/worksheet" Target="worksheets/sheet1.xml"/></Relationships>`,
		"xl/worksheets/sheet1.xml":   "<worksheet><sheetData>" + sheet.String() + "</sheetData></worksheet>",
	} {
		w, err := archive.Create(name)
		if err == nil {
			_, err = io.WriteString(w, content)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if err := archive.Close(); err != nil {
		t.Fatal(err)
	}
	return file.String()
}

func (p *pagesTest) totals(t *testing.T, b *tab) {
	head, tea, jam := []string{"shop", "item", "amount"}, []string{"north", "tea", "2"}, []string{"south", "jam", "3"}
	b.open("/load")
	for i, last := range [][]string{{"Total", "", "5"}, {"", "Grand total:", "5"}, {"", "", "=SUM(C2:C3) 5"}} {
		b.dropFile(fmt.Sprintf("sheet%d.xlsx", i), workbook(t, head, tea, jam, last))
		b.shows("row 4 is the total of the rows above it, so sums would count them twice; specify the file option Totals: skip")
		b.set("totals", "skip")
		b.shows("Rows of totals are left out: row 4")
		if i == 0 {
			p.check(b)
		}
		b.follow("Load 2 rows")
		p.node.Await(fmt.Sprintf("SELECT sum(amount) FROM sheet%d", i), "[[5]]")
	}

	// The command line and /ingest share the reader, also for a stream that exists.
	book, path := workbook(t, head, tea, jam, []string{"Summe", "", "5"}), filepath.Join(t.TempDir(), "more.xlsx")
	if err := os.WriteFile(path, []byte(book), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, stream := range []string{"sheet0", "refused"} {
		if _, message, err := p.node.Command("send", stream, path, "--create"); err == nil || !strings.Contains(message, "row 4 is the total") || !strings.Contains(message, "--totals skip") {
			t.Errorf("millrace send %s: %v: %s", stream, err, message)
		}
	}
	p.node.MustCommand("send", "sheet1", path, "--totals", "skip")
	for _, c := range []struct{ target, note string }{
		{"sheet0", "?totals=skip"}, {"refused", "?totals=skip"}, {"sheet1?totals=skip", "left out: row 4"}, {"sheet2?totals=keep", ""},
	} {
		resp, err := http.Post(b.site.url+"/ingest/"+c.target, "application/octet-stream", strings.NewReader(book))
		if err != nil {
			t.Fatal(err)
		}
		answer, _ := io.ReadAll(resp.Body)
		if resp.Body.Close(); !strings.Contains(string(answer), c.note) {
			t.Errorf("/ingest/%s answers %s", c.target, answer)
		}
	}
	p.node.Await("SELECT sum(amount) FROM sheet1", "[[15]]")
	p.node.Await("SELECT sum(amount) FROM sheet2", "[[15]]")
	p.node.Expect("SELECT sum(amount), to_regclass('refused') IS NULL FROM sheet0", "[[5 t]]")
}

func (p *pagesTest) correctedTypes(t *testing.T, b *tab) {
	for i, c := range []struct{ values, typ, option, value, want string }{
		{"1,5 2,25 n/a", "NUMERIC", "", "", "1.5 2.25"},
		{"1,500 2,250 n/a", "NUMERIC", "decimal", "comma", "1.500 2.250"},
		{"31/01/2026 01/02/2026 n/a", "DATE", "", "", "2026-01-31 2026-02-01"},
		{"01/02/2026 03/04/2026 n/a", "DATE", "dates", "dmy", "2026-02-01 2026-04-03"},
	} {
		b.open("/load")
		b.dropFile(fmt.Sprintf("typed%d.csv", i), "item;v\nx;"+strings.ReplaceAll(c.values, " ", "\nx;")+"\n")
		b.set("type1", c.typ)
		if c.option != "" { // the values are ambiguous, and the suggested option must keep the correction
			b.shows("3 rows cannot be loaded")
			b.set(c.option, c.value)
		}
		b.shows("1 row cannot be loaded")
		b.click("#partial")
		b.follow("Load 2 rows")
		p.node.Await(fmt.Sprintf("SELECT string_agg(v::text, ' ' ORDER BY v) FROM typed%d", i), "[["+c.want+"]]")
	}
}

func (p *pagesTest) typedTimes(t *testing.T, b *tab) {
	const times = "SELECT string_agg(to_char(at, 'MM-DD HH24'), ' ' ORDER BY at) FROM visits"
	b.setZone("Europe/Berlin")
	b.open("/load")
	b.dropFile("visits.csv", "at,n\n2026-01-10 12:00:00,1\n2026-07-10 12:00:00,2\n")
	b.set("type0", "TIMESTAMPTZ")
	b.awaitRow("2026-07-10 12:00:00+02", "2")
	b.follow("Load 2 rows")
	p.node.Await(times, "[[01-10 11 07-10 10]]")

	b.dropFile("more.json", `{"at":"2026-08-01T12:00:00","n":3}`+"\n"+`{"at":"2026-08-02T12:00:00Z","n":4}`)
	b.set("stream", "visits")
	b.follow("Append 2 rows")
	for _, typed := range []string{"2026-09-01 12:00", "2026-09-02 12:00-04"} {
		b.open("/do/produce?name=visits")
		b.shows("at (Europe/Berlin)")
		b.fill("column.at", typed)
		b.follow("Produce record")
	}
	p.node.Await(times, "[[01-10 11 07-10 10 08-01 10 08-02 12 09-01 10 09-02 16]]")
}
