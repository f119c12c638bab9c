package examples

import (
	"math"
	"testing"
)

func TestTrucks(t *testing.T) {
	t.Parallel()
	r := start(t, "trucks", "1s")
	type junction struct {
		Junction string
		Lon, Lat float64
		IsDepot  bool `json:"is_depot"`
	}
	type road struct {
		Src, Dst string
		Minutes  int
	}
	type position struct {
		Truck, Depot, Junction string
		Lon, Lat               float64
		Minutes                int `json:"minutes_to_junction"`
	}
	junctions := decode[junction](r, "junctions")
	depots := filter(junctions, func(j junction) bool { return j.IsDepot })
	roads := map[[2]string]int{}
	for _, report := range decode[road](r, "roads") {
		roads[[2]string{report.Src, report.Dst}] = report.Minutes
	}
	trucks := map[string]position{}
	for _, p := range decode[position](r, "positions") {
		trucks[p.Truck] = p
	}
	check := func() {
		t.Helper()
		var names []string
		for _, j := range junctions {
			names = append(names, j.Junction)
		}
		fastest := shortestPaths(names, roads)
		var routes, arrivals []row
		for _, depot := range depots {
			for _, from := range names {
				if minutes := fastest[[2]string{from, depot.Junction}]; minutes <= 100 {
					routes = append(routes, row{depot.Junction, from, firstHop(from, depot.Junction, roads, fastest), minutes})
				}
			}
		}
		for name, p := range trucks {
			arrival := row{name, nil}
			if minutes := fastest[[2]string{p.Junction, p.Depot}]; minutes <= 100 {
				arrival[1] = p.Minutes + minutes
			}
			arrivals = append(arrivals, arrival)
		}
		r.expect(routes, "SELECT * FROM routes")
		r.expect(arrivals, "SELECT truck, minutes FROM arrivals")
	}
	check()

	r.query(readmeStatement(t, "trucks"))
	delete(roads, [2]string{"Alder", "Birch"})
	delete(roads, [2]string{"Birch", "Alder"})
	check()

	// Closing all roads into a depot removes every route to it, although the remaining roads form cycles.
	r.query("DELETE FROM roads WHERE dst = $1", depots[0].Junction)
	for ends := range roads {
		if ends[1] == depots[0].Junction {
			delete(roads, ends)
		}
	}
	check()

	parked := position{Lon: depots[1].Lon, Lat: depots[1].Lat + 0.04}
	r.query("INSERT INTO positions (truck, lon, lat, at) VALUES ('parked', $1, $2, now())", parked.Lon, parked.Lat)
	trucks["parked"] = parked
	var near []row
	for _, depot := range depots {
		for name, p := range trucks {
			if metres(p.Lon, p.Lat, depot.Lon, depot.Lat) < 5000 {
				near = append(near, row{depot.Junction, name})
			}
		}
	}
	r.expect(near, "SELECT * FROM near_depot")
	r.expectHealthy()
}

// shortestPaths is the Floyd-Warshall algorithm.
func shortestPaths(names []string, roads map[[2]string]int) map[[2]string]int {
	fastest := map[[2]string]int{}
	for _, a := range names {
		for _, b := range names {
			minutes, direct := roads[[2]string{a, b}]
			if !direct && a != b {
				minutes = math.MaxInt16
			}
			fastest[[2]string{a, b}] = minutes
		}
	}
	for _, via := range names {
		for ends, minutes := range fastest {
			fastest[ends] = min(minutes, fastest[[2]string{ends[0], via}]+fastest[[2]string{via, ends[1]}])
		}
	}
	return fastest
}

// firstHop returns the alphabetically first junction with which a fastest route begins.
func firstHop(from, to string, roads, fastest map[[2]string]int) string {
	via := from
	for ends, minutes := range roads {
		if ends[0] == from && minutes+fastest[[2]string{ends[1], to}] == fastest[[2]string{from, to}] && (via == from || ends[1] < via) {
			via = ends[1]
		}
	}
	return via
}
