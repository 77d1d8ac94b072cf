// Renders the timeline of a dump: the transitions, events and log lines of all members.
import { byId, html } from "./dom.js";

/** @param {Entry} entry */
function entryRow({ at, members, source, text, details }) {
  return html("li", { "data-of": members.length > 0 ? "member" : "cluster" },
    html("span.note", {}, at ? `${at.slice(0, 23).replace("T", " ")} UTC` : "time unknown"),
    html("span", {}, `${members.join(", ")} ${source}`),
    html("div", {}, text, ...details.map((detail) => html("p.note", {}, detail))));
}

/**
 * Called once, because the data of a dump does not change.
 * @param {Data} data
 */
export function renderEntries({ entries, gaps = [] }) {
  if (!entries) return;
  byId("timeline").hidden = byId("timeline-link").hidden = false;
  for (const gap of gaps) byId("gaps").append(html("p.note", {}, `Incomplete: ${gap}`));
  const list = byId("entries");
  for (const entry of entries) list.append(entryRow(entry));
  list.scrollTop = list.scrollHeight;
}
