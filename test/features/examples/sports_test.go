package examples

import (
	"slices"
	"testing"
)

func TestSports(t *testing.T) {
	t.Parallel()
	r := start(t, "sports", "1s")
	type match struct {
		Season, Round int
		Home, Away    string
	}
	type event struct {
		match
		Minute     int
		Kind, Team string
	}
	type record struct{ played, scored, conceded, points int }
	events := decode[event](r, "events")
	table := map[string]record{}
	var scoreboard []row
	for m, list := range groupBy(events, func(e event) match { return e.match }) {
		goals := map[string]int{}
		for _, e := range list {
			goals[e.Team] += map[string]int{"goal": 1, "disallowed": -1}[e.Kind]
		}
		if last := list[len(list)-1]; m.Round == events[len(events)-1].Round {
			scoreboard = append(scoreboard, row{m.Home, m.Away, goals[m.Home], goals[m.Away], last.Minute, last.Kind == "full_time"})
		}
		for team, opponent := range map[string]string{m.Home: m.Away, m.Away: m.Home} {
			x, points := table[team], 0
			if goals[team] > goals[opponent] {
				points = 3
			} else if goals[team] == goals[opponent] {
				points = 1
			}
			table[team] = record{x.played + 1, x.scored + goals[team], x.conceded + goals[opponent], x.points + points}
		}
	}
	var standings []row
	merit := func(x record) []int { return []int{x.points, x.scored - x.conceded, x.scored} }
	for team, x := range table {
		position := 1
		for _, other := range table {
			if slices.Compare(merit(other), merit(x)) > 0 {
				position++
			}
		}
		standings = append(standings, row{position, team, x.played, x.scored, x.conceded, x.points})
	}
	r.expect(scoreboard, "SELECT home, away, home_goals, away_goals, minute, finished FROM scoreboard")
	r.expect(standings, "SELECT * FROM standings")

	r.query("INSERT INTO events VALUES (2, 1, 'A', 'B', 10, 'goal', 'B'), (2, 1, 'A', 'B', 20, 'goal', 'A'), (2, 1, 'A', 'B', 21, 'disallowed', 'A')")
	r.expect([]row{{1, "B", 1, 1, 0, 3}, {2, "A", 1, 0, 1, 0}}, "SELECT * FROM standings")
	r.query(readmeStatement(t, "sports"))
	r.expect([]row{{1, "B", 1, 1, 0, 2}, {2, "A", 1, 0, 1, 0}}, "SELECT * FROM standings")
	r.expectHealthy()
}
