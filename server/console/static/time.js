// The console's one format for times, which is PostgreSQL's: 2026-01-31 13:00:00+01. The node writes UTC, and this script converts it to
// the browser's time zone. The offset is always shown, so a time that is copied into a statement denotes the same instant.
"use strict";
{
  const pad = (n) => String(Math.floor(n)).padStart(2, "0");

  // parts splits a Date into the parts of the format. Without zoned, it is read in UTC and has no offset.
  function parts(at, zoned = true) {
    const minutes = zoned ? -Math.round(at.getTimezoneOffset()) : 0, size = Math.abs(minutes), shifted = new Date(+at + minutes * 60000);
    if (Number.isNaN(+shifted)) return undefined;
    const [date, clock, fraction] = shifted.toISOString().split(/T|(?=\.)|Z/);
    return { date, clock, fraction, offset: zoned ? (minutes < 0 ? "-" : "+") + pad(size / 60) + (size % 60 ? ":" + pad(size % 60) : "") : "" };
  }

  const join = (p, fraction) => `${p.date} ${p.clock}${fraction}${p.offset}`;

  // text writes a Date to the second, or to the millisecond if exact is set.
  function text(at, { zoned, exact } = {}) {
    const p = parts(at, zoned);
    return p && join(p, exact ? p.fraction.replace(/\.?0+$/, "") : "");
  }

  // local converts the text of a time in UTC, and keeps its microseconds. Other texts, such as "infinity", are returned unchanged.
  function local(utc) {
    const [, date, clock, fraction = ""] = /^(\d{4}-\d\d-\d\d)[ T](\d\d:\d\d:\d\d)(\.\d+)?(?:Z|\+00)$/.exec(utc) ?? [];
    return date ? join(parts(new Date(`${date}T${clock}Z`)), fraction) : utc;
  }

  function localize(within) {
    for (const t of within.querySelectorAll("time[datetime]")) {
      t.title = t.textContent;
      t.textContent = local(t.dateTime);
    }
  }

  window.millrace.time = { parts, text, local, localize };
  localize(document);
}
