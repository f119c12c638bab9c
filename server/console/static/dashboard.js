// The page of one dashboard. Each "frame" event has the results of all panels at one tick, and is drawn as a whole.
"use strict";
{
  const { on, doing, charts } = window.millrace;
  const board = document.querySelector(".board"), grid = board.querySelector(".panels"), rangeMenu = board.querySelector("[data-range]");
  const mover = board.querySelector("[data-move]"); // absent without the privilege to edit
  const slack = 5000; // milliseconds by which a frame may be overdue before the data counts as stale

  let panels = []; // { name, query, options, element, result, asTable }
  let frame, received, disconnected = false, failure = "";

  const titleOf = (panel) => panel.options.title || panel.name;
  const panelOf = (element) => panels.find((p) => p.element.contains(element));

  function link(page, panel) {
    const query = new URLSearchParams(board.dataset.view);
    if (panel) query.set("panel", panel.name);
    return `${board.dataset.path}/${page}?${query}`;
  }

  // --- Panels

  function layOut(layout) {
    board.querySelector("h1").textContent = layout.title;
    board.querySelector("[data-empty]").hidden = layout.panels.length > 0;
    const first = !frame;
    clear();
    panels = layout.panels.map((panel, i) => {
      const element = document.getElementById("panel").content.firstElementChild.cloneNode(true), heading = element.querySelector("h2");
      panel = { ...panel, options: panel.options ?? {}, element };
      element.dataset.panel = panel.name;
      heading.textContent = heading.title = titleOf(panel);
      element.querySelector("summary").setAttribute("aria-label", "Actions for " + titleOf(panel));
      for (const a of element.querySelectorAll("[data-link]")) a.href = link(a.dataset.link, panel);
      if (mover) {
        heading.draggable = true;
        element.querySelector('[data-do="earlier"]').disabled = i === 0;
        element.querySelector('[data-do="later"]').disabled = i === layout.panels.length - 1;
      }
      grid.append(element);
      if (first && location.hash === "#" + encodeURIComponent(panel.name)) {
        requestAnimationFrame(() => element.scrollIntoView({ block: "nearest" }));
      }
      return panel;
    });
  }

  function clear() {
    panels.forEach((p) => charts.remove(p.element.querySelector(".visual")));
    panels = [];
    grid.replaceChildren();
  }

  // shownRange returns the bounds of a time axis in seconds. A relative range ends at the tick.
  function shownRange() {
    if (frame.from === undefined) return undefined;
    return { from: frame.from / 1000, to: (frame.to ?? frame.tick / 1000) / 1000, open: frame.to === undefined };
  }

  function draw(panel) {
    const { element, options, result } = panel, chart = result.chart ?? { error: result.error };
    panel.type = chart.type ?? panel.type ?? options.type; // a failing panel keeps its size
    element.dataset.type = panel.type ?? "";
    element.style.setProperty("--width", options.width ?? (panel.type === "number" ? 3 : 6));
    element.style.setProperty("--height", options.height ?? (panel.type === "number" ? 1 : 2));
    element.classList.toggle("small", (options.width ?? (panel.type === "number" ? 3 : 6)) <= 3);
    const tag = element.querySelector(".tag");
    tag.hidden = !result.ranged || frame.from === undefined || Boolean(chart.x);
    tag.textContent = rangeMenu.selectedOptions[0].textContent;
    element.querySelector('[data-do="tabulate"]').hidden = panel.type === "table" || panel.type === "number";
    const host = element.querySelector(".visual"), display = { ...options, title: titleOf(panel), ...(result.ranged && { range: shownRange(), zoom }) };
    try {
      charts.draw(host, panel.asTable ? charts.asTable(chart) : chart, display);
    } catch (error) { // otherwise this panel and the following ones would keep their old data under the new tick
      charts.draw(host, { error: "The result cannot be drawn: " + error.message }, display);
    }
  }

  on.frame = (next) => {
    if (next.layout) layOut(next.layout);
    frame = next;
    grid.dataset.traceTick = frame.tick;
    received = Date.now();
    disconnected = false;
    failure = "";
    panels.forEach((panel, i) => {
      panel.result = next.panels[i] ?? panel.result;
      if (next.panels[i] || (panel.result.chart?.x && next.from !== undefined)) draw(panel); // a time axis moves on without new rows
    });
    showStatus();
  };

  on.unavailable = (text) => {
    failure = text;
    clear();
    showStatus();
  };

  document.addEventListener("disconnected", () => {
    disconnected = true;
    showStatus();
  });

  // --- Status

  const duration = (ms) => charts.formatter({ format: "milliseconds", decimals: ms < 1000 || ms >= 10000 ? 0 : undefined })(Math.round(ms / 100) * 100);

  // state returns the mark, the word and the explanation. Only a frame that is recent counts as live, whatever the connection seems to be doing.
  function state() {
    if (failure) return ["critical", "Unavailable", failure];
    if (window.millrace.paused) return ["waiting", "Paused"];
    if (disconnected) return ["critical", "Disconnected", frame && "The connection to the node was lost. The panels show the last data received."];
    if (!frame) return ["waiting", "Connecting"];
    if (frame.tick === "0") return ["critical", "Unavailable"];
    const age = frame.age + Date.now() - received;
    if (age > frame.interval + slack) return ["warning", "Delayed", `The panels show data from ${duration(age)} ago. A view is lagging, a query is slow, or the node is not responding.`];
    const slow = panels.find((p) => p.name === frame.costliest);
    const cost = slow && frame.interval >= 3000
      ? `Updates are slowed to limit the load on the node. The most expensive panel is “${titleOf(slow)}”; a materialized view makes its query cheaper.` : "";
    const failed = panels.filter((p) => p.result.error || p.result.chart.error).length;
    return failed ? ["warning", `Live, ${failed} of ${panels.length} panels failing`, cost, true] : ["ok", "Live", cost, true];
  }

  function showStatus() {
    const [mark, word, notice, live] = state(), label = board.querySelector(".board-status .mark"), tick = board.querySelector("[data-tick]");
    const write = (element, text) => element.textContent === text || (element.textContent = text);
    label.className = "mark " + mark;
    write(label, word);
    board.classList.toggle("stale", !live && !window.millrace.paused);
    const note = board.querySelector(".board-notice");
    note.hidden = !notice;
    write(note, notice || "");
    const known = frame && frame.tick !== "0" && !failure;
    tick.dataset.tick = known ? frame.tick : "";
    if (!known) return write(tick, "");
    const every = frame.interval > 1000 ? ` · every ${duration(frame.interval)}` : "";
    write(tick, `All panels at ${window.millrace.time.text(new Date(frame.tick / 1000))}${every} · tick\u00a0${frame.tick}`);
    tick.title = tick.textContent;
  }
  setInterval(showStatus, 500);

  // --- The time range

  function select(range) {
    const query = new URLSearchParams(range);
    if (board.classList.contains("full")) query.set("full", "1");
    location.assign(`${board.dataset.path}?${query}`);
  }

  function zoom(from, to) {
    select({ from: new Date(Math.floor(from) * 1000).toISOString(), to: new Date(Math.ceil(to) * 1000).toISOString(), zone: window.millrace.zone });
  }

  rangeMenu.addEventListener("change", () => rangeMenu.value && select({ range: rangeMenu.value }));

  const dates = board.querySelector(".dates"), { from, to } = dates.querySelector("form").elements;
  const localText = (ms) => new Date(ms - new Date(ms).getTimezoneOffset() * 60000).toISOString().slice(0, 19);
  dates.addEventListener("toggle", () => {
    from.value = localText(frame?.from ?? Date.now() - 3600000);
    to.value = localText(frame?.to ?? Date.now());
  });
  dates.addEventListener("input", () => to.setCustomValidity(new Date(to.value) <= new Date(from.value) ? "The end must be after the start." : ""));
  dates.addEventListener("submit", (e) => {
    e.preventDefault();
    zoom(new Date(from.value) / 1000, new Date(to.value) / 1000);
  });

  // --- Actions

  function setFull(full) {
    board.classList.toggle("full", full);
    board.querySelector('[data-do="fullscreen"]').textContent = full ? "Exit full screen" : "Full screen";
    const url = new URL(location);
    if (full) url.searchParams.set("full", "1");
    else url.searchParams.delete("full");
    history.replaceState(null, "", url);
  }

  // A browser may refuse full screen, as on a phone. The page then only hides the console's frame.
  doing.fullscreen = () => {
    const full = !board.classList.contains("full");
    setFull(full);
    if (full) document.documentElement.requestFullscreen?.().catch(() => {});
    else if (document.fullscreenElement) document.exitFullscreen();
  };
  document.addEventListener("fullscreenchange", () => document.fullscreenElement || setFull(false));

  function move(panel, anchor) {
    const fields = mover.elements;
    fields.panel.value = panel.name;
    fields.anchor.value = anchor.name;
    fields.side.value = panels.indexOf(anchor) > panels.indexOf(panel) ? "after" : "before";
    mover.submit();
  }
  doing.earlier = (button) => move(panelOf(button), panels[panels.indexOf(panelOf(button)) - 1]);
  doing.later = (button) => move(panelOf(button), panels[panels.indexOf(panelOf(button)) + 1]);
  doing.tabulate = (button) => {
    const panel = panelOf(button);
    button.setAttribute("aria-pressed", (panel.asTable = !panel.asTable));
    button.closest("details").open = false;
    draw(panel);
  };

  // The worksheet has no parameters, so the link replaces them with the bounds of the range. It skips strings, quoted names and comments.
  grid.addEventListener("toggle", ({ target }) => {
    const panel = panelOf(target), bound = (ms, none) => `'${ms === undefined ? none : new Date(ms).toISOString()}'::timestamptz`;
    if (!panel) return;
    const values = { $1: bound(frame.from, "-infinity"), $2: bound(frame.to, "infinity") };
    const zone = panel.result.ranged && new URLSearchParams(board.dataset.view).get("zone");
    const setting = zone && zone !== "UTC" ? `SET TIME ZONE '${zone.replaceAll("'", "''")}';\n` : "";
    const q = setting + panel.query.replace(/'[^']*'|"[^"]*"|--.*|(?<![\w$])\$[12]\b/g, (token) => values[token] ?? token);
    target.querySelector("[data-query]").href = "/sql?" + new URLSearchParams({ q });
  }, true);

  let dragged;
  const markTarget = (target) => panels.forEach((p) => p.element.classList.toggle("target", p === target && p !== dragged));
  grid.addEventListener("dragstart", (e) => (dragged = e.target.matches?.("h2") ? panelOf(e.target) : undefined));
  grid.addEventListener("dragend", () => markTarget((dragged = undefined)));
  grid.addEventListener("dragover", (e) => {
    if (!dragged) return;
    e.preventDefault();
    markTarget(panelOf(e.target));
  });
  grid.addEventListener("drop", (e) => {
    const anchor = panelOf(e.target);
    if (!dragged || !anchor || anchor === dragged) return;
    e.preventDefault();
    move(dragged, anchor);
  });

  const openMenus = () => [...board.querySelectorAll(".menu[open]")];
  document.addEventListener("click", (e) => openMenus().forEach((menu) => menu.contains(e.target) || (menu.open = false)));
  document.addEventListener("keydown", (e) => {
    if (e.key !== "Escape") return;
    for (const menu of openMenus()) {
      menu.open = false;
      menu.querySelector("summary").focus();
    }
  });

  for (const a of board.querySelectorAll("[data-link]")) a.href = link(a.dataset.link);
  // A link that is copied from the address bar must not refer to the statement that this browser ran.
  const url = new URL(location);
  url.searchParams.delete("ran");
  history.replaceState(null, "", url);
}
