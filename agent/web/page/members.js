// A group's members, the votes to promote or remove them, and the current election.

import { action, outcome } from "./actions.js";
import { administer, isAdmin, order } from "./admin.js";
import { drawElection } from "./election.js";
import { sure } from "./panels.js";
import { changeRing } from "./proposals.js";
import { selectedLabel } from "./rings.js";
import { byId, el, keep, put, short, span } from "./words.js";

/**
 * @typedef {{ key: string, alias: string, role: string, me: boolean, online: boolean, promotion_votes: number, removal_votes: number }} Member
 * @typedef {{ key: string, trusted: boolean, revoked?: boolean, listed?: boolean, delisted?: boolean, has_goal?: boolean | null, trusts_us?: boolean | null }} Trust
 * @typedef {object} Group
 * @property {Member[]} [members]
 * @property {string | null} [ring]
 * @property {number} majority The votes that a promotion or removal needs.
 * @property {{ trust?: Trust[] } | null} [cycles]
 * @property {number} epoch
 * @property {number} epoch_remaining_ms
 * @property {import("./election.js").Election | null} [election]
 */

const HOUR_S = 3600;

/** @param {string} selector @returns {HTMLElement} */
const find = selector => /** @type {HTMLElement} */ (document.querySelector(selector));

/** @param {Member} member */
const nameOf = ({ alias, key }) => alias || short(key);

const promote = action("promote", async (/** @type {string} */ member, /** @type {string} */ name) => {
  const group = selectedLabel();
  if (!(await sure(`Vote to make ${name} (${member}) a voter?`, "Vote"))) return null;
  const answer = await order({ op: "group_promote", group, member }, `Vote to make ${name} a voter.`);
  return answer && (answer.role === "voter" ? `${name} is now a voter.` : `Voted: ${answer.promotion_votes} of the ${answer.majority} votes needed.`);
});

const remove = action("remove_member", async (/** @type {string} */ member, /** @type {string} */ name, /** @type {string} */ role) => {
  const group = selectedLabel();
  const guests = role === "voter" ? " The guests that it has invited are removed with it." : "";
  if (!(await sure(`Vote to remove ${name} (${member}) from the group?${guests}`, "Vote"))) return null;
  const answer = await administer({ op: "group_remove", group, member }, `Vote to remove ${name}.`);
  return answer && (answer.role ? `Voted: ${answer.removal_votes} of the ${answer.majority} votes needed.` : `${name} has been removed.`);
});

const trust = action("trust", async (/** @type {string} */ member, /** @type {string} */ name) => {
  const group = selectedLabel();
  if (!(await sure(`Let ${name} (${member}) move your channels within the lending band, free of charge?`, "Trust"))) return null;
  return outcome(await administer({ op: "group_trust", group, member, revoke: false }, `Trust ${name}.`), `${name} is now trusted.`);
});

const distrust = action("distrust", async (/** @type {string} */ member, /** @type {string} */ name) => {
  if (!(await sure(`Stop lending to ${name} (${member})${selectedLabel() ? " in all groups" : ""}?`, "Distrust"))) return null;
  return outcome(await administer({ op: "group_trust", member, revoke: true }, `Stop lending to ${name}.`), `${name} now pays your usual prices.`);
});

/**
 * @param {string} label
 * @param {Member} member
 * @param {typeof remove} vote
 */
function voteButton(label, member, vote) {
  const onclick = vote(member.key, nameOf(member), member.role);
  return el("button", { type: "button", "aria-label": `${label} ${nameOf(member)}`, onclick }, `${label}…`);
}

/** Whether a member and this node lend to each other. @param {Trust} lending */
function lendingFacts({ trusted, revoked, listed, delisted, has_goal, trusts_us }) {
  return [
    listed && "listed",
    delisted && "deleted from your list",
    trusted ? "trusted" : revoked ? "trust revoked" : "not trusted",
    has_goal === null && "lends nothing so far",
    typeof has_goal === "boolean" && (has_goal ? "has the goal balance" : "lacks the goal balance"),
    typeof trusts_us === "boolean" && (trusts_us ? "trusts you" : "does not trust you"),
  ];
}

/** @param {Group | null} group @param {boolean} canVote */
export function showMembers(group, canVote) {
  const members = group?.members ?? [];
  const majority = group?.majority ?? 0;
  const voters = members.filter(member => member.role === "voter").length;
  /** A voter has no vote on its own removal. @param {Member} member */
  const isRemovable = member => !member.me && (member.role !== "voter" || voters > majority);
  const rows = members.map(member => {
    const lending = group?.cycles?.trust?.find(({ key }) => key === member.key);
    const trusted = lending?.trusted;
    /** A ring's listed members are changed by proposals. @param {import("./proposals.js").Change} change */
    const inRing = change => () => changeRing(group?.ring ?? undefined, change, member.key);
    const facts = [
      member.role,
      ...(lending ? lendingFacts(lending) : []),
      member.me ? "this node" : short(member.key),
      member.promotion_votes && `promotion: ${member.promotion_votes} of ${majority} votes`,
      member.removal_votes && `removal: ${member.removal_votes} of ${majority} votes`,
    ];
    return el("li", { class: !member.online && "offline" },
      el("div", { title: member.key }, nameOf(member), member.online ? null : " (offline)", el("span", { class: "soft" }, facts.filter(Boolean).join(" · "))),
      el("p", { class: "buttons" },
        isAdmin() && trusted === false ? voteButton("Trust", member, trust) : null,
        isAdmin() && trusted ? voteButton("Distrust", member, distrust) : null,
        canVote && member.role === "guest" ? voteButton("Promote", member, promote) : null,
        isAdmin() && lending?.delisted ? voteButton("Keep", member, inRing("add")) : null,
        canVote && isAdmin() && isRemovable(member) && !lending?.delisted
          ? voteButton("Remove", member, lending?.listed ? inRing("remove") : remove)
          : null));
  });
  keep(find("#group .roster"), rows, [group?.ring, ...rows.map(row => row.outerHTML)].join());
}

/** The agent's last report of the remaining time, and the end of the epoch that follows from it. */
let clock = { epoch: -1, remainingMs: 0, endsAt: 0 };

function showTimeLeft() {
  const seconds = Math.max(0, Math.ceil((clock.endsAt - performance.now()) / 1000));
  const left = seconds < HOUR_S ? `${Math.floor(seconds / 60)}:${String(seconds % 60).padStart(2, "0")}` : span(seconds);
  put(find("#election .left"), `Next election in ${left}`);
}

/** @param {Group | null} group */
export function showElection(group) {
  find("#election").hidden = !group?.election;
  if (!group?.election) return;
  const { epoch, epoch_remaining_ms: remainingMs, election } = group;
  if (epoch !== clock.epoch || remainingMs !== clock.remainingMs) clock = { epoch, remainingMs, endsAt: performance.now() + remainingMs };
  showTimeLeft();
  put(byId("election-head"), `Election of epoch ${epoch}`);
  keep(find("#election .ballots"), [drawElection(election)], JSON.stringify(election));
}

setInterval(showTimeLeft, 1000);
