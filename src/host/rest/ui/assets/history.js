// Steps through the recorded transitions, and chooses the member and moment that the charts show.
import { isLeader } from "./cluster.js";
import { byId, html, patch, targetOf } from "./dom.js";
import { memberButton, renderFlows, revealCurrentStates } from "./flows.js";
import { formatCount, formatDuration, formatTime } from "./format.js";

const slider = /** @type {HTMLInputElement} */ (byId("step"));

/**
 * The steps under the slider. They are not updated while the user is in the past, because the live
 * history is a moving window, in which the same position would become another step.
 * @type {Step[]}
 */
let steps = [];

/**
 * The index of the displayed step, or null for the latest data.
 * @type {number | null}
 */
let position = null;

/** @type {string | undefined} */
let chosenName;

/** @param {Data} data */
function renderSlider(data) {
  const step = position == null ? undefined : steps[position];
  const caption = byId("step-text");
  slider.max = String(steps.length);
  slider.valueAsNumber = position ?? steps.length;
  byId("history").classList.toggle("past", step != null);
  // A disabled button would lose the focus.
  byId("previous").ariaDisabled = String(slider.valueAsNumber === 0);
  byId("next").ariaDisabled = byId("now").ariaDisabled = String(step == null);
  if (step) {
    patch(caption,
      html("b", {}, `${step.member}, ${step.flow}: ${step.from ?? "start"} → ${step.to}`),
      ` (${step.cause}) `,
      html("span.note", {},
        `Step ${slider.valueAsNumber + 1} of ${steps.length}`,
        ` at ${formatTime(data, step.at_ms, true)}`));
  } else {
    patch(caption,
      html("b", {}, "Latest state "),
      html("span.note", {}, `after ${formatCount(steps.length, "recorded transition")}`));
  }
  slider.ariaValueText = step ? caption.textContent : "Latest state";
}

/**
 * What the page knows about a member's flows. `remark` and `problem` are the short and the long
 * form of why they are missing or outdated.
 * @typedef {{ flows: Flow[], remark: string | null, problem: string | null }} Known
 */

/**
 * @param {Member} member
 * @param {number} silenceMs
 * @returns {Known}
 */
function latestFlows({ name, flows, flows_age_ms: age, flows_problem: reason }, silenceMs) {
  const ageMs = (age ?? 0) + silenceMs;
  const [isOutdated, isUnknown] = [flows.length > 0 && ageMs > 0, flows.length === 0 && reason];
  const parts = [
    isOutdated && `These states are ${formatDuration(ageMs)} old`,
    isUnknown && `The states of ${name} are unknown`,
    reason,
  ];
  const remark = isOutdated ? "outdated" : isUnknown ? "unknown" : null;
  return { flows, remark, problem: parts.filter(Boolean).join(": ") || null };
}

/**
 * @param {Member} member
 * @param {number} index The index of the displayed step.
 * @returns {Known}
 */
function pastFlows({ name, role }, index) {
  const past = steps.slice(0, index + 1);
  const last = past.filter((step) => step.member === name || step.absent.includes(name)).at(-1);
  if (last && last.member !== name) {
    const problem = `${name} is down or unreachable at this point.`;
    return { flows: [], remark: "down or unreachable", problem };
  }
  if (last || role === "witness") return { flows: last?.flows ?? [], remark: null, problem: null };
  const problem = `The states of ${name} are unknown at this point.`;
  return { flows: [], remark: "unknown", problem };
}

/**
 * @param {Data} data
 * @param {number} silenceMs
 */
export function renderStatecharts(data, silenceMs) {
  if (position == null) steps = data.history;
  renderSlider(data);
  const { members } = data;
  const step = position == null ? undefined : steps[position];
  const known = members.filter((member) => member.flows.length > 0);
  if (!step && !members.some((member) => member.name === chosenName)) {
    const building = known.find((member) => member.build);
    const preferred = building ?? known.find(isLeader) ?? known.find((member) => member.responsive);
    chosenName = (preferred ?? known[0] ?? members[0])?.name;
  }
  const chosen = members.find((member) => member.name === chosenName);
  /** @type {(member: Member) => Known} */
  const knownOf = (member) =>
    (position == null ? latestFlows(member, silenceMs) : pastFlows(member, position));
  patch(byId("members"), ...members.map((member) => {
    const { flows, remark } = knownOf(member);
    return memberButton(member, flows, member === chosen, remark);
  }));
  // A step can belong to a member that has since been removed.
  const shown = chosen ? knownOf(chosen) : { flows: step?.flows ?? [], problem: null };
  const nowMs = data.at_ms - (chosen?.flows_age_ms ?? 0);
  renderFlows(chosenName ?? "The cluster", shown.flows, nowMs, shown.problem);
}

/**
 * Handles the slider, its buttons and the choice of a member.
 * @param {() => void} render
 */
export function listenToHistory(render) {
  /** @type {(name: string | undefined) => void} */
  const choose = (name) => {
    chosenName = name ?? chosenName;
    render();
    revealCurrentStates();
  };
  /** @type {(index: number) => void} */
  const moveTo = (index) => {
    if (index < 0) return;
    position = index < steps.length ? index : null;
    choose(steps[index]?.member);
  };
  slider.addEventListener("input", () => moveTo(slider.valueAsNumber));
  byId("previous").addEventListener("click", () => moveTo(slider.valueAsNumber - 1));
  byId("next").addEventListener("click", () => moveTo(slider.valueAsNumber + 1));
  byId("now").addEventListener("click", () => moveTo(steps.length));
  byId("members").addEventListener("click", (event) => {
    const name = targetOf(event, "button")?.getAttribute("data-member");
    if (name != null) choose(name);
  });
}
