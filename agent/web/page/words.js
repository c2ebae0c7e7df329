// Numbers, times and elements. Text from elsewhere only ever becomes text.

/** A whole number with separators between thousands. */
export const number = value => String(Math.trunc(value)).replace(/\B(?=(\d{3})+$)/g, ",");

/** An amount with its unit; below one sat in msat. */
export function sat(msat) {
  const value = Number(msat) || 0;
  if (value !== 0 && Math.abs(value) < 1000) return `${value} msat`;
  return `${number(value / 1000)} sat`;
}

/** One fee in sat. Above 1 sat, three decimals would read like thousands. */
export const decimal = msat => (msat / 1000 || 0).toLocaleString("en", { maximumFractionDigits: Math.abs(msat) < 1000 ? 3 : 1 });

/** A maximum price is rounded up, as the agent does. */
export const price = msat => `${number(Math.ceil(msat / 1000))} sat`;

/** `1 channel`, `2 channels`. */
export const counted = (count, what) => `${number(count)} ${what}${count === 1 ? "" : "s"}`;

/** Whole percents of a part. */
export const percent = (part, whole) => (whole > 0 ? Math.round((100 * part) / whole) : 0);

/** A channel's local share, rounded down as in the agent's sentences. */
export const localPercent = ({ local_msat, capacity_msat }) => Math.floor((100 * local_msat) / capacity_msat) || 0;

/** So long, roughly. */
export function span(seconds) {
  if (seconds < 90) return `${Math.round(seconds)} s`;
  if (seconds < 5400) return `${Math.round(seconds / 60)} min`;
  if (seconds < 172800) return `${Math.round(seconds / 3600)} h`;
  return `${Math.round(seconds / 86400)} days`;
}

/** How long ago, for people. */
export function ago(unixMs) {
  const seconds = (Date.now() - unixMs) / 1000;
  return seconds < 5 ? "just now" : `${span(seconds)} ago`;
}

/** The age of a figure, or nothing while it counts as current. */
export const age = unixMs => (unixMs && Date.now() - unixMs >= 15_000 ? ago(unixMs) : "");

export const short = hex => (hex && hex.length > 16 ? `${hex.slice(0, 8)}…${hex.slice(-4)}` : hex || "–");

/** `no_leader` as `no leader`. */
export const spaced = name => String(name ?? "").replaceAll("_", " ");

export const ppm = value => `${number(value)} ppm`;

/** A yield in ppm of the capital. */
export const yearly = value => `${(value / 10_000).toFixed(2).replace("-0.00", "0.00")} %`;

export const capitalized = text => text.charAt(0).toUpperCase() + text.slice(1);

/** The agent's messages mark commands with backticks. */
export const withCode = text => text.split(/`(debal [^`]*)`/).map((part, index) => (index % 2 ? el("code", {}, part) : part));

/** An element with attributes and children; strings become text nodes. */
export function el(tag, attributes = {}, ...children) {
  const element = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) {
    if (name === "onclick") element.addEventListener("click", value);
    else if (value === true) element.setAttribute(name, "");
    else if (value !== false && value != null) element.setAttribute(name, value);
  }
  element.append(...children.filter(child => child != null));
  return element;
}

const SVG = "http://www.w3.org/2000/svg";

/** The same for drawings. */
export function draw(tag, attributes = {}, ...children) {
  const element = document.createElementNS(SVG, tag);
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, value);
  element.append(...children);
  return element;
}

/** Changes text only where it differs, so that screen readers are not told twice. */
export function put(element, text) {
  if (element.textContent !== text) element.textContent = text;
}

/** Replaces a list only if `mark` has changed, so that no button moves under a finger. */
export function keep(place, items, mark) {
  if (place.dataset.mark === mark) return;
  place.dataset.mark = mark;
  place.replaceChildren(...items);
}

/** Fills a table. Each row is a list of cells; all but the first are figures. */
export function fillTable(table, heads, rows) {
  const line = (tag, cells) => el("tr", {}, ...cells.map((cell, index) => el(tag, { class: index > 0 && "number", scope: tag === "th" && "col" }, cell)));
  const lines = rows.map(cells => line("td", cells));
  keep(table.tHead, [line("th", heads)], heads.join());
  keep(table.tBodies[0], lines, lines.map(row => row.innerHTML).join());
}

export const byId = id => document.getElementById(id);
