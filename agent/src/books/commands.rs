//! Builds `lncli` and `lightning-cli` commands for the operator to run. They never contain a
//! peer's alias, which is untrusted text.

use crate::books::peers::Candidate;
use crate::books::update::OpenChannel;
use crate::node::{Identity, NodeClient};
use debal_fees::state::{Channel, Policy};
use debal_text::shell_word;
use debal_types::ChannelId;
use std::net::SocketAddr;

/// The command-line client of a node.
pub(crate) struct Commands {
    is_lnd: bool,
    /// The program, with the option for a network other than mainnet.
    program: String,
}

/// A peer chooses its addresses, so only a plain host and port may enter a command.
fn is_plain_address(address: &str) -> bool {
    let is_name = |(host, port): (&str, &str)| {
        host.len() <= 255
            && host.starts_with(|first: char| first.is_ascii_alphanumeric())
            && host.chars().all(|letter| letter.is_ascii_alphanumeric() || "-.".contains(letter))
            && port.parse::<u16>().is_ok()
    };
    address.parse::<SocketAddr>().is_ok() || address.split_once(':').is_some_and(is_name)
}

impl Commands {
    pub(crate) fn of(node: &NodeClient, identity: &Identity) -> Self {
        Self::new(node.access.kind() == "lnd", &identity.network)
    }

    pub(crate) fn new(is_lnd: bool, network: &str) -> Self {
        let mut program = if is_lnd { "lncli" } else { "lightning-cli" }.to_owned();
        if !["", "mainnet", "bitcoin"].contains(&network) {
            program += &format!(" --network={}", shell_word(network));
        }
        Self { is_lnd, program }
    }

    /// A cooperative close that never becomes a force close. lnd refuses it if the peer is offline;
    /// Core Lightning would force it after 48 hours, unless the timeout is zero.
    pub(crate) fn close(&self, channel: &OpenChannel) -> String {
        let Self { is_lnd, program } = self;
        let id = &channel.close_id;
        if *is_lnd {
            format!("{program} closechannel --chan_point {id}")
        } else {
            format!("{program} -k close id={id} unilateraltimeout=0")
        }
    }

    /// Sets a `max_htlc` on Core Lightning, which lowers it further to exclude the reserve.
    pub(crate) fn set_cln_max_htlc(&self, channel: ChannelId, sat: u64) -> String {
        format!("{} -k setchannel id={channel} htlcmax={sat}sat", self.program)
    }

    /// Sets a channel's largest HTLC. lnd requires the present fees and CLTV delta with it.
    pub(crate) fn set_max_htlc(&self, channel: &Channel, msat: u64) -> String {
        let Self { is_lnd, program } = self;
        if !is_lnd {
            return self.set_cln_max_htlc(ChannelId(channel.chan_id), msat / 1_000);
        }

        let Policy { base_fee_msat, fee_ppm, time_lock_delta, .. } = channel.local_policy;
        format!(
            "{program} updatechanpolicy --base_fee_msat {base_fee_msat} --fee_rate_ppm {fee_ppm} \
             --time_lock_delta {time_lock_delta} --max_htlc_msat {msat} --chan_point {}",
            shell_word(&channel.channel_point)
        )
    }

    /// The commands that open a channel, with the fee rate that other nodes charge towards that
    /// peer.
    pub(crate) fn open(&self, peer: &Candidate, addresses: &[String], sat: u64) -> Vec<String> {
        let Self { is_lnd, program } = self;
        let key = peer.key.to_string();
        let ppm = peer.price_ppm;
        if !is_lnd {
            return vec![
                format!("{program} -k fundchannel amount={sat}sat id={key}"),
                format!("{program} -k setchannel feeppm={ppm} id={key}"),
            ];
        }

        // Prefer an address that needs no Tor.
        let usable = addresses.iter().filter(|address| is_plain_address(address));
        let address = usable.min_by_key(|address| address.contains(".onion:"));
        let connect = address.map(|address| format!(" --connect {}", shell_word(address)));
        let connect = connect.unwrap_or_default();
        vec![format!(
            "{program} openchannel --local_amt {sat} --fee_rate_ppm {ppm}{connect} --node_key {key}"
        )]
    }
}

/// A command in indented lines of at most 80 columns, which a shell joins again.
pub(crate) fn folded(command: &str) -> String {
    let mut text = " ".to_owned();
    let mut width = 1;
    for word in command.split(' ') {
        if width + 1 + word.len() > 78 {
            text += " \\\n   ";
            width = 3;
        }
        text += &format!(" {word}");
        width += 1 + word.len();
    }
    text + "\n"
}

#[cfg(test)]
mod tests {
    use super::*;
    use debal_types::NodeKey;

    #[test]
    fn a_peers_address_cannot_add_to_a_command() {
        let peer = Candidate {
            key: NodeKey([2; 33]),
            price_ppm: 700,
            own_rate_ppm: 0.0,
            channels: 5,
            median_channel_sat: 1,
            margin: 1.0,
        };
        let announced = ["a;reboot:1", "--push_amt:9", "x.onion:9735", "[2001:db8::1]:9735"];
        let commands = Commands::new(true, "signet").open(&peer, &announced.map(String::from), 9);
        let expected = format!(
            "  lncli --network=signet openchannel --local_amt 9 --fee_rate_ppm 700 \\\n    \
             --connect '[2001:db8::1]:9735' --node_key \\\n    {}\n",
            "02".repeat(33)
        );
        assert_eq!(folded(&commands[0]), expected);
    }
}
