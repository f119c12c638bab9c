// Uploads a file that is dropped anywhere on a page, or chosen in a drop zone.
"use strict";
{
  const overlay = document.querySelector(".dropping"), message = overlay.querySelector("p"), input = overlay.querySelector("input");
  const maxBytes = +overlay.dataset.maxBytes, { tell } = window.millrace;

  function show(text) {
    message.textContent = text;
    overlay.hidden = !text;
  }

  function upload(files) {
    show("");
    if (files.length !== 1) return tell(files.length ? "Drop one file at a time, or a zip file that contains them all." : "");
    if (files[0].size > maxBytes) return tell(`${files[0].name} is larger than ${maxBytes >> 20} MiB, the limit of the console. Load it with millrace send NAME FILE --create.`);
    tell("");
    input.files = files;
    show(`Reading ${files[0].name} …`);
    overlay.action = "/load?" + new URLSearchParams({ zone: window.millrace.zone });
    overlay.submit();
  }

  // Other file fields keep their own drops.
  const carriesFile = (e) => e.dataTransfer?.types.includes("Files") && !e.target.matches?.('input[type="file"]:not(.dropzone input)');

  // These listeners capture, so that the SQL editor does not paste the file's content.
  addEventListener("dragover", (e) => {
    if (!carriesFile(e)) return;
    e.preventDefault();
    show("Drop the file to preview its columns");
  }, true);
  addEventListener("dragleave", (e) => { if (!e.relatedTarget) show(""); }, true);
  addEventListener("drop", (e) => {
    if (!carriesFile(e)) return;
    e.preventDefault();
    e.stopPropagation();
    upload(e.dataTransfer.files);
  }, true);
  addEventListener("change", (e) => { if (e.target.matches(".dropzone input")) upload(e.target.files); });
  addEventListener("keydown", (e) => {
    if (e.key !== "Escape" || overlay.hidden) return;
    window.stop();
    show("");
  });
  addEventListener("pageshow", () => show(""));
}
