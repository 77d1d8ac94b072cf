// Shows the picture of a statechart, highlights states and edges in it, and describes a state.
import { byId, html } from "./dom.js";

/** @type {Map<string, Chart>} */
export const CHARTS = new Map(Object.entries(JSON.parse(byId("charts").textContent ?? "{}")));

/**
 * The scroll position at which each frame last showed its current state. A frame that is still
 * there follows the current state; a frame that the user has scrolled stays where it is.
 * @type {WeakMap<Element, string>}
 */
const followedPositions = new WeakMap();

/**
 * Returns the state followed by its ancestors, or nothing if the chart has no such state.
 * @param {Chart} chart
 * @param {string | null | undefined} name
 * @returns {ChartState[]}
 */
function lineage(chart, name) {
  const state = chart.states.find((candidate) => candidate.name === name);
  return state ? [state, ...lineage(chart, state.parent)] : [];
}

/**
 * Returns the description of an event, guard, action, activity or delay.
 * @param {Chart} chart
 * @param {string} term
 */
function definition(chart, term) {
  return Object.hasOwn(chart.vocabulary, term) ? chart.vocabulary[term] : undefined;
}

/**
 * Returns the edge of the transition from one state to another. Either end may be an ancestor.
 * @param {Chart} chart
 * @param {SVGElement[]} edges
 * @param {string | undefined} from
 * @param {string} to
 */
function edgeBetween(chart, edges, from, to) {
  const targets = lineage(chart, to).map((state) => state.name);
  return lineage(chart, from).flatMap((source) => targets.flatMap((target) =>
    edges.filter(({ dataset }) => dataset.from === source.name && dataset.to === target)))[0];
}

/**
 * Scrolls a state into the visible part of its frame, without scrolling the page.
 * @param {Element} frame
 * @param {Element | null} state
 */
export function reveal(frame, state) {
  if (!state) return;
  const [outer, inner] = [frame.getBoundingClientRect(), state.getBoundingClientRect()];
  if (inner.left < outer.left || inner.right > outer.right) {
    frame.scrollLeft += (inner.left + inner.right - outer.left - outer.right) / 2;
  }
  if (inner.top < outer.top || inner.bottom > outer.bottom) {
    frame.scrollTop += (inner.top + inner.bottom - outer.top - outer.bottom) / 2;
  }
}

/** @param {Element} frame */
export function revealCurrent(frame) {
  reveal(frame, frame.querySelector(".current"));
  followedPositions.set(frame, `${frame.scrollLeft} ${frame.scrollTop}`);
}

/**
 * Moves an edge's hidden label above its target. The edges of one state leave it close together, so
 * their labels would overlap there, but each edge has a different target.
 * @param {SVGGElement} edge
 * @param {SVGGElement} target
 */
function placeLabel(edge, target) {
  const label = edge.querySelector(".label[visibility]:not([transform])");
  if (!(label instanceof SVGTextElement)) return;
  const [text, box] = [label.getBBox(), target.getBBox()];
  const x = box.x + (box.width - text.width) / 2 - text.x;
  label.setAttribute("transform", `translate(${x} ${box.y - 2 - text.height - text.y})`);
}

/**
 * Puts the picture into an empty frame, and marks the current state, its path and the selection.
 * @param {Element} frame
 * @param {Flow} flow
 * @param {string | undefined} selected
 */
export function highlight(frame, flow, selected) {
  const chart = CHARTS.get(flow.flow);
  const template = document.getElementById(`chart-${flow.flow}`);
  if (!chart || !(template instanceof HTMLTemplateElement)) return;
  const isNew = !frame.firstChild;
  if (isNew) frame.append(template.content.cloneNode(true));
  const picture = frame.querySelector("svg");
  picture?.setAttribute("role", "group");
  picture?.style.setProperty("--width", picture.getAttribute("width"));
  picture?.style.setProperty("--height", picture.getAttribute("height"));
  const groups = [...frame.querySelectorAll("g")];
  const states = groups.filter((group) => group.matches(".state"));
  const edges = groups.filter((group) => group.matches(".edge"));
  const outgoing = edges.filter((edge) => edge.dataset.from === selected);
  // The chart is one tab stop, and the arrow keys move between its states.
  const tabStop = states.find((s) => s.dataset.state === (selected ?? flow.state)) ?? states[0];
  for (const state of states) {
    const name = state.dataset.state ?? "";
    state.classList.toggle("current", name === flow.state);
    state.classList.toggle("visited", name !== flow.state && flow.path.includes(name));
    state.classList.toggle("selected", name === selected);
    const incoming = outgoing.find((edge) => edge.dataset.to === name);
    state.classList.toggle("successor", incoming != null);
    if (incoming) placeLabel(incoming, state);
    state.role = "button";
    state.tabIndex = state === tabStop ? 0 : -1;
    state.ariaLabel = name;
    state.ariaPressed = String(name === selected);
    state.ariaCurrent = String(name === flow.state);
  }
  const taken = flow.path.map((to, at) => edgeBetween(chart, edges, flow.path[at - 1], to));
  for (const edge of edges) {
    edge.ariaHidden = "true";
    edge.classList.toggle("taken", taken.includes(edge));
    edge.classList.toggle("selected", outgoing.includes(edge));
    edge.classList.toggle("from-current", edge.dataset.from === flow.state);
  }
  const isFollowing = followedPositions.get(frame) === `${frame.scrollLeft} ${frame.scrollTop}`;
  if (isNew || (isFollowing && !selected)) revealCurrent(frame);
}

/**
 * Returns a button that selects a state.
 * @param {string} name
 */
export function stateButton(name) {
  return html("button.state-name", { type: "button", "data-state": name }, name);
}

/**
 * @param {Chart} chart
 * @param {Transition} transition
 */
function transitionItem(chart, { trigger, guard, target, actions, description }) {
  /** @type {(term: string) => Element} */
  const code = (term) => html("code", { title: definition(chart, term) }, term);
  const explanation = description ?? definition(chart, guard ?? trigger.replace(/^after /, ""));
  return html("li.transition", {},
    html("p", {},
      code(trigger), guard && " if ", guard && code(guard),
      ...actions.flatMap((action) => [" / ", code(action)]),
      ...(target ? [" → ", stateButton(target)] : [" (stays)"])),
    explanation && html("p.note", {}, explanation));
}

/**
 * Describes a state and lists its transitions, including those of its ancestors.
 * @param {Chart} chart
 * @param {string} name
 * @param {boolean} isSelected Whether the user chose the state. Otherwise it is the current state.
 */
export function stateDetails(chart, name, isSelected) {
  const states = lineage(chart, name);
  const state = states[0];
  return html("aside.details", { "data-state": name, tabindex: 0, "aria-label": "State details" },
    html("p.caption", {},
      isSelected ? "Selected state" : "Current state",
      isSelected && html("button.clear", { type: "button" }, "Clear")),
    html("h4", {}, name),
    html("p.description", {}, state?.description ?? "This version's chart has no such state."),
    state?.activity && html("p.activity", {},
      "Runs ", html("code", {}, state.activity), ": ", definition(chart, state.activity)),
    ...states.filter((source) => source.transitions.length > 0).flatMap((source) => [
      html("p.caption", {}, source === state ? "Transitions" : `Inherited from ${source.name}`),
      html("ul", {}, ...source.transitions.map((item) => transitionItem(chart, item))),
    ]));
}
