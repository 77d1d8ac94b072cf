// Builds elements and updates the page in place. Strings always become text nodes, never markup.

/** @typedef {Node | string | null | undefined | false} Child */
/** @typedef {Record<string, string | number | boolean | null | undefined>} Attributes */

/**
 * Sets attributes and appends children, except those that are null, undefined or false.
 * A name that starts with `--` sets a CSS property, because the policy forbids style attributes.
 * @param {HTMLElement | SVGElement} element
 * @param {Attributes} attributes
 * @param {Child[]} children
 */
function fill(element, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) {
    if (value == null || value === false) continue;
    if (name.startsWith("--")) element.style.setProperty(name, String(value));
    else element.setAttribute(name, String(value));
  }
  for (const child of children) if (child) element.append(child);
  return element;
}

/**
 * Returns a new HTML element.
 * @param {string} name The tag, optionally followed by classes, as in `p.notice.lost`.
 * @param {Attributes} attributes
 * @param {Child[]} children
 */
export function html(name, attributes = {}, ...children) {
  const [tag = "div", ...classes] = name.split(".");
  const element = fill(document.createElement(tag), attributes, children);
  if (classes.length > 0) element.classList.value = [...classes, ...element.classList].join(" ");
  return element;
}

/**
 * Returns a new SVG element.
 * @param {string} tag
 * @param {Attributes} attributes
 * @param {Child[]} children
 */
export function svg(tag, attributes, ...children) {
  return fill(document.createElementNS("http://www.w3.org/2000/svg", tag), attributes, children);
}

/**
 * Returns an element of index.html.
 * @param {string} id
 */
export function byId(id) {
  const element = document.getElementById(id);
  if (!element) throw new Error(`could not find the element "${id}"`);
  return element;
}

/**
 * Returns the nearest element around the target of an event that matches `selector`.
 * @param {Event} event
 * @param {string} selector
 */
export function targetOf(event, selector) {
  return event.target instanceof Element ? event.target.closest(selector) : null;
}

/**
 * Returns the nodes by identity: tag, first class, `data-key`, and position among equal nodes.
 * @param {Iterable<Node>} nodes
 */
function byIdentity(nodes) {
  /** @type {Map<string, Node>} */
  const result = new Map();
  /** @type {Map<string, number>} */
  const counts = new Map();
  for (const node of nodes) {
    const key = node instanceof Element && `${node.classList[0]} ${node.getAttribute("data-key")}`;
    const kind = `${node.nodeName} ${key}`;
    counts.set(kind, (counts.get(kind) ?? 0) + 1);
    result.set(`${counts.get(kind)} ${kind}`, node);
  }
  return result;
}

/**
 * Makes `node` equal to `model`. The content of an element with `data-keep` is left unchanged,
 * and so is the attribute `open`, which belongs to the user.
 * @param {Node} node
 * @param {Node} model
 */
function patchNode(node, model) {
  if (!(model instanceof HTMLElement || model instanceof SVGElement)) {
    if (node.nodeValue !== model.nodeValue) node.nodeValue = model.nodeValue;
    return;
  }
  const element = /** @type {typeof model} */ (node);
  for (const name of element.getAttributeNames()) {
    if (name !== "open" && !model.hasAttribute(name)) element.removeAttribute(name);
  }
  for (const { name, value } of model.attributes) {
    if (name !== "style" && element.getAttribute(name) !== value) element.setAttribute(name, value);
  }
  for (const name of model.style) {
    element.style.setProperty(name, model.style.getPropertyValue(name));
  }
  if (!model.hasAttribute("data-keep")) patch(element, ...model.childNodes);
}

/**
 * Gives `parent` these children. Existing nodes are reused, so that an update preserves the focus,
 * selected text and scroll positions.
 * @param {Element} parent
 * @param {Child[]} children
 */
export function patch(parent, ...children) {
  const focused = document.activeElement;
  const models = byIdentity(fill(document.createElement("div"), {}, children).childNodes);
  const existing = byIdentity(parent.childNodes);
  for (const [identity, node] of existing) if (!models.has(identity)) parent.removeChild(node);
  /** @type {Node | null} */
  let next = parent.firstChild;
  for (const [identity, model] of models) {
    const node = existing.get(identity) ?? model;
    if (node !== model) patchNode(node, model);
    if (node === next) next = node.nextSibling;
    else parent.insertBefore(node, next);
  }
  // An element loses the focus when it is moved among its siblings.
  if (focused instanceof HTMLElement && focused !== document.activeElement) {
    focused.focus({ preventScroll: true });
  }
}
