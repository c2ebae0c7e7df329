// One cycle of a group as a picture, with each hop's fee and each party's price and share.

import { byId, decimal, draw, el, number, put, sat, short, spaced } from "./words.js";

const [WIDTH, HEIGHT] = [340, 280];
const RADIUS = 92;
/** An arrow ends this far from a node, in radians. */
const GAP = 0.15;
const LABEL_MAX = 10;

const OUTCOMES = { committed: "Settled", rolled_back: "Failed", refused: "Refused", stuck: "Stuck", pending: "Pending" };

/** A cycle's state in words. */
export function state({ outcome, reason, expiry_height }) {
  const expiry = ["pending", "stuck"].includes(outcome) && expiry_height ? `, expires at about block ${expiry_height}` : "";
  return `${OUTCOMES[outcome] ?? spaced(outcome)}${reason ? `: ${reason}` : expiry}`;
}

const HOP_SOURCES = { summary: "a member's summary", observed: "recent HTLCs", model: "the GNN", fallback: "a fallback prior" };

/** The source of a cycle's probability. */
export function scoreSource({ route, scorer, hidden_hops }) {
  if (scorer === "model") return "the leader's GNN";
  if (hidden_hops > 0) return "the leader's observations or fallback prior";
  return `the members' summaries${route.every(hop => hop.member) ? "" : ", and a fixed chance that other nodes are online"}`;
}

const FORECASTS = { gnn: "by the GNN's forecast", counts: "by the members' counts", uniform: "without a forecast" };

/** The leader's score of a cycle of loans. `names` has the sender of each hop. */
export function loanScore({ percent, forecast, best_hop }, names) {
  const receiver = names[(best_hop + 1) % names.length];
  return `loan score ${(percent / 100).toFixed(1)} ${FORECASTS[forecast]}; it most helps ${receiver}'s channel with ${names[best_hop]}`;
}

export const nameOf = ({ alias, node }) => alias || (node ? short(node) : "?");
const chance = ppm => `${Math.round(ppm / 10_000)} %`;
const point = (angle, radius) => [WIDTH / 2 + radius * Math.sin(angle), HEIGHT / 2 - radius * Math.cos(angle)];

/** The nodes on a circle, clockwise from the opener at the top. */
export function picture({ route, amount_msat, failed_hop }) {
  const step = (2 * Math.PI) / route.length;
  const parts = route.flatMap((hop, index) => {
    const angle = index * step;
    const end = angle + step - GAP;
    const [x, y] = point(angle, RADIUS);
    const [labelX, labelY] = point(angle, RADIUS + 17);
    const side = Math.sin(angle);
    const anchor = Math.abs(side) < 0.3 ? "middle" : side > 0 ? "start" : "end";
    const letters = [...nameOf(hop)];
    const label = letters.length > LABEL_MAX ? `${letters.slice(0, LABEL_MAX - 1).join("")}…` : letters.join("");
    const [chanceX, chanceY] = point(angle + step / 2, RADIUS - 22);
    const head = [point(end, RADIUS), point(end - 0.1, RADIUS + 5), point(end - 0.1, RADIUS - 5)];
    const fate = failed_hop == null || index < failed_hop ? "" : index === failed_hop ? "failed" : "unreached";
    return [
      draw("path", { class: `hop ${fate}`, d: `M${point(angle + GAP, RADIUS)} A${RADIUS},${RADIUS} 0 0 1 ${point(end - 0.05, RADIUS)}` }),
      draw("polygon", { class: `runner ${fate}`, points: head.join(" ") }),
      draw("circle", { class: hop.member ? "node own" : "node", cx: x, cy: y, r: 9 }),
      draw("text", { x: labelX, y: labelY + 5 - 4 * Math.cos(angle), "text-anchor": anchor }, label),
      draw("text", { x: chanceX, y: chanceY + 5, "text-anchor": "middle" }, hop.probability_ppm == null ? "" : chance(hop.probability_ppm)),
    ];
  });
  if (failed_hop != null) parts.push(draw("path", { class: "cross", d: `M${point((failed_hop + 0.5) * step, RADIUS)} m-8,-8 l16,16 m0,-16 l-16,16` }));
  const amount = draw("text", { x: WIDTH / 2, y: HEIGHT / 2 + 5, "text-anchor": "middle" }, sat(amount_msat));
  const label = `Route: ${[...route, route[0]].map(nameOf).join(", ")}`;
  return draw("svg", { viewBox: `0 0 ${WIDTH} ${HEIGHT}`, role: "img", "aria-label": label }, ...parts, amount);
}

function hopItem(hop, index) {
  const { fee_msat, amount_msat, probability_ppm, price_msat, share_msat } = hop;
  const facts = [
    index === 0 && "opener",
    fee_msat != null && `fee ${decimal(fee_msat)} sat (${number(Math.round((1e6 * fee_msat) / amount_msat))} ppm)`,
    probability_ppm != null && `probability ${chance(probability_ppm)}${hop.source ? `, by ${HOP_SOURCES[hop.source]}` : ""}`,
    share_msat != null && `price ${decimal(price_msat)} sat, share ${decimal(share_msat)} sat`,
  ];
  return el("li", {}, el("div", {}, el(hop.member ? "b" : "span", {}, nameOf(hop)), el("span", { class: "soft" }, facts.filter(Boolean).join(" · "))));
}

export function open(cycle) {
  const dialog = byId("cycle");
  put(byId("cycle-head"), `Cycle ${(cycle.id ?? "").slice(0, 8)}`);
  const score = cycle.loan_score ? ` It had the ${loanScore(cycle.loan_score, cycle.route.map(nameOf))}.` : "";
  put(dialog.querySelector(".outcome"), `${state(cycle)}. Its probability was ${chance(cycle.probability_ppm)}, by ${scoreSource(cycle)}.${score}`);
  dialog.querySelector(".drawing").replaceChildren(picture(cycle));
  dialog.querySelector(".items").replaceChildren(...cycle.route.map(hopItem));
  dialog.showModal();
}
