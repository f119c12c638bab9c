// Draws the histogram of a stream's search page. A click on a bar, or a drag across several, narrows the time range.
"use strict";

for (const figure of document.querySelectorAll("[data-histogram]")) {
  const { chart, binWidth, links } = JSON.parse(figure.dataset.histogram);
  function zoom(from, to) {
    const query = new URLSearchParams(links[0]);
    query.set("from", new Date(Math.floor(from * 1000)).toISOString());
    query.set("to", new Date(Math.ceil(to * 1000)).toISOString());
    location.assign("?" + query);
  }
  window.millrace.charts.draw(figure.querySelector(".visual"), chart, { title: "Histogram", binWidth, zoom, pick: (bar) => location.assign(links[bar]) });
}

// In a stream with many columns, the matches may be beyond the right edge of the table.
for (const records of document.querySelectorAll(".scroll:has(mark)")) {
  const cell = records.querySelector("mark").closest("td").getBoundingClientRect(), frame = records.getBoundingClientRect();
  records.scrollLeft = Math.min(cell.left - frame.left, cell.right - frame.right);
}
