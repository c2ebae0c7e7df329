// One election as a table: each member's VRF output, its vote, and the certificate.

import { counted, draw, el, short } from "./words.js";

/**
 * @typedef {{ key: string, alias: string, rank: string | null, voted_for: string | null }} Claim
 * @typedef {{ valid: boolean, votes: number, counted: number, error: string | null }} Certificate
 * @typedef {{ claims: Claim[], quorum: number, leader: string | null, round: number | null, certificate: Certificate | null }} Election
 */

/** A large group shows its lowest claims and its leader. */
const ROWS_MAX = 10;

/** A VRF output as a bar and a number between 0 and 1. @param {string} rank */
function output(rank) {
  const share = Number.parseInt(rank, 16) / 16 ** rank.length;
  const bar = draw("svg", { viewBox: "0 0 100 8", preserveAspectRatio: "none", "aria-hidden": true }, draw("rect", { width: 1 + 99 * share, height: 8 }));
  return el("span", { class: "draw", title: `VRF output ${rank}…` }, share.toFixed(3), bar);
}

/** @param {Election} election @param {(key: string) => string} nameOf */
function result({ claims, quorum, leader, round }, nameOf) {
  if (!leader) return `No leader: no member has the ${quorum} of ${counted(claims.length, "vote")} that it takes.`;
  const votes = claims.filter(claim => claim.voted_for === leader).length;
  const inRound = round ? ` in round ${round + 1}` : "";
  const passedOver = claims[0]?.key === leader ? "" : " Lower draws came from recent leaders, or too late.";
  return `${nameOf(leader)} won${inRound} with ${votes} of ${counted(claims.length, "vote")}; it takes ${quorum}.${passedOver} Voters that are new in this epoch, or absent, are not counted.`;
}

/** @param {Certificate} certificate */
function verification({ valid, votes, error }) {
  if (!valid) return el("p", { class: "alarm" }, `Invalid certificate: ${error}.`);
  return el("p", { class: "verified" }, `✓ Certificate verified: the VRF proof and ${counted(votes, "signed vote")}.`);
}

/** @param {Election} election @param {(claim: Claim) => string} remarkOn @returns {HTMLElement} */
export function drawElection(election, remarkOn = () => "") {
  const { claims, leader, certificate } = election;
  /** @param {string} key */
  const nameOf = key => claims.find(claim => claim.key === key)?.alias || short(key);
  const shown = claims.filter((claim, index) => index < ROWS_MAX || claim.key === leader);
  const rows = shown.map(claim => el("tr", { class: claim.key === leader && "elected" },
    el("td", {}, nameOf(claim.key), claim.key === leader ? " ★" : null),
    el("td", {}, claim.rank ? output(claim.rank) : el("span", { class: "soft" }, "no claim"), el("span", { class: "soft" }, remarkOn(claim))),
    el("td", {}, claim.voted_for ? nameOf(claim.voted_for) : "–")));
  const heads = ["Member", "VRF draw", "Voted for"].map(head => el("th", { scope: "col" }, head));
  const omitted = claims.length - shown.length;
  return el("div", { class: "election" },
    el("p", { class: "soft" }, "Each member draws a verifiable random number. All vote for the lowest, but skip recent leaders."),
    el("table", {}, el("thead", {}, el("tr", {}, ...heads)), el("tbody", {}, ...rows)),
    omitted ? el("p", { class: "soft" }, `And ${omitted} more.`) : null,
    el("p", {}, result(election, nameOf)),
    certificate && verification(certificate));
}
