package examples

import (
	"cmp"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestFeeds(t *testing.T) {
	t.Parallel()
	r := start(t, "feeds", "1s")
	type post struct {
		ID, Author, Body string
		At               time.Time
	}
	type edge struct{ Reader, Author, Post string } // a follow or a like
	posts := decode[post](r, "posts")
	slices.Reverse(posts)
	likes := map[string]int{}
	for like := range groupBy(decode[edge](r, "likes"), func(e edge) edge { return e }) {
		likes[like.Post]++
	}
	var feed []row
	for reader, follows := range groupBy(decode[edge](r, "follows"), func(e edge) string { return e.Reader }) {
		visible := filter(posts, func(p post) bool { return slices.Contains(follows, edge{Reader: reader, Author: p.Author}) })
		for _, p := range visible[:min(20, len(visible))] {
			feed = append(feed, row{reader, p.ID, p.Author, p.Body, p.At, likes[p.ID]})
		}
	}
	r.expect(feed, "SELECT * FROM feed")

	r.expectAt(func(now time.Time) (trending []row) {
		counts := map[string]int{}
		for _, p := range filter(posts, func(p post) bool { return now.Sub(p.At) < 2*time.Minute }) {
			words := strings.FieldsFunc(strings.ToLower(p.Body), func(c rune) bool { return strings.ContainsRune(" .,?", c) })
			for word := range groupBy(words, func(w string) string { return w }) {
				if word[0] == '#' {
					counts[word]++
				}
			}
		}
		for tag, n := range counts {
			trending = append(trending, row{tag, n})
		}
		slices.SortFunc(trending, func(a, b row) int {
			return cmp.Or(b[1].(int)-a[1].(int), strings.Compare(a[0].(string), b[0].(string)))
		})
		return trending[:min(5, len(trending))]
	}, "SELECT * FROM trending")
	r.expectHealthy()
}
