package browser

import (
	"archive/zip"
	"bufio"
	"bytes"
	"compress/gzip"
	"context"
	"fmt"
	"io"
	"mime/multipart"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/chromedp"
)

// dropFile drags a file from the desktop onto the middle of the page, and waits for its preview.
func (b *tab) dropFile(name, content string) {
	b.t.Helper()
	path := filepath.Join(b.t.TempDir(), name)
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		b.t.Fatal(err)
	}
	b.await(`document.readyState == "complete" && (window.before = true)`)
	for _, kind := range []input.DispatchDragEventType{"dragEnter", "dragOver", "drop"} {
		event := input.DispatchDragEventParams{Type: kind, X: 300, Y: 250, Data: &input.DragData{Items: []*input.DragDataItem{}, Files: []string{path}, DragOperationsMask: 1}}
		if _, err := chromedp.Call(b.ctx, input.DispatchDragEvent, event); err != nil {
			b.t.Fatal(err)
		}
	}
	b.await(`!window.before && document.readyState == "complete"`)
}

// set changes a field of the page's form as a user does, and waits until the preview has been updated.
func (b *tab) set(field, value string) {
	b.t.Helper()
	js[any](b, fmt.Sprintf(`{
		const field = document.querySelector(".review").elements[%q];
		field.type == "checkbox" ? field.click() : (field.value = %q, field.dispatchEvent(new Event("change", { bubbles: true })));
	}`, field, value))
	b.await(`document.querySelector(".review").ariaBusy == "false"`)
}

// awaitCells runs a query in the worksheet, and compares its cells.
func (b *tab) awaitCells(query string, want ...string) {
	b.t.Helper()
	b.write(query)
	js[any](b, `document.querySelector(".sheet").elements.as.value = ""`)
	b.run()
	b.await(`document.querySelector(".result")`)
	if got := b.texts(".result td"); !slices.Equal(got, want) {
		b.t.Errorf("%s returns %q, want %q", query, got, want)
	}
}

func TestLoad(t *testing.T) {
	browser := browse(t)
	s := serve(t)
	axe := axeSource(t)
	t.Run("from a file to a live dashboard", func(t *testing.T) { s.firstDashboard(t, browser, axe) })
	t.Run("corrections", func(t *testing.T) { s.corrections(t, browser, axe) })
	t.Run("dates west of UTC", func(t *testing.T) {
		b := s.tab(t, browser)
		if _, err := chromedp.Call(b.ctx, emulation.SetTimezoneOverride, emulation.SetTimezoneOverrideParams{TimezoneID: "America/Los_Angeles"}); err != nil {
			t.Fatal(err)
		}
		b.open("/load")
		b.dropFile("daily.csv", "day,sales\n2025-03-01,10\n2025-03-02,11\n2025-03-06,35\n")
		b.click(`[value="load"]`)
		b.await(`document.querySelector("main canvas")`)
		b.click(`[data-add-panel]`)
		b.await(`location.pathname.startsWith("/dashboards/") && document.querySelector(".panel canvas")`)
		js[any](b, `document.querySelectorAll('.panel [data-do="tabulate"]').forEach((button) => button.click())`)
		b.await(`[...document.querySelectorAll(".panel tr")].some((row) => row.textContent == "2025-03-0110")`)
	})
	t.Run("a .proto file", func(t *testing.T) {
		b := s.tab(t, browser)
		b.open("/load")
		b.dropFile("visit.proto", "syntax = 'proto3';\r\nmessage Visit { string page = 1; int64 ms = 2; } // it's quoted")
		b.await(`location.pathname == "/sql"`)
		b.run()
		b.await(`document.querySelector(".result")`)
		b.awaitCells("SELECT column_name FROM information_schema.columns WHERE table_name = 'visit' ORDER BY 1", "ms", "page")
	})
	t.Run("hostile files", s.hostileFiles)

	s.exec(t, "CREATE STREAM notes (note TEXT)", `BEGIN; CREATE ROLE reader LOGIN PASSWORD 'secret'; CREATE ROLE writer LOGIN PASSWORD 'secret';
		REVOKE CREATE ON SCHEMA public FROM PUBLIC; GRANT SELECT ON notes TO reader; GRANT SELECT, INSERT ON notes TO writer; COMMIT`)
	t.Run("privileges", func(t *testing.T) {
		b := s.tab(t, browser)
		b.login("reader", "secret", "/load")
		b.dropFile("more.csv", "note\nhello\n")
		b.shows("Permission denied")
		b.expected("403")

		b.login("writer", "secret", "/login?to=/load")
		b.dropFile("more.csv", "note\nhello\n")
		b.await(`/permission denied/i.test(document.querySelector(".problem.critical").textContent)`)
		b.set("stream", "notes")
		b.shows("The stream notes exists")
		review := js[string](b, "location.pathname")
		b.click(`[value="load"]`)
		b.shows("Loaded 1 row from more.csv")
		b.open(review) // going back does not load it again
		b.awaitCells("SELECT note FROM notes", "hello")

		b.login("reader", "secret", "/login")
		b.open(review)
		b.shows("no longer on this node")
		b.expected("404")
	})
}

