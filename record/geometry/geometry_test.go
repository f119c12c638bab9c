package geometry

import (
	"bytes"
	"errors"
	"fmt"
	"hash/fnv"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

func mustParse(t *testing.T, format string, args ...any) Geometry {
	t.Helper()
	g, err := AppendFromText(nil, fmt.Sprintf(format, args...))
	if err != nil {
		t.Fatal(err)
	}
	return g
}

// FuzzText checks that every accepted input survives each lossless format, and that no operation panics on it.
func FuzzText(f *testing.F) {
	for _, seed := range []string{
		"SRID=4326;POINT(1 2)", "MULTIPOINT(1 2,(3 4),EMPTY)", "MULTILINESTRING((0 0,0 0),EMPTY)", "POLYGON((0 0,1e308 0,0 -1e308,0 0),(1 1,2 1,1 2,1 1))",
		"MULTIPOLYGON(EMPTY,((0 0,1 0,0 1,0 0)))", `{"type":"Polygon","crs":{"properties":{"name":"EPSG:1"}},"coordinates":[[[0,0],[1,0],[0,1],[0,0]]]}`,
		"0104000000010000000101000000000000000000F87F000000000000F87F", "00000000013FF00000000000004000000000000000",
	} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		g, err := AppendFromText(nil, text)
		if err != nil {
			return
		}
		for _, out := range [][]byte{AppendHex(nil, g), AppendEWKT(nil, g, allDecimals), AppendJSON(nil, g)} {
			if again, err := AppendFromText(nil, string(out)); err != nil || !bytes.Equal(again, g) {
				t.Errorf("%s is read as %X (%v), want %X", out, again, err, g)
			}
		}
		Contains(g, g)
		Distance(g, mustParse(t, "LINESTRING(0 0,1 1)"))
		size, _ := PlanarGrid(g, 1)
		if cells := PlanarCover(nil, g, size, 1); len(cells) > 16 {
			t.Errorf("the cover has %d cells", len(cells))
		}
	})
}

func TestHostileInput(t *testing.T) {
	const many = 1_100_000
	for name, text := range map[string]string{
		"nested WKT":         "MULTIPOLYGON" + strings.Repeat("(", many),
		"nested collections": strings.Repeat("GEOMETRYCOLLECTION(", many),
		"nested GeoJSON":     `{"type":"Polygon","coordinates":` + strings.Repeat("[", many) + strings.Repeat("]", many) + "}",
		"nested WKB":         strings.Repeat("010600000001000000", many),
		"false point count":  "0102000000FFFFFFFF",
		"false ring count":   "0103000000FFFFFFFF",
		"false member count": "0104000000FFFFFFFF",
		"one NaN":            "0101000000000000000000F87F0000000000000040",
		"too many points":    "LINESTRING(" + strings.Repeat("0 0,", many) + "0 0)",
		"too many members":   `{"type":"MultiPoint","coordinates":[` + strings.Repeat("[],", many) + "[]]}",
	} {
		if out, err := AppendFromText([]byte("kept"), text); err == nil || string(out) != "kept" || len(err.Error()) > 200 {
			t.Errorf("%s: %d bytes, error %.300v", name, len(out), err)
		}
	}
}

func TestComparisonsAreBounded(t *testing.T) {
	zigzag := func(y int) Geometry {
		var points []string
		for x := range 20_000 {
			points = append(points, fmt.Sprint(x, y+x%2*2))
		}
		return mustParse(t, "LINESTRING(%s)", strings.Join(points, ","))
	}
	if _, err := Intersects(zigzag(0), zigzag(1)); !errors.Is(err, errTooComplex) {
		t.Errorf("got %v", err)
	}
}

// nearLimit returns a number within ±limit, and often one that is at or close to an end.
func nearLimit(r *rand.Rand, limit float64) float64 {
	if r.IntN(2) == 0 {
		return float64(r.Float64()*2*limit) - limit
	}
	return float64(2*r.IntN(2)-1) * (limit - math.Ldexp(r.Float64(), -r.IntN(60)))
}

// offset returns a number of either sign and of any magnitude up to 2^maxExponent.
func offset(r *rand.Rand, maxExponent int) float64 {
	return math.Ldexp(float64(r.Float64())-0.5, maxExponent-r.IntN(36))
}

// TestCells checks that each matching pair has exactly one cell in common. It also pins the cells and distances: views store them, so they must be the
// same on every processor and in every release.
func TestCells(t *testing.T) {
	r, digest := rand.New(rand.NewPCG(1, 2)), fnv.New64a()
	check := func(what string, cover []int64, cell int64) {
		t.Helper()
		fmt.Fprint(digest, cover, cell)
		if distinct := slices.Compact(slices.Sorted(slices.Values(cover))); len(distinct) != len(cover) || len(cover) > 32 || !slices.Contains(cover, cell) {
			t.Fatalf("%s: the cell is %x, and the cover %x", what, cell, cover)
		}
	}
	for i := range 20_000 {
		x, y := nearLimit(r, 180), nearLimit(r, 90)
		a, b := mustParse(t, "POINT(%v %v)", x, y), mustParse(t, "POINT(%v %v)", x+offset(r, 10), y+offset(r, 9))
		what := fmt.Sprintf("%s and %s", AppendWKT(nil, a, allDecimals), AppendWKT(nil, b, allDecimals))

		meters, _, _ := DistanceSphere(a, b)
		fmt.Fprint(digest, meters)
		size := SphereGrid(meters, i%2 == 0)
		cover, _ := SphereCover(nil, a, size, meters)
		cell, _, _ := SphereCell(b, size)
		check("sphere: "+what, cover, cell)

		area := mustParse(t, "LINESTRING(%v %v,%v %v)", x, y, x+offset(r, 40), y+offset(r, 10))
		margin, _, _ := Distance(area, b)
		size, _ = PlanarGrid(area, margin)
		cell, _ = PlanarCell(b, size)
		check("plane: "+what, PlanarCover(nil, area, size, margin), cell)
	}
	if got, want := digest.Sum64(), uint64(0xedc76cc57e4c562e); got != want {
		t.Errorf("the digest of all cells and distances is %#x, want %#x", got, want)
	}
}
