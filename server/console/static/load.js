// The review of an uploaded file: after each correction, the server checks the file again and sends a new preview.
"use strict";
{
  const form = document.querySelector(".review"), { renew, tell } = window.millrace;
  const fields = () => [...form.querySelectorAll('[data-part="columns"] :is(input, select)')];
  let request, submitted = false;

  async function review(inferAgain) {
    request?.abort();
    const { signal } = (request = new AbortController()), body = new URLSearchParams(new FormData(form));
    body.set("do", "review");
    form.ariaBusy = true;
    try {
      const response = await fetch(form.action, { method: "POST", body, signal });
      const page = new DOMParser().parseFromString(await response.text(), "text/html");
      if (!page.querySelector(".review")) return location.reload(); // it shows what is wrong
      window.millrace.time.localize(page);
      for (const part of form.querySelectorAll("[data-part]")) renew(part, page.querySelector(`[data-part="${part.dataset.part}"]`));
      // A field that the user has edited ignores its attributes, but new columns must replace the edits.
      if (inferAgain) fields().forEach(resetField);
      tell("");
    } catch {
      if (signal.aborted) return;
      tell("The preview could not be updated, because this node is not responding.");
    }
    form.ariaBusy = false;
  }

  function resetField(field) {
    if (field.options) for (const option of field.options) option.selected = option.defaultSelected;
    else if (field.type === "checkbox") field.checked = field.defaultChecked;
    else field.value = field.defaultValue;
  }

  let optionsChanged = false;
  form.addEventListener("change", async ({ target }) => {
    if (target.name === "partial" || submitted) return;
    if (target.name === "time") fields().forEach((other) => { if (other.name === "time" && other !== target) other.checked = false; });
    optionsChanged ||= !!target.closest(".options");
    await review(optionsChanged);
    if (form.ariaBusy === "false") optionsChanged = false;
  });

  // Enter in a field updates the preview. It must not load the file, which cannot be undone.
  form.addEventListener("keydown", (e) => {
    if (e.key !== "Enter" || !e.target.matches("input")) return;
    e.preventDefault();
    e.target.blur();
    e.target.focus();
  });

  form.addEventListener("submit", (e) => {
    request?.abort();
    submitted = true;
    form.ariaBusy = true;
    if (e.submitter?.value === "load") e.submitter.textContent = "Loading …";
  });
}