// firstDashboard takes a new user from a CSV file to a live chart on a saved dashboard. The goal is five actions at most; it takes three.
func (s *site) firstDashboard(t *testing.T, browser context.Context, axe string) {
	file := "Order ID,Ordered at,Region,Amount\n"
	start := time.Date(2025, 3, 1, 0, 0, 0, 0, time.UTC)
	for i := range 600 {
		file += fmt.Sprintf("%d,%s,%s,%d.50\n", i, start.Add(time.Duration(i)*time.Hour).Format(time.RFC3339), []string{"north", "south"}[i%2], i%7)
	}
	b := s.tab(t, browser)
	b.open("/")
	b.shows("Drop a file here")

	b.dropFile("Sales 2025.csv", file) // action 1
	b.shows("CREATE STREAM public.sales_2025 (order_id BIGINT, ordered_at TIMESTAMPTZ, region TEXT, amount NUMERIC, WATERMARK FOR ordered_at")
	b.accessible(axe)

	b.click(`[value="load"]`) // action 2
	b.shows("Loaded 600 rows from Sales 2025.csv")
	b.await(`document.querySelector("main canvas")`)
	b.accessible(axe)

	b.click(`[data-add-panel]`) // action 3
	b.await(`location.pathname.startsWith("/dashboards/") && document.querySelector(".panel canvas")`)
	b.shows("north")

	// The dashboard is saved, and its chart follows the stream.
	b.open(js[string](b, "location.pathname"))
	b.await(`window.drawn = document.querySelector(".panel canvas").toDataURL()`)
	s.exec(t, "INSERT INTO sales_2025 VALUES (600, '2025-03-27 12:00Z', 'north', 777)")
	b.await(`document.querySelector(".panel canvas").toDataURL() != window.drawn`)
	js[any](b, `document.querySelector('.panel [data-do="tabulate"]').click()`)
	b.await(`[...document.querySelectorAll(".panel td")].some((cell) => /^777(\.0+)?$/.test(cell.textContent))`)
}

func (s *site) corrections(t *testing.T, browser context.Context, axe string) {
	b := s.tab(t, browser)
	b.open("/load")
	b.accessible(axe)
	b.open("/sql") // the editor does not take the drop
	b.dropFile("<i>x.csv", "<b>Zip;Day;Price;Secret\r\n01234;02/03/2025;1,50;a\r\n<img src=x>;04/05/2025;1.234,50;b\r\n99;06/07/2025;7,25;c\r\n")
	b.shows("<img src=x>")
	b.shows("ambiguous date")
	b.await(`!document.querySelector("main :is(i, b, img)") && document.querySelector('[name="type1"]').value == "TEXT"`)

	b.set("dates", "dmy")
	b.await(`document.querySelector('[name="type1"]').value == "DATE"`)
	b.set("stream", `My "prices"`)
	b.set("name0", "code")
	b.set("load3", "")
	b.set("type0", "BIGINT")
	b.shows("1 row cannot be loaded")
	b.shows("Line 3")
	b.shows(`CREATE STREAM public."My ""prices""" (code BIGINT, day DATE, price NUMERIC)`)
	b.accessible(axe)

	// The server refuses too, if the user has not agreed to skip the row.
	js[any](b, `window.before = document.querySelector(".review").noValidate = true`)
	b.click(`[value="load"]`)
	b.await(`!window.before && document.readyState == "complete"`)
	b.shows("Nothing has been loaded yet")
	b.click(`#partial`, `[value="load"]`)
	b.shows("1 invalid row was skipped")
	b.await(`!document.querySelector("main :is(i, b, img), .problem.critical")`)
	b.awaitCells(`SELECT * FROM "My ""prices""" ORDER BY day`, "1234", "2025-03-02", "1.50", "99", "2025-07-06", "7.25")
}

func (s *site) hostileFiles(t *testing.T) {
	// Each gzip member is a mebibyte of one endless line.
	var member bytes.Buffer
	compressor := gzip.NewWriter(&member)
	compressor.Write(bytes.Repeat([]byte("a"), 1<<20))
	compressor.Close()
	// This archive only declares its size, so it is refused for that size only if nothing has been decompressed.
	var archive bytes.Buffer
	zipper := zip.NewWriter(&archive)
	entry, err := zipper.CreateRaw(&zip.FileHeader{Name: "a.csv", Method: zip.Deflate, CompressedSize64: 2 << 20, UncompressedSize64: 300 << 20})
	if err != nil {
		t.Fatal(err)
	}
	entry.Write(make([]byte, 2<<20))
	zipper.Close()
	for name, c := range map[string]struct {
		content []byte
		want    string
	}{
		"bomb.csv.gz": {bytes.Repeat(member.Bytes(), 2000), "exceeds the record size limit"},
		"wide.csv":    {[]byte(strings.Repeat("c,", 1_000_000) + "c\n" + strings.Repeat("1,", 1_000_000) + "1\n"), "exceeds the record size limit"},
		"large.zip":   {archive.Bytes(), "exceeds 256 MiB after decompression"},
		"cut.parquet": {[]byte("PAR1\x00\x01\x02"), "Parquet"},
		"empty.csv":   {nil, "no values"},
	} {
		var body bytes.Buffer
		form := multipart.NewWriter(&body)
		part, err := form.CreateFormFile("file", name)
		if err != nil {
			t.Fatal(err)
		}
		part.Write(c.content)
		form.Close()
		resp, err := http.Post(s.url+"/load", form.FormDataContentType(), &body)
		if err != nil {
			t.Fatal(err)
		}
		page, err := io.ReadAll(resp.Body)
		resp.Body.Close()
		_, main, _ := strings.Cut(string(page), "<main")
		if err != nil || resp.StatusCode/100 != 4 || !strings.Contains(main, c.want) {
			t.Errorf("%s: %s, %v: %.2000s", name, resp.Status, err, main)
		}
	}

	// A request that announces too much is refused before its body is sent.
	conn, err := net.Dial("tcp", s.addr.HTTP)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(patience))
	fmt.Fprint(conn, "POST /load HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Type: multipart/form-data; boundary=x\r\nContent-Length: 10000000000\r\n\r\n")
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusRequestEntityTooLarge {
		t.Errorf("an upload of 10 GB: %s", resp.Status)
	}
}
