//! A member's limit that stops or slows the group's rebalancing, and its description for the
//! operator.

use debal_protocol::cycles::lending::WAIT_EPOCHS;
use debal_types::{ChannelId, NodeKey};

/// The most limits that one message describes. A longer list would obscure what to do first.
const DESCRIBED: usize = 3;
const POLICY_REMEDY: &str =
    "the node's fee rules, lnd's updatechanpolicy or Core Lightning's setchannel change that";

/// A member's setting, or the state of one of its channels.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limit {
    /// The member that can lift the limit.
    pub member: NodeKey,
    /// The setting and its value.
    pub kind: LimitKind,
}

/// The setting or state behind a [`Limit`]. A channel stands for the member's direction of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the fields are the channel and the value")]
pub enum LimitKind {
    /// The direction is disabled.
    Disabled { channel: ChannelId },
    /// Our graph has the channel, but no policy for the direction.
    MissingPolicy { channel: ChannelId, capacity_sat: u64 },
    /// The direction's largest HTLC.
    MaxHtlc { channel: ChannelId, sat: u64 },
    /// The direction's smallest HTLC, which a cycle or a rebate must reach.
    MinHtlc { channel: ChannelId, sat: u64 },
    /// The direction's fee, which the member must rebate, or a rebate must pay.
    Fee { channel: ChannelId, base_sat: u64, ppm: u64 },
    /// The direction's CLTV delta.
    TimeLock { channel: ChannelId, blocks: u32 },
    /// A recent cycle has failed in this direction.
    Failure { channel: ChannelId },
    /// The member lends only `sat` in the cycle's direction, because it keeps the balance within a
    /// range, its band.
    Band { channel: ChannelId, sat: u64 },
    /// The limit on the rebates that an opener lets one member owe it, and what is left of that
    /// limit. The opener is the party with the most credit left.
    Credit { left_sat: u64, limit_sat: u64 },
    /// The member's smallest cycle.
    MinAmount { sat: u64 },
    /// The member forwards no cycle.
    OpensOnly,
    /// The member does not trust a party or the leader.
    Trust { other: NodeKey },
    /// The only route passes this member, which does not lend.
    Bystander,
    /// The only route passes this member, which does not lend, and no request bids enough to pay
    /// it.
    UnpaidBystander,
    /// The member's bid does not pay for the cheapest route.
    Bid { channel: ChannelId, bid_ppm: u32, needed_ppm: u32 },
}

fn thousands(index: impl Into<u64>) -> String {
    debal_liquidity::thousands(index.into())
}

impl Limit {
    fn fact(&self, me: NodeKey, name: &dyn Fn(NodeKey) -> String) -> String {
        let is_own = self.member == me;
        let name = |node| if node == me { "you".to_owned() } else { name(node) };
        let member = name(self.member);
        // The subject, with the form of the verb that agrees with it.
        let subject =
            |own: &str, other: &str| format!("{member} {}", if is_own { own } else { other });
        let has = subject("have", "has");
        let lends = subject("lend", "lends");

        match self.kind {
            LimitKind::Disabled { channel } => format!("{has} disabled channel {channel}"),
            LimitKind::MissingPolicy { channel, .. } if is_own => {
                format!("this node's graph lacks your policy for channel {channel}")
            }
            LimitKind::MissingPolicy { channel, .. } => {
                format!("this node's graph lacks the policy of {member} for channel {channel}")
            }
            LimitKind::MaxHtlc { channel, sat } => {
                format!("{has} a max_htlc of {} sat on channel {channel}", thousands(sat))
            }
            LimitKind::MinHtlc { channel, sat } => format!(
                "{has} a min_htlc of {} sat on channel {channel}, above the cycle or a rebate",
                thousands(sat)
            ),
            LimitKind::Fee { channel, base_sat, ppm } => format!(
                "{} a fee of {} sat and {} ppm on channel {channel}, too much for the rebates",
                subject("charge", "charges"),
                thousands(base_sat),
                thousands(ppm)
            ),
            LimitKind::TimeLock { channel, blocks } => format!(
                "{has} a time lock of {} blocks on channel {channel}, and a cycle has at most {} \
                 in all",
                thousands(blocks),
                thousands(debal_protocol::cycles::limits::CLTV_DELTA)
            ),
            LimitKind::Failure { channel } => {
                format!("{has} recently failed an HTLC on channel {channel}")
            }
            LimitKind::Band { channel, sat: 0 } => format!("{lends} no more on channel {channel}"),
            LimitKind::Band { channel, sat } => {
                format!("{lends} only {} sat more on channel {channel}", thousands(sat))
            }
            LimitKind::Credit { left_sat, .. } => format!(
                "{has} a credit of only {} sat for another member's rebates",
                thousands(left_sat)
            ),
            LimitKind::MinAmount { sat } => {
                format!(
                    "{} part in no cycle below {} sat",
                    subject("take", "takes"),
                    thousands(sat)
                )
            }
            LimitKind::OpensOnly => format!("{} no cycle", subject("forward", "forwards")),
            LimitKind::Trust { other } => {
                format!("{} not trust {}", subject("do", "does"), name(other))
            }
            LimitKind::Bystander | LimitKind::UnpaidBystander => {
                let node = if is_own { "your node" } else { &member };
                format!("it passes {node}, which is offline, observing or outside the circle")
            }
            LimitKind::Bid { channel, bid_ppm, needed_ppm } => format!(
                "{} {} ppm for channel {channel}, and other nodes' fees need about {}",
                subject("bid", "bids"),
                thousands(bid_ppm),
                thousands(needed_ppm)
            ),
        }
    }

