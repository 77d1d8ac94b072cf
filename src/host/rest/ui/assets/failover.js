// Renders the last change of primary: its cause, its timeline, and the verdict on each candidate.
import { byId, html, patch } from "./dom.js";
import { formatMilliseconds, formatTime } from "./format.js";

const OUTCOMES = { chosen: "★ chosen", eligible: "✓ eligible", refused: "✕ refused" };

/** The part of the axis that is divided equally among the phases, so that each fits its label. */
const EQUAL_SHARE = 0.72;

/**
 * Returns the position of a time on the axis, from 0 to 1. The axis is linear within each phase.
 * @param {Timeline} timeline
 * @param {number} ms
 */
function axisPosition({ phases, total_ms }, ms) {
  const elapsed = phases.map(({ from_ms, to_ms }) =>
    (ms <= from_ms ? 0 : Math.min(1, (ms - from_ms) / (to_ms - from_ms))));
  const completed = elapsed.reduce((sum, part) => sum + part, 0);
  return axisPoint(completed / phases.length, ms / Math.max(total_ms, 1));
}

/**
 * @param {number} phaseShare The completed part of the phases.
 * @param {number} timeShare The elapsed part of the total time.
 */
function axisPoint(phaseShare, timeShare) {
  return Math.min(1, EQUAL_SHARE * phaseShare + (1 - EQUAL_SHARE) * timeShare);
}

/** @param {Timeline} timeline */
function timelineFigure(timeline) {
  const total = Math.max(timeline.total_ms, 1);
  // Positions come from the index, because a phase of 0 ms also needs a width.
  const phases = timeline.phases.map((phase, at, all) => ({
    ...phase,
    number: at + 1,
    duration: formatMilliseconds(phase.to_ms - phase.from_ms),
    span: {
      "--from": axisPoint(at / all.length, phase.from_ms / total),
      "--to": axisPoint((at + 1) / all.length, phase.to_ms / total),
    },
  }));
  const lanes = timeline.lanes.map(({ member, steps: visits }) =>
    html("div.lane", { "data-key": member, "data-member": member },
      html("b", {}, member),
      html("div.track", {},
        ...phases.filter((p) => p.member === member).map(({ name, number, span, ...text }) =>
          html("div.phase", { "data-phase": name, "data-number": number, ...span },
            html("span", {}, `${text.label} `), html("b", {}, text.duration))),
        ...visits.map(({ offset_ms, state }, at) => html("div.visit", {
          title: `${state} at ${formatMilliseconds(offset_ms)}`,
          "--from": axisPosition(timeline, offset_ms),
          "--to": axisPosition(timeline, visits[at + 1]?.offset_ms ?? Infinity),
        }, html("span", {}, state))))));
  const ticks = phases.map(({ span, to_ms }) => html("span", span, formatMilliseconds(to_ms)));
  return html("figure", {},
    html("div.timeline", {},
      html("div.axis", {}, html("span"), html("div.track", {}, ...ticks)), ...lanes),
    // On a narrow screen the bars have only numbers, and this list replaces their labels.
    html("ol.phases", {}, ...phases.map(({ label, member, duration }) =>
      html("li", {}, `${label} (${member}): `, html("b", {}, duration)))),
    html("p.note", {},
      "Times count from the old primary's last heartbeat. Short phases are widened. " +
      "The thin bars are the states of each member."),
    html("details", {},
      html("summary", {}, "List the states"),
      html("dl", {}, ...timeline.lanes.flatMap(({ member, steps: visits }) => [
        html("dt", {}, member),
        html("dd", {}, visits.map(({ state, offset_ms }) =>
          `${state} (${formatMilliseconds(offset_ms)})`).join(" → ") || "not recorded"),
      ]))));
}

/** @param {Candidate} candidate */
function verdictItem({ member, outcome, reason, position: lsn, timeline }) {
  return html("li.verdict", { "data-key": member, "data-member": member, "data-outcome": outcome },
    html("b", {}, member),
    html("span.badge", {}, OUTCOMES[outcome] ?? outcome),
    html("span.note", {}, lsn ? `${lsn} on timeline ${timeline ?? "unknown"}` : "position unknown"),
    html("span.reason", {}, reason));
}

/** @param {Data} data */
export function renderFailover(data) {
  const change = data.why?.last_change;
  if (!change) {
    patch(byId("change"), html("p.empty", {}, "No change of primary is recorded."));
    return;
  }
  const requester = change.requested_by;
  const facts = [
    ["When", formatTime(data, Date.parse(change.at))],
    ["Cause", change.description],
    ["Error", change.error],
    ["Request", requester && `${requester.user} from ${requester.address}`],
    ...change.notes.map((note) => ["Note", note]),
    ["Choice", change.choice],
    ["Lost", change.loss?.description],
    ["To do", change.remedy],
  ];
  patch(byId("change"),
    html("header", {},
      html("h3", { id: "change-title" }, change.title),
      data.timeline && html("span.badge", {}, formatMilliseconds(data.timeline.total_ms))),
    html("dl", {}, ...facts.flatMap(([term, text]) =>
      (text ? [html("dt", {}, term), html("dd", {}, text)] : []))),
    html("h4.caption", {}, "Timeline"),
    data.timeline
      ? timelineFigure(data.timeline)
      : html("p.note", {}, "The phases of this change were not recorded."),
    change.candidates.length > 0 && html("h4.caption", {}, "Candidates"),
    html("ul.verdicts", {}, ...change.candidates.map(verdictItem)));
}
