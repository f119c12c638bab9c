// The console's script. Pages work without it; it keeps them up to date and handles keyboard shortcuts.
"use strict";

const remembered = {
  get(name) { try { return localStorage.getItem(name); } catch { return null; } },
  set(name, value) { try { localStorage.setItem(name, value); } catch { /* for this page only */ } },
};

// --- Parts of the page, replaced as the node sends them

// renew gives an element new content, and keeps the elements that stay: whoever has the focus, a selection or an open <details>
// in one of them keeps it.
function renew(at, next) {
  const old = [...at.childNodes], fresh = [...next.childNodes];
  fresh.forEach((node, i) => {
    const was = old[i];
    if (!was) return at.append(node);
    if (was.nodeType !== node.nodeType || was.nodeName !== node.nodeName || was.id !== node.id) return was.replaceWith(node);
    if (node.nodeType !== Node.ELEMENT_NODE) {
      if (was.data !== node.data) was.data = node.data;
      return;
    }
    if (was.hasAttribute("data-chart") && node.hasAttribute("data-chart")) return void (was.dataset.chart = node.dataset.chart); // charts.js owns its children
    if (was === document.activeElement && "value" in was) return;
    for (const { name } of [...was.attributes]) {
      if (!node.hasAttribute(name) && name !== "open") was.removeAttribute(name);
    }
    for (const { name, value } of node.attributes) {
      if (was.getAttribute(name) !== value) was.setAttribute(name, value);
    }
    renew(was, node);
  });
  old.slice(fresh.length).forEach((node) => node.remove());
}

function showPart({ part, html }) {
  // A parsed document runs no scripts; and what users wrote in it was escaped by the node.
  const next = new DOMParser().parseFromString(html, "text/html").body;
  if (part === "title") title = `${next.textContent} · Millrace`;
  const at = document.querySelector(`[data-part="${CSS.escape(part)}"]`);
  if (!at) return;
  console_.time.localize(next); // first, so that an unchanged time keeps its text node, and a selection in it
  renew(at, next);
  console_.charts.drawFigures();
}

// --- The stream of changes

// A page's script handles further events with millrace.on.NAME = (data) => ..., and buttons with millrace.doing.NAME.
const console_ = { on: { part: showPart }, paused: false, renew, tell, zone: Intl.DateTimeFormat().resolvedOptions().timeZone ?? "" };
window.millrace = console_;

const browser = remembered.get("browser") || Math.random().toString(36).slice(2);
remembered.set("browser", browser);

// In milliseconds. A stream that ends is opened again, so only a longer gap is reported. The node sends a heartbeat every 5 seconds.
const retryPause = 3000, maxGap = 5000, maxSilence = 16000;

let stream, reopening, watchdog, gap;
let heard = new Date(); // when the node last sent something
let silent = false; // the node does not respond
let trouble; // { status, text }: why the node cannot update the page. It lasts until the node sends data again.
let title = document.title;

function listen() {
  stream?.close();
  [reopening, watchdog].forEach(clearTimeout);
  showState();
  if (!("live" in document.body.dataset) || document.hidden || console_.paused) return void (gap = clearTimeout(gap));
  const url = new URL(location);
  url.searchParams.set("live", browser);
  url.hash = "";
  const own = (stream = new EventSource(url));
  own.onerror = async () => {
    document.dispatchEvent(new Event("disconnected"));
    gap ??= setTimeout(reportSilence, maxGap);
    if (own.readyState !== EventSource.CLOSED) return; // the browser tries again by itself
    const refusal = await refusalOf(url);
    if (stream !== own) return;
    reopening = setTimeout(listen, retryPause);
    if (refusal) reportTrouble(refusal);
  };
  own.addEventListener("hello", noteHeard);
  own.addEventListener("trouble", (e) => reportTrouble(JSON.parse(e.data)));
  for (const [name, show] of Object.entries(console_.on)) {
    own.addEventListener(name, (e) => {
      show(JSON.parse(e.data));
      trouble = undefined;
      noteHeard();
    });
  }
  watch();
}

// refusalOf asks why the node has refused a stream, which an EventSource does not reveal.
async function refusalOf(url) {
  try {
    const response = await fetch(url, { signal: AbortSignal.timeout(maxGap) });
    if (response.ok) return void response.body.cancel();
    const text = new DOMParser().parseFromString(await response.text(), "text/html").querySelector("main .lead")?.textContent;
    return text ? { status: response.status, text: text[0].toUpperCase() + text.slice(1) } : undefined; // otherwise a proxy has answered
  } catch { return undefined; }
}

function watch() {
  clearTimeout(watchdog);
  watchdog = setTimeout(() => { reportSilence(); listen(); }, maxSilence);
}

