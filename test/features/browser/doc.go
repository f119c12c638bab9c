// Package browser tests the web console as people use it: in a real browser, against a node with data. The tests share one node and
// one browser, which can reach nothing but that node. Without a Chromium on the PATH they are skipped.
package browser
