// Package examples runs each example application with millrace demo, and compares its views with results that plain loops compute from
// the generator's records. The examples' pages and dashboards are tested in test/features/browser.
package examples
