// Renders the top of the page: the source of the data, the notices, and the findings of doctor.
import { byId, html, patch } from "./dom.js";
import { formatDuration, formatTime } from "./format.js";

const SEVERITIES = { critical: "✕ Critical", warning: "▲ Warning", info: "Note" };

/** More informational findings than this are folded, so that the cluster stays in view. */
const UNFOLDED_NOTES_MAX = 2;

/**
 * @param {Data | null} data
 * @param {string} reason Why the last request failed.
 * @param {number} silenceMs
 */
function lostNotice(data, reason, silenceMs) {
  const others = (data?.members ?? []).filter((member) => member.name !== data?.node);
  const links = others
    .filter((member) => /^https?:\/\//.test(member.ui_url ?? ""))
    .flatMap((member) => [" ", html("a", { href: member.ui_url }, member.name)]);
  return html("div.notice.lost", {},
    html("strong", {}, `Could not get data from ${data?.node ?? "the daemon"}: ${reason}`),
    html("p", {},
      data && `The data on this page is ${formatDuration(silenceMs)} old. `,
      "The page keeps trying."),
    links.length > 0 && html("p", {}, "Open the page of another member:", ...links));
}

/**
 * @param {Data} data
 * @param {number} silenceMs
 */
function quorumNotice(data, silenceMs) {
  const age = data.quorum_age_ms == null
    ? "may be outdated"
    : `is ${formatDuration(data.quorum_age_ms + silenceMs)} old`;
  return html("div.notice.quorum", {},
    html("strong", {}, "No quorum"),
    html("p", {},
      `${data.node} cannot reach a majority of the voters. Its view of the cluster ${age}.`),
    data.why?.no_primary?.kind === "no_quorum" && remedyLine(data.why.no_primary.remedy));
}

/** @param {Outage} outage */
function outageNotice(outage) {
  return html("div.notice.outage", {},
    html("strong", {}, `No primary: ${outage.description}`),
    outage.cause && html("p", {}, `Cause: ${outage.cause}`),
    outage.error && html("p", {}, `Error: ${outage.error}`),
    html("ul", {}, ...outage.members.map((m) => html("li", {}, `${m.member} ${m.reason}`))),
    remedyLine(outage.remedy));
}

/**
 * Turns the parts of a message that are in backquotes into code elements.
 * @param {string} text
 */
function withCode(text) {
  // A quoted name may contain a backquote.
  const parts = text.split(/`((?:(?<=[ =])'[^']*'|[^`])+)`/);
  return parts.map((part, at) => (at % 2 ? html("code", {}, part) : part));
}

/** @param {string} remedy */
function remedyLine(remedy) {
  return remedy && html("p.remedy", {}, html("b", {}, "To do: "), ...withCode(remedy));
}

/** @param {Finding} finding */
function findingItem({ severity, id, member, sentence, remedy }) {
  return html("li.finding", { "data-key": `${id} ${member}`, "data-severity": severity },
    html("span.severity", {}, SEVERITIES[severity]),
    html("div", {},
      html("p", {},
        member && !sentence.startsWith(`${member} `) && `${member}: `, ...withCode(sentence)),
      remedyLine(remedy)));
}

/** @param {Data} data */
function sourceText(data) {
  if (data.source === "live") return `Live from ${data.node}`;
  if (data.source === "simulation") return "Simulated run";
  return `Dump${data.node ? ` of ${data.node}` : ""}, ${formatTime(data, data.at_ms)}`;
}

/**
 * Shows the source of the data. While the data is stale, the style sheet keeps this on the screen.
 * @param {Data | null} data
 * @param {string | null} failure
 */
function renderConnection(data, failure) {
  const connection = byId("connection");
  if (failure || !data) {
    connection.dataset.status = "lost";
    patch(connection, "Disconnected", data && ": this page shows old data");
  } else if (data.source === "live" && data.quorum === false) {
    connection.dataset.status = "lost";
    patch(connection, `${data.node} has no quorum: this page may show old data`);
  } else {
    connection.dataset.status = data.source === "live" ? "live" : "file";
    patch(connection, sourceText(data));
  }
}

/**
 * @param {Data | null} data
 * @param {string | null} failure Why the last request failed, if it did.
 * @param {number} silenceMs The age of `data` while requests fail, and otherwise 0.
 */
export function renderOverview(data, failure, silenceMs) {
  const outage = data?.why?.no_primary;
  patch(byId("notices"),
    failure && lostNotice(data, failure, silenceMs),
    data?.quorum === false && quorumNotice(data, silenceMs),
    outage && outage.kind !== "no_quorum" && outageNotice(outage),
    ...(data?.notices ?? []).map((text) => html("p.notice", {}, text)));
  renderConnection(data, failure);
  if (!data) return;
  const title = `${data.scope} · Surus`;
  if (document.title !== title) document.title = title;
  patch(byId("scope"), data.scope);
  patch(byId("summary"), failure && "Last known: ", data.summary);
  const notes = data.findings.filter((finding) => finding.severity === "info");
  const folded = notes.length > UNFOLDED_NOTES_MAX ? notes : [];
  patch(byId("findings"),
    html("ul", {}, ...data.findings.filter((item) => !folded.includes(item)).map(findingItem)),
    folded.length > 0 && html("details", {},
      html("summary", {}, `${folded.length} notes from surus doctor`),
      html("ul", {}, ...folded.map(findingItem))));
}
