// Renders the members as cards, with a band for each site and an arrow for each replication link.
import { byId, html, patch, svg } from "./dom.js";
import { formatBytes, formatCount, formatDuration, formatTime } from "./format.js";

const LEADER_ROLES = ["primary", "standby_leader"];
const ROLES = {
  primary: "Primary",
  standby_leader: "Standby leader",
  replica: "Replica",
  witness: "Witness",
  unknown: "Role unknown",
};

/**
 * Returns true for a primary or standby leader, unless that role is only its last report.
 * @param {Member} member
 */
export function isLeader({ role, responsive }) {
  return LEADER_ROLES.includes(role) && responsive !== false;
}

/**
 * Returns the member's column: the number of its upstreams. Outdated reports can form a cycle.
 * @param {Member} member
 * @param {Member[]} members
 */
function depthOf(member, members) {
  const chain = new Set([member]);
  for (const link of chain) {
    const upstream = members.find((other) => other.name === link.upstream);
    if (upstream) chain.add(upstream);
  }
  return chain.size - 1;
}

/** @param {Build} build */
function buildProgress(build) {
  const total = build.bytes_total > 0 ? build.bytes_total : null;
  const figures = [
    formatBytes(build.bytes_done) + (total ? ` of ${formatBytes(total)}` : ""),
    build.bytes_per_second > 0 && `${formatBytes(build.bytes_per_second)}/s`,
    build.eta_s && `${formatDuration(build.eta_s * 1000)} left`,
    build.attempt > 1 && `attempt ${build.attempt}`,
    build.next_attempt_s && `next attempt in ${formatDuration(build.next_attempt_s * 1000)}`,
  ];
  const percent = total && Math.min(100, Math.floor((100 * build.bytes_done) / total));
  return html("div.build", {},
    html("p", {},
      html("b", {}, [build.method, build.phase].filter(Boolean).join(": ")),
      percent != null && ` ${percent}%`),
    html("progress", { max: 100, value: percent, "aria-label": "Replica build" }),
    html("p", {}, figures.filter(Boolean).join(" · ")),
    build.problem && html("p.problem", {}, `Last error: ${build.problem}`));
}

/**
 * Returns the warning for a member whose data is old, or null if its data is current.
 * @param {Member} member
 * @param {number} silenceMs
 */
function ageText(member, silenceMs) {
  if (member.responsive !== false) {
    return silenceMs > 0 ? `Data is ${formatDuration(silenceMs)} old` : null;
  }
  if (member.age_ms == null) return "Not responding";
  return `Not responding; data is ${formatDuration(member.age_ms + silenceMs)} old`;
}

/**
 * Returns the lag of a replica. The replay lag is separate if it is larger.
 * @param {Member} member
 */
function lagTexts({ lag_bytes: received, replay_lag_bytes: replayed }) {
  if (received == null) return [];
  if (replayed == null || replayed <= received) return [`lag\u00a0${formatBytes(received)}`];
  return [`receive lag\u00a0${formatBytes(received)}`, `replay lag\u00a0${formatBytes(replayed)}`];
}

/**
 * @param {Member} member
 * @param {number} depth
 * @param {number} silenceMs
 */
function memberCard(member, depth, silenceMs) {
  const { name, role, sync, upstream } = member;
  const age = ageText(member, silenceMs);
  const facts = [
    member.state + (upstream ? ` from ${upstream}` : ""),
    member.timeline != null && `timeline\u00a0${member.timeline}`,
    ...lagTexts(member),
  ];
  const identity = { "data-key": name, "data-member": name, "data-role": role };
  return html("article.member", { ...identity, class: age && "stale", "--depth": depth },
    html("header", {},
      html("h3.name", {}, name),
      html("span.badge", { class: isLeader(member) && "leader" },
        isLeader(member) && "★ ", ROLES[role],
        member.responsive === false && LEADER_ROLES.includes(role) && " (last known)"),
      sync && html("span.badge.sync", {}, sync === "sync" ? "Synchronous" : "Quorum standby"),
      html("span.vote", {}, member.arbiter ? "arbiter" : member.voter ? "voter" : "no vote")),
    age && html("p.age", {}, `▲ ${age}`),
    html("p.facts", {}, facts.filter(Boolean).join(" · ")),
    member.build
      ? buildProgress(member.build)
      : html("p.sentence", {}, age && member.sentence && "Last report: ", member.sentence),
    member.step && html("div.build", {},
      html("p", {}, member.step.text),
      member.step.percent != null &&
        html("progress", { max: 100, value: member.step.percent, "aria-label": "Running step" })));
}

/** @param {Site} site */
function lossText(site) {
  if (site.survivable) return "✓ The cluster survives its loss";
  if (!site.keeps_quorum) return "▲ Its loss leaves no quorum";
  if (!site.keeps_candidate) return "▲ Its loss leaves no member to promote";
  return site.keeps_commits ? "▲ Its loss blocks writes" : "▲ Its loss can lose commits";
}

/**
 * @param {string | null} name
 * @param {Site | undefined} site
 */
function siteHeader(name, site) {
  return html("header", {},
    html("h2", {}, name == null ? "No site" : `Site ${name}`),
    site && html("span.loss", { class: !site.survivable && "problem" }, lossText(site)));
}

/**
 * @param {string} term
 * @param {string} value
 * @param {string} note
 */
function figure(term, value, note, alert = false) {
  return html("div.figure", { class: alert && "alert" },
    html("dt", {}, term),
    html("dd.value", {}, alert && "▲ ", value),
    html("dd.note", {}, note));
}

