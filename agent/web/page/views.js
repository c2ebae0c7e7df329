// The views and their addresses: `#/`, `#/channels`, `#/channels/ID`, `#/fees` and so on.

const VIEWS = ["channels", "fees", "group", "history", "settings", "setup"];
const nav = document.querySelector("nav");
const listeners = [];
/** The scroll position of each address, so that a long list is not lost over a channel's view. */
const scrolled = new Map();
let shown = location.hash;

export function current() {
  const [, view, channel] = shown.split("/");
  if (view === "channels" && channel) return { view: "channel", channel };
  return { view: VIEWS.includes(view) ? view : "overview" };
}

function focusHeading() {
  const headings = document.querySelectorAll("[data-view] :is(h1, h2)[tabindex]");
  [...headings].find(heading => heading.offsetParent)?.focus({ preventScroll: true });
}

function display() {
  const { view } = current();
  for (const place of document.querySelectorAll("[data-view]")) place.hidden = place.dataset.view !== view;
  const address = { overview: "#/", channel: "#/channels" }[view] ?? `#/${view}`;
  for (const link of nav.children) link.setAttribute("aria-current", link.hash === address ? "page" : "false");
}

function navigate() {
  if (location.hash === shown) return;
  scrolled.set(shown, scrollY);
  shown = location.hash;
  display();
  for (const listener of listeners) listener();
  focusHeading();
  scrollTo(0, scrolled.get(shown) ?? 0);
}

/** Shows a view before it returns. */
export function go(address) {
  location.hash = address;
  navigate();
}

export const onChange = listener => listeners.push(listener);

/** Hides the links of the views whose value is false; with null, all links. */
export function offer(views) {
  nav.hidden = !views;
  for (const [view, isOffered] of Object.entries(views ?? {})) nav.querySelector(`[href="#/${view}"]`).hidden = !isOffered;
}

history.scrollRestoration = "manual";
addEventListener("hashchange", navigate);
document.querySelector(".skip").addEventListener("click", focusHeading);
display();