    fn remedy(&self, me: NodeKey) -> String {
        let is_own = self.member == me;
        let its = if is_own { "your" } else { "its" };

        let text = match self.kind {
            LimitKind::Disabled { .. } => {
                "it is enabled when the peers reconnect, or on lnd with lncli updatechanstatus"
            }
            LimitKind::MissingPolicy { channel, capacity_sat } => {
                let owner = if is_own { "your" } else { "that member's" };
                return format!(
                    "after a splice-out, Core Lightning keeps a max_htlc above the capacity, which \
                     lnd rejects; `lightning-cli -k setchannel id={channel} \
                     htlcmax={capacity_sat}sat` on {owner} node corrects it"
                );
            }
            LimitKind::MaxHtlc { .. } => {
                return format!(
                    "if {its} agent has lowered it, it rises with the balance within minutes; \
                     otherwise {POLICY_REMEDY}"
                );
            }
            LimitKind::MinHtlc { .. } | LimitKind::Fee { .. } | LimitKind::TimeLock { .. } => {
                POLICY_REMEDY
            }
            LimitKind::Failure { .. } => "a later epoch tries it again",
            LimitKind::Band { .. } => {
                "a wider band lends more, as with `debal set policy.lend_band 0.3`, as far as the \
                 channel's target, floor and exclusions allow"
            }
            LimitKind::Credit { left_sat, limit_sat } if left_sat < limit_sat / 2 => {
                "`debal rebates --settle` frees credit"
            }
            LimitKind::Credit { .. } => {
                "every member raises group.credit_member_sat and group.credit_total_sat, and \
                 restarts its agent"
            }
            LimitKind::MinAmount { sat } => {
                let half_sat = sat.div_ceil(2);
                return format!("`debal set rebalancing.min_payment_sat {half_sat}` halves it");
            }
            LimitKind::OpensOnly => {
                return format!(
                    "{its} `debal status` names the cause: lnd's rejecthtlc, or \
                     group.rebate_fees_sat"
                );
            }
            LimitKind::Trust { .. } if is_own => "you confirm members with `debal group trust`",
            LimitKind::Trust { .. } => "its operator confirms members with `debal group trust`",
            LimitKind::Bystander => {
                return format!(
                    "it is paid like any other node once the request has waited {WAIT_EPOCHS} \
                     epochs, and lends after `debal set goal balance mode act` and mutual trust"
                );
            }
            LimitKind::UnpaidBystander => {
                "no bid pays it, and it lends after `debal set goal balance mode act` and mutual \
                 trust"
            }
            LimitKind::Bid { .. } => {
                return format!(
                    "{its} `debal why` names the approval, fee limit, budget or payback limit that \
                     binds"
                );
            }
        };
        text.to_owned()
    }

    /// The first few of `limits` and their remedies, as a part of a sentence. It addresses the
    /// member `me` as "you".
    #[must_use]
    pub fn describe(limits: &[Self], me: NodeKey, name: &dyn Fn(NodeKey) -> String) -> String {
        let described = &limits[..limits.len().min(DESCRIBED)];
        let mut facts: Vec<String> = described.iter().map(|limit| limit.fact(me, name)).collect();
        if limits.len() > DESCRIBED {
            facts.push(format!("{} more limits apply", limits.len() - DESCRIBED));
        }

        let mut parts = vec![facts.join(", and ")];
        for remedy in described.iter().map(|limit| limit.remedy(me)) {
            if !parts.contains(&remedy) {
                parts.push(remedy);
            }
        }
        parts.join("; ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ADA: NodeKey = NodeKey([2; 33]);
    const BOB: NodeKey = NodeKey([3; 33]);

    fn describe_to(reader: NodeKey, kind: LimitKind) -> String {
        Limit::describe(&[Limit { member: ADA, kind }], reader, &|_| "ada".to_owned())
    }

    fn describe(kind: LimitKind) -> String {
        describe_to(BOB, kind)
    }

    #[test]
    fn the_reader_is_addressed_as_you() {
        let band = describe_to(ADA, LimitKind::Band { channel: ChannelId(0), sat: 0 });
        assert!(band.starts_with("you lend no more on channel 0x0x0;"), "{band}");

        let opens_only = describe_to(ADA, LimitKind::OpensOnly);
        assert!(opens_only.starts_with("you forward no cycle; your `debal"), "{opens_only}");

        let trust = describe_to(BOB, LimitKind::Trust { other: BOB });
        assert!(trust.starts_with("ada does not trust you; its operator"), "{trust}");
    }

    #[test]
    fn each_key_of_a_printed_command_has_a_value() {
        let band = describe(LimitKind::Band { channel: ChannelId(0), sat: 0 });
        assert!(band.starts_with("ada lends no more on channel 0x0x0;"), "{band}");

        let credit = describe(LimitKind::Credit { left_sat: 9, limit_sat: 9 });
        for text in [band, credit, describe(LimitKind::MinAmount { sat: 50_000 })] {
            let commands = text.split('`').filter_map(|part| part.strip_prefix("debal set "));
            for arguments in commands {
                assert_eq!(arguments.split(' ').count(), 2, "{text}");
            }
        }
    }
}
