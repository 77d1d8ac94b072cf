// Renders the timeline of a dump: the transitions, events and log lines of all members.
import { byId, html } from "./dom.js";

/** @param {Entry} entry */
function entryRow({ at, members, source, text, details, severity, transition }) {
  const owner = members.length > 0 ? "member" : "cluster";
  return html("li", { "data-of": transition == null ? owner : "flow", "data-severity": severity },
    html("span.note", {}, at ? `${at.slice(0, 23).replace("T", " ")} UTC` : "time unknown"),
    html("span", {}, `${members.join(", ")} ${source}`),
    html("div", {}, text, ...details.map((detail) => html("p.note", {}, detail))));
}

/**
 * Scrolls the timeline, but not the page, to a row. A few earlier rows remain visible.
 * @param {Element | null | undefined} row
 */
function scrollToEntry(row) {
  const list = byId("entries");
  list.querySelector("[aria-current]")?.removeAttribute("aria-current");
  row?.setAttribute("aria-current", "true");
  list.scrollTop =
    row instanceof HTMLElement ? row.offsetTop - list.clientHeight / 8 : list.scrollHeight;
}

/**
 * Lists the distinct errors and warnings, each with a link to its first occurrence.
 * @param {Entry[]} entries
 * @param {Problems} problems
 */
function renderProblems(entries, { listed, omitted }) {
  byId("problems").hidden = listed.length === 0;
  for (const { first, count } of listed) {
    const entry = entries[first];
    if (!entry) continue;
    const link = html("a", { href: "#timeline" }, count > 1 ? `First of ${count}` : "Show");
    link.addEventListener("click", () => scrollToEntry(byId("entries").children[first]));
    byId("problem-list").appendChild(entryRow({ ...entry, details: [] })).append(link);
  }
  if (omitted > 0) byId("problems").append(html("p.note", {}, `The timeline has ${omitted} more.`));
}

/**
 * Called once, because the data of a dump does not change.
 * @param {Data} data
 */
export function renderEntries({ entries, problems, gaps = [] }) {
  if (!entries || !problems) return;
  byId("timeline").hidden = byId("timeline-link").hidden = false;
  for (const gap of gaps) byId("gaps").append(html("p.note", {}, `Incomplete: ${gap}`));
  const list = byId("entries");
  for (const entry of entries) list.append(entryRow(entry));
  renderProblems(entries, problems);
  const toggle = /** @type {HTMLInputElement} */ (byId("show-transitions"));
  const filter = () => {
    list.classList.toggle("without-flows", !toggle.checked);
    scrollToEntry(list.querySelector("[aria-current]") ?? list.querySelector("[data-severity]"));
  };
  // The dump of an earlier version has no log lines.
  toggle.checked = list.querySelector('[data-of="member"]') == null;
  toggle.addEventListener("change", filter);
  filter();
}
