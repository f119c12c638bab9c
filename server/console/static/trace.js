// Opens the records behind a row in a dialog. A row that can be traced contains a link of class trace-link, which works without this script.
"use strict";
{
  const dialog = document.getElementById("trace"), title = dialog.querySelector("h2"), body = dialog.querySelector(".trace-body");
  const ownPage = dialog.querySelector("[data-page]");
  const doubleClick = 250; // milliseconds; a click on a row waits that long, because a second one selects a word
  let request, waiting, pressed;

  const linkAt = (target) => target.closest?.("tr, .instances li")?.querySelector(":scope > .trace-link, :scope > td > .trace-link");

  // addressOf adds the tick to the links of a dashboard, whose panels are not sent again while they are unchanged.
  function addressOf(link) {
    const url = new URL(link.href), tick = link.closest("[data-trace-tick]")?.dataset.traceTick;
    if (tick && !url.searchParams.has("tick")) url.searchParams.set("tick", tick);
    return url;
  }

  function say(text) {
    body.replaceChildren(Object.assign(document.createElement("p"), { className: "lead", role: "status", textContent: text }));
  }

  async function show(url) {
    request?.abort();
    const { signal } = (request = new AbortController());
    title.textContent = "Records behind this row";
    ownPage.href = url;
    say("Tracing …");
    if (!dialog.open) dialog.showModal();
    try {
      const response = await fetch(url, { signal });
      const trace = new DOMParser().parseFromString(await response.text(), "text/html").querySelector(".trace");
      if (!trace) return location.assign(url); // such as the login page
      title.textContent += " of " + trace.dataset.view;
      window.millrace.time.localize(trace);
      body.replaceChildren(trace);
    } catch {
      if (!signal.aborted) say("The node is not responding. Close this dialog and try again.");
    }
  }

  // A live table may move its rows between the press and the click.
  document.addEventListener("pointerdown", (e) => {
    clearTimeout(waiting);
    const link = linkAt(e.target);
    pressed = link && { link, url: addressOf(link), selected: !getSelection().isCollapsed };
  });

  document.addEventListener("click", (e) => {
    const link = linkAt(e.target), press = e.detail > 0 ? pressed : undefined;
    pressed = undefined;
    if (!link || e.ctrlKey || e.metaKey || e.shiftKey || e.altKey) return;
    const url = press?.url ?? addressOf(link);
    if (link.contains(e.target)) {
      e.preventDefault();
      show(url);
    } else if (e.detail <= 1 && !press?.selected && getSelection().isCollapsed && !e.target.closest("a, button, input, select, summary")) {
      waiting = setTimeout(() => getSelection().isCollapsed && show(url), doubleClick);
    }
  });

  // A press on the backdrop has the dialog as its target; its content fills the rest.
  dialog.addEventListener("pointerdown", (e) => e.target === dialog && dialog.close());
  dialog.addEventListener("close", () => dialog.open || request?.abort());
}
