// Makes the time fields of a form use the browser's time zone, like the times that pages show. Without this script they are in UTC.
"use strict";

for (const label of document.querySelectorAll("[data-zone]")) label.textContent = window.millrace.zone;
for (const field of document.getElementsByName("zone_name")) field.value = window.millrace.zone;

for (const form of document.querySelectorAll("form:has(input[type=datetime-local])")) {
  const field = form.querySelector("input[type=datetime-local]"), zone = form.elements.zone;
  const local = (at) => new Date(at - at.getTimezoneOffset() * 60000).toISOString().slice(0, 19);
  // A link may come from a browser in another time zone.
  if (field.value) field.value = local(new Date(field.value + (zone.value || "Z")));
  else if (field.dataset.minutesAgo) field.value = local(new Date(Date.now() - field.dataset.minutesAgo * 60000));
  form.addEventListener("formdata", ({ formData }) => {
    if (!field.value) return;
    // The offset depends on the date, because of daylight saving time.
    const minutes = -new Date(field.value).getTimezoneOffset(), pad = (n) => String(Math.floor(n)).padStart(2, "0");
    formData.set("zone", `${minutes < 0 ? "-" : "+"}${pad(Math.abs(minutes) / 60)}:${pad(Math.abs(minutes) % 60)}`);
  });
}