/** @param {Data} data */
function backupFigures(data) {
  if (!data.backups) return [];
  const { listed, problem } = data.backups;
  const [last, period] = [listed?.last, listed?.periods.at(-1)];
  if (!last || !period) {
    const note = problem ? "the backups could not be listed" : "nothing can be restored";
    return [figure("Last backup", problem ? "Unknown" : "None", note, true)];
  }
  const time = period.until != null && formatTime(data, period.until * 1000);
  const until = period.gap
    ? `${time || "a gap"}, where WAL is missing`
    : time ? `${time} or later` : "the end of the archive";
  return [
    figure("Last backup", `${formatDuration(data.at_ms - last.ended_at * 1000)} ago`, last.label,
      problem != null),
    figure("Recoverable from", formatTime(data, period.from * 1000),
      `to ${until}`, period.gap != null),
  ];
}

/** @param {Data} data */
function keyFigures({ members, votes, quorum, why }) {
  const leader = why?.no_primary ? undefined : members.find(isLeader);
  const standbys = members.filter((member) => member.sync);
  const lags = members
    .filter((member) => member.responsive !== false)
    .flatMap((member) => member.replay_lag_bytes ?? member.lag_bytes ?? []);
  const mode = standbys.some((member) => member.sync === "quorum") ? "quorum" : "synchronous";
  return [
    figure(leader?.role === "standby_leader" ? "Standby leader" : "Primary",
      leader?.name ?? (quorum && why?.no_primary ? "None" : "Unknown"),
      leader?.timeline ? `timeline ${leader.timeline}` : "",
      !leader),
    votes && figure("Can survive",
      quorum === false ? "No quorum" : formatCount(votes.can_lose, "failure"),
      `${formatCount(votes.voters, "voter")}, majority ${votes.majority}` +
        (votes.dead.length > 0 ? `; unreachable: ${votes.dead.join(", ")}` : ""),
      quorum === false || votes.can_lose === 0),
    figure("Synchronous set", standbys.map((member) => member.name).join(", ") || "Empty",
      standbys.length > 0 ? `${mode} replication` : "no standby confirms commits"),
    figure("Largest replay lag", lags.length > 0 ? formatBytes(Math.max(...lags)) : "Unknown",
      `${formatCount(lags.length, "replica")} reporting`),
  ];
}

/**
 * Draws the arrows between the cards as they are laid out now. An arrow runs in the gap between two
 * columns, or in the left margin if the cards are stacked, so it never crosses a card.
 * @param {Member[]} members
 */
export function drawArrows(members) {
  const origin = byId("arrows").getBoundingClientRect();
  const boxes = new Map([...byId("sites").querySelectorAll(".member")].map((card) => {
    const { left, right, top } = card.getBoundingClientRect();
    const box = { left: left - origin.left, right: right - origin.left, y: top - origin.top + 24 };
    return [card.getAttribute("data-member"), box];
  }));
  const sources = [...new Set(members.flatMap((member) => member.upstream ?? []))];
  patch(byId("arrows"), ...members.map((member) => {
    const { name, upstream } = member;
    const [from, to] = [boxes.get(upstream), boxes.get(name)];
    if (!upstream || !from || !to) return null;
    const isStacked = to.left < from.right;
    const shift = (sources.indexOf(upstream) % 3) * 6;
    const start = isStacked ? `${from.left} ${from.y + 16}` : `${from.right} ${from.y}`;
    const trunk = isStacked ? Math.min(from.left, to.left) - 14 : from.right + 16 + shift;
    const isStale = member.responsive === false;
    const kind = isStale ? "unknown" : member.build ? "copy" : (member.sync ?? "async");
    const head = `${to.left},${to.y} ${to.left - 9},${to.y - 5} ${to.left - 9},${to.y + 5}`;
    return svg("g", { class: `link ${kind}`, "data-from": upstream, "data-to": name },
      svg("path", { d: `M${start} H${trunk} V${to.y} H${to.left - 8}` }),
      svg("polygon", { points: head }),
      !isStacked && svg("text", { x: to.left - 14, y: to.y - 7 }, kind));
  }));
}

/**
 * @param {Data} data
 * @param {number} silenceMs
 */
export function renderCluster(data, silenceMs) {
  const cards = data.members
    .map((member) => ({ member, depth: depthOf(member, data.members) }))
    .sort((a, b) => a.depth - b.depth || Number(isLeader(b.member)) - Number(isLeader(a.member)));
  const columns = 1 + Math.max(0, ...cards.map((card) => card.depth));
  /** @type {(member: Member) => string | null} */
  const siteOf = (member) =>
    member.site ?? data.sites.find((site) => site.members.includes(member.name))?.name ?? null;
  // The leader's site comes first, and a site that has only witnesses comes last.
  const ordered = [...cards.filter(({ member }) => member.role !== "witness"), ...cards];
  const names = [...new Set(ordered.map(({ member }) => siteOf(member)))];
  const hasSites = names.some((name) => name != null);
  patch(byId("figures"), ...keyFigures(data), ...backupFigures(data));
  patch(byId("sites"), ...names.map((name) =>
    html("div.site", { "data-key": name, "data-site": name, "--columns": columns },
      hasSites && siteHeader(name, data.sites.find((site) => site.name === name)),
      html("div.cards", { class: columns === 1 && "unlinked" }, ...cards
        .filter(({ member }) => siteOf(member) === name)
        .map(({ member, depth }) => memberCard(member, depth, silenceMs))))));
  drawArrows(data.members);
}
