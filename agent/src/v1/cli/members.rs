//! Commands about the others: channels with peers, the roster, joining and leaving it.
//!
//! They only speak to the running agent; nothing here may touch its files.

use super::channel::{ChannelAction, NewChannel, OneChannel};
use super::show;
use crate::api::{Op, OpenFields, PolicyFields};
use crate::cli::args::Target;
use crate::cli::{Failure, Shown, client, msat};
use crate::v1::genesis::FounderEntry;

/// `debal channel expect | open | list | cancel | close`.
pub fn channel(action: ChannelAction) -> Result<Shown, Failure> {
    let (new, opens) = match action {
        ChannelAction::Expect(new) => (new, false),
        ChannelAction::Open(new) => (new, true),
        ChannelAction::List { target } => {
            let listed = client::ask(&target, &Op::Channels)?;
            let text = show::channels(&listed);
            return Ok(Shown::new(listed, text));
        }
        ChannelAction::Cancel(OneChannel { channel, target }) => {
            let text = format!("channel {channel} was cancelled\n");
            let answer = client::ask(&target, &Op::CancelChannel { channel })?;
            return Ok(Shown::new(answer, text));
        }
        ChannelAction::Close(OneChannel { channel, target }) => {
            let closed = client::ask(&target, &Op::CloseChannel { channel })?;
            let text = show::closed(&closed);
            return Ok(Shown::new(closed, text));
        }
    };
    let (fields, target) = fields_of(new);
    let channel = fields.channel.clone();
    let (capacity, local) = (fields.capacity_msat / 1_000, fields.local_msat / 1_000);
    if opens {
        let opened = client::ask(&target, &Op::OpenChannel(fields))?;
        return Ok(Shown::new(opened, format!("channel {channel} is open\n")));
    }
    let agreed = client::ask(&target, &Op::ExpectChannel(fields))?;
    let status = client::ask(&target, &Op::Status)?;
    let text = format!(
        "agreed to {channel}. The peer must now run:\ndebal channel open {channel} --peer {} \
         --capacity {capacity} --local {}\n",
        status["node"].as_str().unwrap_or("NODE"),
        capacity.saturating_sub(local)
    );
    Ok(Shown::new(agreed, text))
}

fn fields_of(new: NewChannel) -> (OpenFields, Target) {
    let NewChannel { channel, peer, capacity, local, base_fee_msat, fee_ppm, target } = new;
    let capacity_msat = msat(capacity);
    let policy = PolicyFields {
        base_msat: base_fee_msat,
        ppm: fee_ppm,
        min_msat: 1,
        max_msat: capacity_msat,
        cltv: 0,
        disabled: false,
    };
    (OpenFields { channel, peer, capacity_msat, local_msat: msat(local), policy }, target)
}

/// `debal roster`.
pub fn roster(target: &Target) -> Result<Shown, Failure> {
    let roster = client::ask(target, &Op::Roster)?;
    let in_group = roster["group"].is_object();
    let text = if in_group {
        crate::cli::group_status::text(&roster["group"])
    } else {
        show::roster(&roster)
    };
    Ok(Shown::new(roster, text))
}

/// `debal sponsor`.
pub fn sponsor(entry: &str, target: &Target) -> Result<Shown, Failure> {
    let line: FounderEntry = serde_json::from_str(entry).map_err(|error| {
        Failure::invalid(format!(
            "invalid member entry: {error}; pass the line that `debal member` printed, in quotes"
        ))
    })?;
    if let Some(lightning) = line.lightning.clone() {
        client::ask(target, &Op::Bind { node: line.node.clone(), lightning })?;
    }
    let answer = client::ask(target, &Op::Sponsor { entry: line.entry() })?;
    let text = "member admitted; it can lead and vote in about 9 epochs, see `debal roster`\n";
    Ok(Shown::new(answer, text.to_owned()))
}

/// `debal leave`.
pub fn leave(target: &Target) -> Result<Shown, Failure> {
    let answer = client::ask(target, &Op::Leave)?;
    let text =
        "leaving; this node is removed from the roster in about 2 epochs, see `debal roster`\n";
    Ok(Shown::new(answer, text.to_owned()))
}
