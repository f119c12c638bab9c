package main

import (
	"hash/crc32"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/sql/skew"
)

// inventedSplits splits the DISTINCT aggregates of two views in three, depending only on the text. The real relations are too small to have a hot
// key. With few buckets, their values also share one.
func inventedSplits(text string, p *plan.Plan) skew.Splits {
	splits := skew.SplitsOf(p)
	for keys := range splits {
		splits[keys] = []int{0, 3, skew.Buckets}[crc32.ChecksumIEEE([]byte(text))%3]
	}
	return splits
}
