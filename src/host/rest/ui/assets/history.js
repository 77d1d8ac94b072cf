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

/** @param {Member} member */
function flowsOf(member) {
  if (position == null) return member.flows;
  const past = steps.slice(0, position + 1);
  return past.filter((step) => step.member === member.name).at(-1)?.flows ?? [];
}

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
 * Returns why the member's flows are missing or outdated, or null if they are current.
 * @param {Member} member
 * @param {number} silenceMs
 */
function flowsProblem(member, silenceMs) {
  const ageMs = (member.flows_age_ms ?? 0) + silenceMs;
  const parts = [
    member.flows.length > 0 && ageMs > 0 && `These states are ${formatDuration(ageMs)} old`,
    member.flows.length === 0 && member.flows_problem && `The states of ${member.name} are unknown`,
    member.flows_problem,
  ];
  return parts.filter(Boolean).join(": ") || null;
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
  /** @type {(member: Member) => boolean} */
  const isOutdated = (member) => !step && (member.flows_age_ms ?? 0) + silenceMs > 0;
  patch(byId("members"), ...members.map((member) =>
    memberButton(member, flowsOf(member), member === chosen, isOutdated(member))));
  // A step can belong to a member that has since been removed.
  const flows = chosen ? flowsOf(chosen) : (step?.flows ?? []);
  const nowMs = data.at_ms - (chosen?.flows_age_ms ?? 0);
  const problem = chosen && !step ? flowsProblem(chosen, silenceMs) : null;
  renderFlows(chosenName ?? "The cluster", flows, nowMs, problem);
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
