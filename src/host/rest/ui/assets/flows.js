// Renders the running flows of one member, and handles the selection of states in their charts.
import { CHARTS, highlight, reveal, revealCurrent, stateButton, stateDetails } from "./chart.js";
import { byId, html, patch, targetOf } from "./dom.js";
import { formatDuration } from "./format.js";

/**
 * How far each key moves the selection in the list of a chart's states.
 * @type {Record<string, number>}
 */
const KEY_STEPS = { ArrowLeft: -1, ArrowUp: -1, ArrowRight: 1, ArrowDown: 1, Enter: 0, " ": 0 };

/** The flows that run next to the others, and are nobody's children. */
const BESIDE = ["standby", "planned_stop"];

/**
 * The selected state of each flow.
 * @type {Map<string, string>}
 */
const selectedStates = new Map();

/** The flows whose charts are enlarged instead of fitted to the frame. */
const enlargedFlows = new Set();

/**
 * @param {Flow} flow
 * @param {number} nowMs The time at which the flow was in this state.
 */
function flowPanel(flow, nowMs) {
  const chart = CHARTS.get(flow.flow);
  const selected = selectedStates.get(flow.flow);
  const isEnlarged = enlargedFlows.has(flow.flow);
  const classes = [selected && "has-selection", isEnlarged && "enlarged"].filter(Boolean).join(" ");
  return html("article.flow", { "data-key": flow.flow, "data-flow": flow.flow, class: classes },
    html("header", {},
      html("h3", { title: chart?.description }, flow.flow),
      html("span.badge.now", {}, `▶ ${flow.state}`),
      flow.since_ms != null &&
        html("span.note", {}, `for ${formatDuration(nowMs - flow.since_ms)}`),
      chart && html("button.zoom", { type: "button", "aria-pressed": String(isEnlarged) }, "Zoom")),
    html("dl", {},
      html("dt", {}, "Path"),
      html("dd.path", {}, ...flow.path.flatMap((name, at) => [at > 0 && " → ", stateButton(name)])),
      flow.waiting_for && html("dt", {}, "Waits for"),
      flow.waiting_for && html("dd.waiting", {}, flow.waiting_for,
        flow.until_ms != null && ` (delay ends in ${formatDuration(flow.until_ms - nowMs)})`)),
    chart
      ? html("div.body", {},
        html("div.frame", { "data-keep": "", role: "group", "aria-label": "Chart" }),
        stateDetails(chart, selected ?? flow.state, selected != null))
      : html("p.empty", {}, "This version has no chart for this flow."));
}

/**
 * @param {Member} member
 * @param {Flow[]} flows
 * @param {boolean} isChosen
 * @param {string | null} remark What limits the knowledge of the flows, or replaces it.
 */
export function memberButton({ name }, flows, isChosen, remark) {
  const attributes = { "data-key": name, "data-member": name, "aria-pressed": String(isChosen) };
  const stack = flows.filter((flow) => !BESIDE.includes(flow.flow)).map((flow) => flow.state);
  // A standby that merely replicates adds nothing to the state of its node.
  const beside = flows.filter((flow) => BESIDE.includes(flow.flow) && flow.state !== "replicating");
  const parts = [stack.join(" › "), ...beside.map((flow) => flow.state)];
  const states = parts.filter(Boolean).join(" · ");
  return html("button", { type: "button", ...attributes },
    html("b", {}, name),
    html("span", {}, states || (remark ?? "no flows"), states && remark && ` (${remark})`));
}

/**
 * @param {string} member
 * @param {Flow[]} flows
 * @param {number} nowMs
 * @param {string | null} problem Why the flows are missing or outdated.
 */
export function renderFlows(member, flows, nowMs, problem) {
  const container = byId("flows");
  container.dataset.member = member;
  // The innermost flow does the work, and its parents only wait for it.
  const beside = flows.filter((flow) => BESIDE.includes(flow.flow));
  const innermostFirst = [...flows.filter((flow) => !beside.includes(flow)).reverse(), ...beside];
  patch(container,
    problem && html("p.notice", {}, problem),
    !problem && flows.length === 0 && html("p.empty", {}, `${member} runs no flow at this point.`),
    ...innermostFirst.map((flow) => flowPanel(flow, nowMs)));
  container.querySelectorAll(".flow").forEach((panel, at) => {
    const [flow, frame] = [innermostFirst[at], panel.querySelector(".frame")];
    if (flow && frame) highlight(frame, flow, selectedStates.get(flow.flow));
  });
}

/** Scrolls each chart to its current state. A live update must not call this. */
export function revealCurrentStates() {
  byId("flows").querySelectorAll(".frame").forEach(revealCurrent);
}

/**
 * Handles the mouse and the keyboard in the panels of the flows.
 * @param {() => void} render
 */
export function listenToFlows(render) {
  /** @type {(panel: Element, target: Element | null | undefined, keepsFocus?: boolean) => void} */
  const select = (panel, target, keepsFocus = false) => {
    const flow = panel.getAttribute("data-flow") ?? "";
    const name = target?.getAttribute("data-state");
    if (name) selectedStates.set(flow, name);
    else selectedStates.delete(flow);
    render();
    const frame = panel.querySelector(".frame");
    const state = frame?.querySelector('[tabindex="0"]');
    if (!frame || !(state instanceof SVGElement)) return;
    if (!state.matches(".compound")) reveal(frame, state);
    if (!keepsFocus) state.focus({ preventScroll: true });
    panel.querySelector(".details")?.scrollTo(0, 0);
  };
  byId("flows").addEventListener("click", (event) => {
    const panel = targetOf(event, ".flow");
    const state = targetOf(event, ".state, .state-name");
    if (!panel) return;
    if (targetOf(event, ".zoom")) {
      const flow = panel.getAttribute("data-flow");
      if (!enlargedFlows.delete(flow)) enlargedFlows.add(flow);
      render();
      revealCurrentStates();
    } else if (state || targetOf(event, ".clear, .chart")) {
      select(panel, state, targetOf(event, ".path") != null);
    }
  });
  byId("flows").addEventListener("keydown", (event) => {
    const [panel, state] = [targetOf(event, ".flow"), targetOf(event, ".state")];
    if (panel && event.key === "Escape") select(panel, null);
    const step = KEY_STEPS[event.key];
    if (!panel || !state || step == null || event.altKey || event.metaKey) return;
    event.preventDefault();
    const states = [...panel.querySelectorAll(".state")];
    select(panel, states.at((states.indexOf(state) + step) % states.length));
  });
}
