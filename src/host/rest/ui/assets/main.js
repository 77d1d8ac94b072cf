// Starts the page. The data is either embedded in the document or polled from the daemon.
//
// The daemon joins all modules into one script, so imports must be named, and top-level names must
// be unique across the modules.
import { drawArrows, renderCluster } from "./cluster.js";
import { byId } from "./dom.js";
import { renderEntries } from "./entries.js";
import { renderFailover } from "./failover.js";
import { listenToFlows } from "./flows.js";
import { listenToHistory, renderStatecharts } from "./history.js";
import { renderOverview } from "./overview.js";

const POLL_INTERVAL_MS = 500;
const REQUEST_TIMEOUT_MS = 3000;

/** @type {Data | null} */
let latest = null;

/** When `latest` arrived, by the browser's clock, which may differ from the daemon's. */
let receivedAtMs = 0;

/**
 * Why the last request failed, or null if it succeeded.
 * @type {string | null}
 */
let requestFailure = null;

function renderPage() {
  const silenceMs = requestFailure ? Math.max(1, Date.now() - receivedAtMs) : 0;
  renderOverview(latest, requestFailure, silenceMs);
  if (!latest) return;
  const isSimulation = latest.source === "simulation";
  byId("cluster").hidden = byId("failover").hidden = isSimulation;
  byId("statecharts").hidden = false;
  renderCluster(latest, silenceMs);
  renderStatecharts(latest, silenceMs);
  renderFailover(latest);
  document.body.dataset.source = latest.source;
}

/** Scrolls to the section in the address, which was hidden when the browser looked for it. */
function revealSection() {
  document.getElementById(location.hash.slice(1))?.scrollIntoView();
}

/** Requests the data. Returns why that failed, or null. */
async function request() {
  try {
    // A relative URL would inherit a password from the address bar, which fetch rejects.
    const url = new URL("data", location.origin + location.pathname);
    const signal = AbortSignal.timeout(REQUEST_TIMEOUT_MS);
    const response = await fetch(url, { signal, cache: "no-store" });
    if (!response.ok) return `HTTP status ${response.status}`;
    latest = await response.json();
    receivedAtMs = Date.now();
    return null;
  } catch (error) {
    return error instanceof SyntaxError ? "invalid response" : "no response";
  }
}

/** Polls while the page is visible, so that a background tab causes no work in the daemon. */
async function poll() {
  try {
    if (document.hidden) return;
    const isFirst = latest == null;
    requestFailure = await request();
    renderPage();
    if (isFirst && latest) revealSection();
  } finally {
    setTimeout(poll, POLL_INTERVAL_MS);
  }
}

listenToFlows(renderPage);
listenToHistory(renderPage);
new ResizeObserver(() => drawArrows(latest?.members ?? [])).observe(byId("sites"));

const embedded = document.getElementById("data")?.textContent;
if (embedded) {
  latest = JSON.parse(embedded);
  renderPage();
  if (latest) renderEntries(latest);
  revealSection();
} else {
  poll();
}