function noteHeard() {
  [heard, silent, gap] = [new Date(), false, clearTimeout(gap)];
  watch();
  showState();
}

function reportSilence() {
  silent = true;
  showState();
}

function reportTrouble(next) {
  trouble = next;
  noteHeard();
  if (next.status !== 401 && next.status !== 403) return;
  // Another attempt would fail too, and add a denial to the audit log.
  stream.close();
  [reopening, watchdog].forEach(clearTimeout);
  document.dispatchEvent(new Event("disconnected"));
}

// showState says whether the page is up to date. A title that reports a state, such as "All is well", is replaced while it is not.
let told = "";
function showState() {
  let text = "";
  if (silent) text = `This node is not responding. The data shown is from ${console_.time.text(heard)}; the page resumes automatically when the node is back.`;
  else if (trouble?.status === 401) text = "Your session has ended, so this page is no longer updated. ";
  else if (trouble) text = `The data shown is not up to date. ${trouble.text}.${trouble.status === 403 ? " Reload the page to try again." : ""}`;
  if (text !== told) {
    tell((told = text));
    const login = { href: "/login?" + new URLSearchParams({ to: location.pathname + location.search }), textContent: "Log in again" };
    if (!silent && trouble?.status === 401) document.querySelector(".lost").append(Object.assign(document.createElement("a"), login));
  }
  const idle = document.hidden || console_.paused, neutral = document.querySelector("[data-neutral-title]")?.dataset.neutralTitle;
  document.body.classList.toggle("not-live", Boolean(idle || text));
  const shown = !neutral || !(idle || text) ? title : `${text ? "Not up to date" : neutral} · Millrace`;
  if (document.title !== shown) document.title = shown;
}

function tell(text) {
  const at = document.querySelector(".lost");
  at.textContent = text;
  at.hidden = !text;
}

function pause() {
  console_.paused = !console_.paused;
  for (const b of document.querySelectorAll('[data-do="pause"]')) {
    b.textContent = console_.paused ? "Resume" : "Pause";
    b.setAttribute("aria-pressed", console_.paused);
  }
  listen();
}

// --- Buttons, settings and keys

const doing = {
  pause,
  keys() { document.getElementById("keys").showModal(); },
  async copy(button) {
    const text = button.parentElement.querySelector("pre").textContent;
    try {
      await navigator.clipboard.writeText(text);
      button.textContent = "Copied";
    } catch { // not allowed, as over plain HTTP: the user's own copy works on what is selected
      getSelection().selectAllChildren(button.parentElement.querySelector("pre"));
      button.textContent = "Selected";
    }
    setTimeout(() => (button.textContent = "Copy"), 2000);
  },
};
console_.doing = doing;

document.addEventListener("click", (e) => {
  const button = e.target.closest?.("[data-do]");
  if (button) doing[button.dataset.do]?.(button);
});

// The menu of a narrow window would cover the element that receives the focus after it.
document.addEventListener("focusin", (e) => {
  if (!e.target.closest("#sections, [popovertarget]")) document.querySelector("#sections:popover-open")?.hidePopover();
});

function settings() {
  for (const input of document.querySelectorAll("[data-setting]")) {
    const name = input.dataset.setting, value = remembered.get(name) ?? "";
    input.checked = input.type === "radio" ? value === input.value : value !== "off";
    input.onchange = () => {
      remembered.set(name, input.type === "radio" ? input.value : input.checked ? "" : "off");
      if (name === "theme") document.documentElement.dataset.theme = input.value;
    };
  }
}

let after = 0; // when g was pressed
document.addEventListener("keydown", (e) => {
  if (e.ctrlKey || e.metaKey || e.altKey || remembered.get("keys") === "off") return;
  if (document.querySelector("dialog[open]")) return;
  // Until the next frame, a dialog that was closed still has the focus in one of its fields: nobody types there.
  if (e.composedPath()[0].matches("input, textarea, select, [contenteditable]") && !e.target.closest("dialog")) return;
  const link = Date.now() - after < 1500 && document.querySelector(`nav [data-key="${CSS.escape(e.key)}"]`);
  after = 0;
  if (link) link.click();
  else if (e.key === "g") return void (after = Date.now());
  else if (e.key === "?") doing.keys();
  else if (e.key === "p" && "live" in document.body.dataset) pause();
  else if (e.key === "/") ([...document.querySelectorAll("main input[type=search]")].find((field) => field.offsetWidth) ?? document.querySelector(".find input")).focus();
  else return;
  e.preventDefault();
});

document.addEventListener("visibilitychange", listen);
settings();
// The page's own deferred scripts have registered their event handlers by then.
document.addEventListener("DOMContentLoaded", listen);
