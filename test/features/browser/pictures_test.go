//go:build pictures

package browser

import (
	"bytes"
	"cmp"
	"fmt"
	"image"
	"image/color"
	"image/draw"
	"image/png"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/millrace/millrace/test/kit/process"
)

// TestPictures rewrites docs/pictures from the console of the flights demo. Run it with "make pictures", and look at the results.
func TestPictures(t *testing.T) {
	s := startFlights(t)
	b := s.tab(t, browse(t))
	b.resize(1280, 800)

	airports, err := os.ReadFile("../../../cmd/millrace/flights/airports.csv")
	if err != nil {
		t.Fatal(err)
	}
	b.open("/sql")
	b.dropFile("us_airports.csv", string(airports))
	b.picture("load", ".review")

	b.open("/streams/flights?where=" + url.QueryEscape("delay > 15"))
	b.picture("tail", ".rows tbody tr:nth-child(12)")

	b.open("/")
	time.Sleep(40 * time.Second) // the charts need some history
	b.picture("overview", "main svg, main canvas")

	b.open("/views/hub_traffic")
	b.scrollTo("Dataflow")
	b.picture("dataflow", "main svg")

	b.open("/lineage")
	b.picture("lineage", ".edges path")

	b.resize(1280, 880)
	b.open("/sql?as=chart&q=" + url.QueryEscape("SELECT hour, origin, departures\nFROM departures\nWHERE origin IN ('LAX', 'ORD') AND hour < '2001-01-04'"))
	b.picture("editor", "main canvas")

	b.resize(1280, 800)
	b.open("/dashboards/flights")
	checkDashboard(b, true)
	b.picture("dashboard", "main canvas")
}

// TestPicturesOfFraud rewrites the picture that comes from the fraud example.
func TestPicturesOfFraud(t *testing.T) {
	b := startExample(t, browse(t), "fraud")
	b.resize(1280, 520)
	b.open("/alerts")
	b.click(".instances .trace-link")
	b.picture("trace", "#trace tbody")
}

// startFlights runs the flights demo with a table, a sink and an alert added, so that the lineage has each kind of object. The replay is
// slow enough for the pictures to be taken before the fourth node joins.
func startFlights(t *testing.T) *site {
	target := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	t.Cleanup(target.Close)
	demo := process.StartDemo(t, "--replay", "4m", "--keep")
	db := process.Dial(t, []string{demo.Await(`sql --addr (\S+)\n`)})
	s := &site{url: demo.HTTP(), db: db}
	s.exec(t, "ALTER DASHBOARD flights SET (refresh = '10 seconds')", // a busy machine would slow it down, and show a notice
		"CREATE TABLE hubs (origin TEXT PRIMARY KEY, city TEXT)",
		"INSERT INTO hubs VALUES ('ATL', 'Atlanta'), ('DFW', 'Dallas'), ('ORD', 'Chicago')",
		"CREATE MATERIALIZED VIEW hub_traffic AS SELECT city, sum(flights) AS flights FROM routes JOIN hubs USING (origin) GROUP BY city",
		"CREATE ALERT gridlock WITH (notify = '') AS SELECT minute FROM late_flights WHERE late > 100",
		fmt.Sprintf("CREATE SINK hub_feed FROM hub_traffic WITH (connector = 'webhook', url = '%s')", target.URL))
	return s
}

// scrollTo scrolls a heading to the top of the window.
func (b *tab) scrollTo(heading string) {
	b.t.Helper()
	b.await(fmt.Sprintf(`(scrollBy(0, [...document.querySelectorAll("h2")].find(h => h.innerText == %q).getBoundingClientRect().top - 24), true)`, heading))
}

// picture waits for an element, and saves the window as docs/pictures/NAME.png.
func (b *tab) picture(name, selector string) {
	b.t.Helper()
	b.await(fmt.Sprintf("document.querySelector(%q)", selector))
	time.Sleep(3 * time.Second) // a page shows rates from its second update on
	shot, err := chromedp.Run(b.ctx, chromedp.CaptureScreenshot())
	if err != nil {
		b.t.Fatal(err)
	}
	full, err := png.Decode(bytes.NewReader(shot))
	if err != nil {
		b.t.Fatal(err)
	}
	var file bytes.Buffer
	encoder := png.Encoder{CompressionLevel: png.BestCompression}
	if err := encoder.Encode(&file, paletted(full)); err != nil {
		b.t.Fatal(err)
	}
	if err := os.WriteFile("../../../docs/pictures/"+name+".png", file.Bytes(), 0o644); err != nil {
		b.t.Fatal(err)
	}
}

// paletted reduces an image to 256 colors, which keeps its file small. It prefers frequent colors. A rare color is left out if a similar one
// is in the palette, because the shades at the edges of text would otherwise displace the colors of thin lines.
func paletted(full image.Image) *image.Paletted {
	const frequent, similar = 2000, 14 // pixels; distance in RGB
	bounds := full.Bounds()
	pixels := map[color.RGBA]int{}
	for y := range bounds.Dy() {
		for x := range bounds.Dx() {
			pixels[color.RGBAModel.Convert(full.At(x, y)).(color.RGBA)]++
		}
	}
	var palette color.Palette
	for _, c := range slices.SortedFunc(maps.Keys(pixels), func(a, b color.RGBA) int { return cmp.Compare(pixels[b], pixels[a]) }) {
		if near, ok := palette.Convert(c).(color.RGBA); ok && pixels[c] < frequent {
			r, g, b := int(c.R)-int(near.R), int(c.G)-int(near.G), int(c.B)-int(near.B)
			if r*r+g*g+b*b < similar*similar {
				continue
			}
		}
		if palette = append(palette, c); len(palette) == 256 {
			break
		}
	}
	reduced := image.NewPaletted(bounds, palette)
	draw.Draw(reduced, bounds, full, bounds.Min, draw.Src)
	return reduced
}
