// Draws the charts of package chart, and the metrics of the console's pages. Users' text reaches the page only as text nodes.
"use strict";
{
  function element(tag, className, ...children) {
    const e = document.createElement(tag);
    if (className) e.className = className;
    e.append(...children);
    return e;
  }

  // color resolves a variable of the style sheet, because a canvas cannot.
  function color(name, alpha = 1) {
    const probe = document.body.appendChild(element("i"));
    probe.style.color = `var(--${name})`;
    const [r, g, b] = getComputedStyle(probe).color.match(/[\d.]+/g);
    probe.remove();
    return `rgb(${r} ${g} ${b} / ${alpha})`;
  }

  const colors = 12; // --series-0 and so on; further series repeat them with a dashed line
  const seriesColor = (slot) => "series-" + (slot % colors);

  // --- Formats

  const numberFormats = new Map();
  function decimal(value, options) {
    const key = JSON.stringify(options);
    if (!numberFormats.has(key)) numberFormats.set(key, new Intl.NumberFormat("en", { signDisplay: "negative", ...options }));
    return numberFormats.get(key).format(value); // a string keeps all of its digits
  }

  const scales = {
    bytes: [[1, "B"], [2 ** 10, "KiB"], [2 ** 20, "MiB"], [2 ** 30, "GiB"], [2 ** 40, "TiB"], [2 ** 50, "PiB"]],
    seconds: [[1e-6, "µs"], [1e-3, "ms"], [1, "s"], [60, "min"], [3600, "h"], [86400, "d"]],
    milliseconds: [[1e-3, "µs"], [1, "ms"], [1e3, "s"], [6e4, "min"], [3.6e6, "h"], [8.64e7, "d"]],
  };

  // formatter returns a function that writes a number, or the text of one, with a panel's options.
  function formatter({ format, decimals, prefix = "", unit = "" }) {
    const digits = (v, most) => (decimals !== undefined ? { minimumFractionDigits: +decimals, maximumFractionDigits: +decimals }
      : Math.abs(v) < 1 ? { maximumSignificantDigits: 3 } : { maximumFractionDigits: most });
    const suffix = /^[\p{L}\p{Sc}]/u.test(unit) ? " " + unit : unit;
    function write(value) {
      const v = Number(value);
      if (format === "percent") return decimal(value, { style: "percent", ...digits(v * 100, 1) });
      if (format === "compact") return decimal(value, { notation: "compact", ...digits(v, 1) });
      if (format === "plain") return decimal(value, { useGrouping: false, ...digits(1, 10) });
      if (!scales[format]) return decimal(value, digits(v, 2));
      const [size, name] = scales[format].findLast(([size]) => size <= Math.abs(v || 1)) ?? scales[format][0];
      return decimal(v / size, digits(v / size, 1)) + " " + name;
    }
    return (value) => {
      if (typeof value !== "number" && typeof value !== "string") return "NULL";
      if (!Number.isFinite(Number(value))) return String(value);
      return write(value).replace(/^-?/, (sign) => sign + prefix) + suffix;
    };
  }

  // axisLabels writes ticks as briefly as possible while they remain exact enough to differ.
  function axisLabels(ticks, options) {
    const plain = !options.format || options.format === "number", base = { ...options, decimals: undefined, unit: options.unit?.length > 2 ? "" : options.unit };
    const large = plain && ticks.some((t) => Math.abs(t) >= 10000) && ticks.every((t) => t === Number(t.toPrecision(2)));
    for (const choice of [large ? { ...base, format: "compact" } : base, base, { ...base, decimals: 3 }]) {
      const labels = ticks.map(formatter(choice));
      if (new Set(labels).size === labels.length) return labels;
    }
    return ticks.map(String);
  }

  const isTime = (kind) => kind === "instant" || kind === "local" || kind === "date";

  const { time } = window.millrace;

  // Only an instant is converted to the browser's time zone.
  function positionText(x, { kind }) {
    if (!isTime(kind)) return formatter(kind === "identifier" ? { format: "plain" } : {})(x);
    const at = new Date(Math.round(x * 1000));
    return (kind === "date" ? time.parts(at, false)?.date : time.text(at, { zoned: kind === "instant", exact: true })) ?? String(x);
  }

  // timeLabels writes the ticks of a time axis. Below the time of day, a second line has the date wherever that changes.
  function timeLabels(ticks, step, kind) {
    const day = 86400;
    let last;
    return ticks.map((t) => {
      const p = time.parts(new Date(Math.round(t * 1000)), kind === "instant");
      if (!p) return String(t);
      if (step >= day) return p.date;
      const below = p.date === last ? "" : "\n" + p.date;
      last = p.date;
      return p.clock + (step < 1 ? p.fraction : "") + below;
    });
  }

  // cellText writes a value of a table, which is PostgreSQL's text or a number.
  function cellText(value, column, format) {
    if (typeof value !== "string" && typeof value !== "number") return value === null ? "NULL" : "";
    if (column.kind === "number") return format(value);
    if (column.kind === "coordinate") return formatter({ decimals: 5 })(value);
    if (typeof value === "number") return positionText(value, column);
    return column.kind === "instant" ? time.local(value) : value;
  }

  // --- Parts that several types share

  function swatch(slot) {
    const mark = element("i", "swatch" + (slot >= colors ? " dashed" : ""));
    mark.style.color = `var(--${seriesColor(slot)})`;
    return mark;
  }

  // assignSlots gives each name a color that it keeps while other series come and go.
  function assignSlots(view, names) {
    const kept = new Map(names.filter((n) => view.slots?.has(n)).map((n) => [n, view.slots.get(n)])), used = new Set(kept.values());
    const slots = names.map((name, i) => {
      if (kept.has(name) && names.indexOf(name) === i) return kept.get(name);
      let slot = 0;
      while (used.has(slot)) slot++;
      used.add(slot);
      return slot;
    });
    view.slots = new Map(names.map((name) => [name, slots[names.indexOf(name)]]));
    return slots;
  }

  // showLegend lists the series. With toggle, each is a button that hides or shows its series.
  function showLegend(view, names, slots, toggle) {
    const key = JSON.stringify([names, slots]);
    if (view.legendKey === key) return;
    view.legendKey = key;
    view.legend.hidden = names.length === 0;
    view.legend.replaceChildren(...names.map((name, i) => {
      const item = element(toggle ? "button" : "span", "", swatch(slots[i]), element("span", "", name));
      item.title = name;
      if (!toggle) return item;
      item.type = "button";
      item.setAttribute("aria-pressed", !view.muted.has(name));
      item.onclick = () => {
        if (!view.muted.delete(name)) view.muted.add(name);
        item.setAttribute("aria-pressed", !view.muted.has(name));
        toggle(i, !view.muted.has(name));
      };
      return item;
    }));
  }

  // showTip places a tooltip beside a point of the stage, or hides it if there are no lines.
  function showTip(view, x, y, lines) {
    view.tip.hidden = !lines;
    if (!lines) return;
    view.tip.replaceChildren(...lines);
    const { offsetWidth: width, offsetHeight: height } = view.tip, { clientWidth, clientHeight } = view.stage;
    view.tip.style.left = Math.max(0, x + 14 + width > clientWidth ? x - 14 - width : x + 14) + "px";
    view.tip.style.top = Math.max(0, Math.min(y - height / 2, clientHeight - height)) + "px";
  }

  function describe(view, text) {
    view.stage.setAttribute("role", "img");
    view.stage.setAttribute("aria-label", text);
  }

  function scrollable(view) {
    view.stage.tabIndex = 0;
    view.stage.setAttribute("role", "group");
    view.stage.setAttribute("aria-label", view.options.title ?? "Result");
  }

  // --- Lines, and bars over time

  const powersOfTwo = Array.from({ length: 60 }, (_, i) => 2 ** i);
  const wholeNumbers = Array.from({ length: 15 }, (_, i) => [1, 2, 5].map((n) => n * 10 ** i)).flat();
  const wholeDays = [1, 2, 3, 7, 14, 30, 60, 90, 180, 365, 730, 1825, 3650, 9125, 18250, 36500].map((days) => days * 86400);

  // valueRange includes zero, unless that would flatten values that vary little.
  function valueRange(low, high, fromZero) {
    if (low === null) return [0, 1];
    if (!fromZero && low > high * 0.6 && low < high) return [low - (high - low) * 0.15, high + (high - low) * 0.15];
    return [Math.min(0, low * 1.1), high > 0 ? high * 1.1 : low < 0 ? 0 : 1];
  }

  function positionRange(view, low, high) {
    const { chart: { axis, type, x }, options: { range, binWidth } } = view;
    if (binWidth) return [x[0], x.at(-1) + binWidth];
    if (range && axis.kind === "instant") [low, high] = [range.from, range.open ? Math.max(range.to, high) : range.to];
    const single = low === high ? (axis.kind === "date" ? 86400 : isTime(axis.kind) ? 60 : 1) : 0;
    const margin = single || (type === "bar" ? (x.at(-1) - x[0]) / Math.max(1, x.length - 1) / 2 : 0);
    return [low - margin, high + margin];
  }

  // pointedAt returns the index of the position under the cursor. With the option binWidth, each bar starts at its position and has that width.
  function pointedAt({ chart, options }, plot, left) {
    return options.binWidth ? Math.max(0, chart.x.findLastIndex((x) => x <= plot.posToVal(left, "x"))) : plot.cursor.idx;
  }

  function plotTip(view, plot) {
    const { left, top } = plot.cursor, idx = pointedAt(view, plot, left), { chart, options } = view, format = formatter(options), most = 10;
    if (idx == null || left < 0) return showTip(view);
    const values = chart.series.map((s, i) => ({ name: s.name, slot: view.plotted[i], value: s.values[idx] }))
      .filter((s) => typeof s.value === "number" && !view.muted.has(s.name)).sort((a, b) => b.value - a.value);
    showTip(view, left + plot.over.offsetLeft, top, [
      element("p", "soft", positionText(chart.x[idx], chart.axis)),
      ...values.slice(0, most).map((s) => element("p", "", swatch(s.slot), element("span", "", s.name), element("b", "", format(s.value)))),
      ...(values.length > most ? [element("p", "soft", `and ${values.length - most} more`)] : []),
    ]);
  }

  // isolated returns the points that no line would reach, or all of them if there are few.
  function isolated(plot, series) {
    const values = plot.data[series], present = values.flatMap((v, i) => (v === undefined ? [] : [i])), number = (k) => typeof values[present[k]] === "number";
    const points = present.filter((_, k) => number(k) && (present.length <= 12 || (!number(k - 1) && !number(k + 1))));
    return points.length ? points : null;
  }

  function plotOptions(view, slots) {
    const { chart, options } = view, { kind } = chart.axis, bars = chart.type === "bar";
    const axis = { stroke: color("soft"), font: "11px " + getComputedStyle(document.body).fontFamily, ticks: { show: false }, gap: 7 };
    const zooms = Boolean(options.zoom) && kind === "instant";
    return {
      width: view.stage.clientWidth, height: view.stage.clientHeight, padding: [8, 36, 0, 0], legend: { show: false },
      cursor: { y: false, drag: { x: zooms, y: false, setScale: false, dist: 8 }, points: { show: !bars && undefined, size: 7 } },
      ...(kind !== "instant" && { tzDate: (t) => uPlot.tzDate(new Date(t * 1000), "UTC") }),
      scales: {
        x: { time: isTime(kind), range: (_, low, high) => positionRange(view, low, high) },
        y: { range: (_, low, high) => valueRange(low, high, bars || options.fromZero) },
      },
      axes: [{
        ...axis, grid: { show: false }, space: 84, size: isTime(kind) ? 38 : 26, lineGap: 1.3, ...(kind === "date" && { incrs: wholeDays }),
        values: (_, ticks, _axis, _space, step) => (isTime(kind) ? timeLabels(ticks, step, kind) : ticks.map((t) => positionText(t, chart.axis))),
      }, {
        ...axis, grid: { stroke: color("line", 0.7), width: 1 }, space: 30, ...(options.format === "bytes" && { incrs: powersOfTwo }), ...(options.binWidth && { incrs: wholeNumbers }),
        values: (_, ticks) => axisLabels(ticks, view.options), size: (_, labels) => 12 + 6.8 * Math.max(2, ...(labels ?? []).map((l) => l.length)),
      }],
      series: [{}, ...chart.series.map(({ name }, i) => ({
        show: !view.muted.has(name), stroke: color(seriesColor(slots[i])), dash: slots[i] >= colors ? [6, 4] : [], width: bars ? 0 : 1.75,
        fill: bars ? color(seriesColor(slots[i])) : slots.length === 1 ? color(seriesColor(slots[i]), 0.1) : undefined,
        points: { show: false, filter: bars ? undefined : isolated, size: 5, fill: color(seriesColor(slots[i])) },
        ...(bars && { paths: uPlot.paths.bars(options.binWidth ? { size: [1, Infinity, 1], gap: 1, align: 1 } : { size: [0.7, 48, 1] }) }),
      }))],
      hooks: {
        ready: [(plot) => options.pick && plot.over.addEventListener("click", (e) => options.pick(pointedAt(view, plot, e.offsetX)))],
        setCursor: [(plot) => plotTip(view, plot)],
        setSelect: [(plot) => plot.select.width > 0 && options.zoom(plot.posToVal(plot.select.left, "x"), plot.posToVal(plot.select.left + plot.select.width, "x"))],
      },
    };
  }

  function drawPlot(view) {
    const { chart, options, stage } = view, names = chart.series.map((s) => s.name), slots = assignSlots(view, names);
    showLegend(view, names.length > 1 ? names : [], slots, (i, show) => view.plot.setSeries(i + 1, { show }));
    const data = [chart.x, ...chart.series.map((s) => s.values.map((v) => (v === false ? undefined : v)))];
    const shape = JSON.stringify([names, slots, chart.axis.kind, stage.clientWidth, stage.clientHeight]);
    describe(view, `${options.title ?? "Chart"}: ${names.join(", ")} by ${chart.axis.name}`);
    view.plotted = slots;
    if (view.shape === shape) return view.plot.setData(data);
    view.plot?.destroy();
    view.shape = shape;
    view.plot = new uPlot(plotOptions(view, slots), data, stage);
  }

  // --- Types that are made of elements

  // replace updates the stage in place, which keeps a selection and the scroll position.
  const replace = (view, ...children) => window.millrace.renew(view.stage, element("div", "", ...children));

  function drawBars(view) {
    const { chart: { labels, series }, options } = view, format = formatter(options), slots = assignSlots(view, series.map((s) => s.name));
    showLegend(view, series.length > 1 ? series.map((s) => s.name) : [], slots);
    const all = series.flatMap((s) => s.values), low = Math.min(0, ...all), span = Math.max(0, ...all) - low || 1;
    scrollable(view);
    view.stage.replaceChildren(element("div", "bar-list", ...labels.map((label, row) => {
      const name = element("span", "bar-label", label);
      name.title = label;
      return element("div", "", name, element("span", "bar-track", ...series.map((s, i) => {
        const bar = element("i"), value = s.values[row] ?? 0;
        bar.style.marginLeft = ((Math.min(0, value) - low) / span) * 100 + "%";
        bar.style.width = (Math.abs(value) / span) * 100 + "%";
        bar.style.background = `var(--${seriesColor(slots[i])})`;
        return element("span", "", bar);
      })), element("span", "bar-value", ...series.map((s) => element("span", "", format(s.values[row])))));
    })));
  }

  function drawNumber(view) {
    const { chart: { columns, rows: [row] }, options } = view, texts = columns.map((c, i) => cellText(row[i], c, formatter(options)));
    view.stage.style.setProperty("--characters", texts.reduce((n, text, i) => n + Math.max(text.length, i ? 3 : 0) + (i ? 2 : 0), 0));
    replace(view, ...columns.map((column, i) => {
      const value = element("strong", row[i] === null ? "null" : "", texts[i]);
      value.title = row[i] ?? "NULL";
      return element("p", "", value, ...(columns.length > 1 ? [element("span", "", column.name)] : []));
    }));
  }

  // The number format of a table applies to its last numeric column, unless the table shows the values of a chart.
  function drawTable(view) {
    const { chart: { columns, rows, links, ofChart }, options } = view, last = columns.findLastIndex((c) => c.kind === "number");
    const formats = columns.map((_, i) => formatter(i === last || (ofChart && i > 0) ? options : {}));
    const align = (c) => (["number", "identifier", "coordinate"].includes(c.kind) ? "n" : "");
    scrollable(view);
    replace(view, element("table", "",
      element("thead", "", element("tr", "", ...columns.map((c) => element("th", align(c), c.name)),
        ...(links ? [element("th", "traces", element("span", "unseen", "Records"))] : []))),
      element("tbody", "", ...rows.map((row, at) => element("tr", "", ...columns.map((c, i) => {
        const cell = element("td", align(c) + (row[i] === null ? " null" : ""), cellText(row[i], c, formats[i]));
        if (typeof row[i] === "string" && (row[i] !== cell.textContent || row[i].length > 40)) cell.title = row[i];
        return cell;
      }), ...(links ? [traceCell(links[at])] : []))))));
  }

  // traceCell returns a cell like the template tracecell.
  function traceCell(href) {
    const title = "Show the records behind this row";
    return element("td", "traces", href && Object.assign(element("a", "trace-link"), { href, title, ariaLabel: title }));
  }

  // asTable returns the values of a chart as a table, the newest first.
  function asTable(chart) {
    if (chart.error || chart.empty || chart.rows) return chart;
    const most = 500, text = (name) => ({ name, kind: "text" }), coordinate = (name) => ({ name, kind: "coordinate" });
    const parts = [[chart.axis, chart.x], [text("label"), chart.labels], [coordinate("longitude"), chart.lon], [coordinate("latitude"), chart.lat],
      ...(chart.series ?? []).map((s) => [{ name: s.name, kind: "number" }, s.values])].filter(([, values]) => values);
    const rows = (parts[0]?.[1] ?? []).map((_, row) => parts.map(([, values]) => values[row]));
    if (chart.x) rows.reverse();
    const notes = [...(chart.notes ?? []), ...(rows.length > most ? [`The table shows ${most} of ${rows.length} rows.`] : [])];
    return { type: "table", ofChart: true, columns: parts.map(([column]) => column), rows: rows.slice(0, most), notes };
  }

  function drawMessage(view) {
    const { error } = view.chart;
    if (error) scrollable(view);
    replace(view, error ? element("p", "failure", element("span", "mark critical", "Error"), " ", error)
      : element("p", "soft", view.options.empty ?? (view.options.range ? "No rows in this time range" : "No rows")));
  }

  // --- Views

  const types = { plot: drawPlot, bar: drawBars, number: drawNumber, table: drawTable, message: drawMessage };
  const views = new Map(); // by host element
  const resized = new ResizeObserver((entries) => requestAnimationFrame(() => entries.forEach(({ target }) => {
    const view = views.get(target);
    if (view?.type === "plot" || view?.type === "map") types[view.type](view);
  })));

  function remove(host) {
    views.get(host)?.plot?.destroy();
    views.delete(host);
    resized.unobserve(host);
  }

  // draw shows a chart in an element of class visual, or updates the one that is there.
  function draw(host, chart, options = {}) {
    const bare = chart.error || chart.empty || (chart.type === "line" && !chart.x) || (chart.type === "bar" && !chart.x && !chart.labels);
    const type = bare ? "message" : chart.x ? "plot" : chart.type;
    let view = views.get(host);
    if (view?.type !== type) {
      remove(host);
      view = { type, muted: new Set(), stage: element("div", "stage " + type), legend: element("div", "legend"), notes: element("p", "notes"), tip: element("div", "tip") };
      view.legend.hidden = view.tip.hidden = true;
      host.replaceChildren(view.stage, view.legend, view.notes, view.tip);
      views.set(host, view);
      resized.observe(host);
    }
    Object.assign(view, { chart, options });
    view.notes.hidden = !chart.notes;
    view.notes.textContent = chart.notes?.join(" ") ?? "";
    types[type](view);
  }

  // --- Figures that the node renders into a page

  const metricFormats = {
    rate: { unit: "/s" }, percent: { unit: "%" }, seconds: { format: "seconds" }, bytes: { format: "bytes" }, byterate: { format: "bytes", unit: "/s" },
  };

  function drawFigure(figure) {
    const host = figure.querySelector(".visual"), details = figure.querySelector("details");
    if (figure.drawn === figure.dataset.chart) return;
    figure.drawn = figure.dataset.chart;
    const data = JSON.parse(figure.dataset.chart);
    if (data.type) return draw(host, data);
    const chart = {
      type: "line", axis: { name: "time", kind: "instant" }, x: data.at, series: (data.names ?? []).map((name, i) => ({ name, values: data.lines[i] })),
      empty: !data.lines?.some((line) => line?.some((v) => v !== null)),
    };
    const options = { ...metricFormats[data.unit], title: data.title, fromZero: true, empty: "No data yet" };
    draw(host, chart, options);
    details.ontoggle = () => details.open && draw(details.querySelector(".visual"), asTable(chart), options);
    details.ontoggle();
  }

  function drawFigures() {
    for (const host of views.keys()) if (!host.isConnected) remove(host);
    document.querySelectorAll("[data-chart]").forEach(drawFigure);
  }

  function recolor() {
    for (const view of views.values()) {
      view.shape = view.palette = undefined;
      types[view.type](view);
    }
  }

  window.millrace.charts = { draw, remove, asTable, formatter, drawFigures, types, parts: { element, color, seriesColor, assignSlots, showLegend, showTip } };
  window.millrace.on.chart = (chart) => {
    const figure = document.querySelector(`[data-id="${CSS.escape(chart.id)}"]`);
    if (!figure) return;
    figure.dataset.chart = JSON.stringify(chart);
    drawFigure(figure);
  };
  matchMedia("(prefers-color-scheme: dark)").addEventListener("change", recolor);
  new MutationObserver(recolor).observe(document.documentElement, { attributeFilter: ["data-theme"] });
  document.addEventListener("DOMContentLoaded", drawFigures);
}
