// The worksheet: connects the editor to the form, marks errors, and fills the object browser and the history.
"use strict";
{
  const { doing, sqlEditor } = window.millrace, script = document.currentScript;
  const form = document.querySelector(".sheet"), field = form.elements.q, results = document.querySelector('[data-part="results"]');
  const cancel = form.querySelector('[data-do="cancel"]'), syntax = form.querySelector(".syntax");
  const ranText = field.value; // the text that the results belong to

  function element(name, properties, ...children) {
    const created = Object.assign(document.createElement(name), properties);
    created.append(...children);
    return created;
  }

  // Without the server's list, completion still offers keywords.
  const vocabulary = fetch("/sql/vocabulary").then((response) => response.json()).catch(() => ({ relations: [], functions: [], failed: true }));

  let checking;
  const editor = sqlEditor({
    text: ranText, nonce: script.nonce, vocabulary,
    onRun: () => form.requestSubmit(form.querySelector("button:not([name])")),
    onChange() {
      field.value = editor.text();
      clearTimeout(checking);
      checking = setTimeout(checkSyntax, 700);
    },
  });
  field.hidden = true;
  field.after(editor.element);

  // --- Errors

  const maxCheckedLength = 100_000;

  async function checkSyntax() {
    const text = editor.text();
    let found = null;
    if (text.trim() && text.length <= maxCheckedLength) {
      found = await fetch("/sql/check", { method: "POST", body: new URLSearchParams({ q: text }) }).then((response) => response.json()).catch(() => null);
    }
    if (text !== editor.text()) return;
    let error = found && { ...editor.rangeOf(found.char), message: found.message };
    // The last word of a statement that is still being typed is not an error yet.
    if (error && !text.slice(error.to).trim() && editor.cursor() >= error.to && !text.trimEnd().endsWith(";")) error = null;
    editor.mark(error ?? runError());
    syntax.textContent = error?.message ?? "";
  }

  // runError returns the error among the results, as long as the editor still has the text that ran.
  function runError() {
    const place = results.querySelector("[data-char]")?.dataset;
    return place && editor.text() === ranText ? { ...editor.rangeOf(+place.char, +place.length), message: place.message } : null;
  }

  let marked;
  function resultsChanged() {
    cancel.hidden = !results.querySelector("[data-running]");
    const error = runError();
    if (error?.message !== marked) editor.mark(error);
    marked = error?.message;
  }

  doing.mistake = (button) => editor.select(editor.rangeOf(+button.closest("[data-char]").dataset.char));

  // --- Running and canceling

  let slow; // the timer after which a run's page no longer shows the previous results

  function showInstead(text, running) {
    if (!window.millrace.paused) doing.pause();
    const note = element("p", { className: "lead" }, text);
    note.toggleAttribute("data-running", running);
    results.replaceChildren(note);
  }

  // The ID of a run is chosen here, because a canceled request returns nothing, although some of its statements may have made changes.
  form.addEventListener("submit", () => {
    form.elements.run.value = crypto.getRandomValues(new Uint32Array(4)).reduce((id, n) => id + n.toString(16).padStart(8, "0"), "");
    clearTimeout(slow);
    slow = setTimeout(showInstead, 400, "Running …", true);
  });
  addEventListener("pageshow", (e) => e.persisted && location.reload()); // the Back button must not restore "Running …"

  // Closing the request, or the event stream, cancels the statement.
  doing.cancel = async () => {
    window.stop();
    clearTimeout(slow);
    const run = form.elements.run.value, outcome = "/sql?ran=" + run;
    showInstead(run ? "Canceling …" : "Canceled.", false);
    if (!run) return;
    try {
      const page = new DOMParser().parseFromString(await (await fetch(outcome)).text(), "text/html");
      if (page.querySelector(".result, [data-running]") || !page.querySelector(".sheet")) location.assign(outcome);
      else showInstead("Canceled.", false); // the text only reads
    } catch {
      showInstead("The node is not responding, so it is not known which statements ran.", false);
    }
  };

  // --- History, which is stored in this browser, separately for each user

  const past = document.querySelector(".history"), historyKey = ["statements", script.dataset.user].filter(Boolean).join(" ");
  const maxEntries = 50, maxEntryLength = 20_000;
  // A text that may contain a credential is not stored.
  const secret = /(password|passwd|secret|token|routing_key|api_?key)['"]?\s*=\s*['"]|\bpassword\s+(e?'|\$)|\bsecret\b[^;]*\bas\s+'|:\/\/[^\/\s:@']*:[^@\s']+@/i;

  function readHistory() {
    try { return JSON.parse(localStorage.getItem(historyKey)) ?? []; } catch { return []; }
  }

  function writeHistory(texts) {
    try { localStorage.setItem(historyKey, JSON.stringify(texts.slice(0, maxEntries))); } catch { /* storage is full or off; the statement runs anyway */ }
  }

  function showHistory() {
    const texts = readHistory();
    past.hidden = !texts.length;
    past.querySelector("ul").replaceChildren(...texts.map((text) =>
      element("li", {}, element("button", { type: "button", onclick: () => editor.replace(text) }, element("span", {}, text.slice(0, 300))))));
  }

  doing.forget = () => { writeHistory([]); showHistory(); editor.focus(); };

  form.addEventListener("submit", () => {
    const text = editor.text();
    if (text.trim() && text.length <= maxEntryLength && !secret.test(text)) writeHistory([text, ...readHistory().filter((t) => t !== text)]);
    cancel.hidden = false;
  });

  // --- Object browser

  const objects = document.querySelector(".objects"), filter = objects.querySelector("input"), maxListed = 200;

  function objectItem(relation) {
    const insert = (sql, ...content) => element("button", { type: "button", onclick: () => editor.insert(sql) }, ...content);
    const name = relation.schema ? `${relation.schema}.${relation.name}` : relation.name;
    const kind = relation.kind === "materialized view" ? "mat. view" : relation.kind;
    const details = element("details", {}, element("summary", { title: `${name} (${relation.kind})` }, element("span", {}, name), element("small", {}, kind)));
    details.addEventListener("toggle", () => details.append(
      element("p", {},
        element("a", { href: "/sql?" + new URLSearchParams({ q: relation.query }) }, "Query"),
        insert(relation.sql, "Insert name"),
        element("a", { href: relation.path }, "Details")),
      element("ul", {}, ...relation.columns.map((c) => element("li", {}, insert(c.sql, element("span", {}, c.name), element("small", {}, c.type))))),
    ), { once: true });
    return element("li", {}, details);
  }

  async function showObjects() {
    const { relations, failed } = await vocabulary, wanted = filter.value.trim().toLowerCase();
    const matches = (name) => name.toLowerCase().includes(wanted);
    const found = relations.filter((r) => matches(`${r.schema}.${r.name}`) || r.columns.some((c) => matches(c.name)));
    objects.querySelector("ul").replaceChildren(...found.slice(0, maxListed).map(objectItem));
    let note = "";
    if (failed) note = "The objects could not be loaded. Reload the page to try again.";
    else if (!relations.length) note = "There are no streams, tables or views yet.";
    else if (!found.length) note = "No name or column matches.";
    else if (found.length > maxListed) note = `${(found.length - maxListed).toLocaleString("en")} more are not shown. Filter to find them.`;
    objects.querySelector(":scope > p").textContent = note;
    filter.hidden = !relations.length;
    objects.hidden = false;
  }

  filter.addEventListener("input", showObjects);
  new MutationObserver(resultsChanged).observe(results, { childList: true, subtree: true, attributeFilter: ["data-message"] });
  resultsChanged();
  showHistory();
  showObjects();
  // The editor keeps the focus from run to run. On a touch screen, that would cover the result with the keyboard.
  if (!ranText || !matchMedia("(pointer: coarse)").matches) editor.select({ from: ranText.length, to: ranText.length });
}
