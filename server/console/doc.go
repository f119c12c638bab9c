// Package console serves the web console: pages that say whether all is well, and show streams, views and the cluster live.
//
// A page is made on the server, by a template of html/template, and is complete without its script. Parts of it that change
// are sent again over server-sent events (live.go), each when its text differs from what the browser has: at most ten times a
// second, and of several states only the newest. Charts get arrays of numbers. GET changes nothing. Everything that a page
// needs is embedded, and nothing that a user wrote becomes markup: it goes through the templates, or textContent.
//
// A page consists of a load method on the handler of its area, a template, a line in the table of routes.go and, usually, a link in
// navigation.go. The template defines "title" and "content". It may also define "head", which links the page's own style sheets and
// scripts, and "width" as "wide" to use the whole window. DESIGN.md lists the handlers and the parts that they share.
//
// A page writes a time with the functions of times.go, and a script with those of static/time.js, so that all times have one format.
//
// A page that lists the result of a statement uses a listing (listing.go). A form that runs a statement is an operation (operation.go).
package console
