// Formats sizes, durations and times.

/** @param {number} bytes */
export function formatBytes(bytes) {
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  const power = Math.min(Math.floor(Math.log2(Math.max(bytes, 1)) / 10), units.length - 1);
  return `${(bytes / 1024 ** power).toFixed(power === 0 ? 0 : 1)}\u00a0${units[power]}`;
}

/**
 * Formats a duration in the largest unit of which it has at least two.
 * @param {number} ms
 */
export function formatDuration(ms) {
  const seconds = Math.max(0, Math.floor(ms / 1000));
  if (seconds < 120) return `${seconds} s`;
  if (seconds < 7200) return `${Math.floor(seconds / 60)} min`;
  if (seconds < 172800) return `${Math.floor(seconds / 3600)} h`;
  return `${Math.floor(seconds / 86400)} days`;
}

/** @param {number} ms */
export function formatMilliseconds(ms) {
  return `${ms.toLocaleString("en-US")} ms`;
}

/**
 * Formats a time in UTC, as `surus ctl` does, or as the seconds since the start of a simulated run.
 * @param {Data} data
 * @param {number} ms
 * @param {boolean} precise Whether to include the milliseconds.
 */
export function formatTime(data, ms, precise = false) {
  if (data.source === "simulation") return `${(ms / 1000).toFixed(3)} s`;
  const text = new Date(ms).toJSON();
  return text ? `${text.slice(0, precise ? -1 : -5).replace("T", " ")} UTC` : "an unknown time";
}

/**
 * @param {number} count
 * @param {string} noun
 */
export function formatCount(count, noun) {
  return `${count} ${noun}${count === 1 ? "" : "s"}`;
}
