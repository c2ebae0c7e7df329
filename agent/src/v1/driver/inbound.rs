//! Turns network events and requests from the rest of the agent into inputs of the node.

use super::{Driver, Fatal, Request, gossip_time, outbox};
use debal_net::{NetEvent, Warning};
use debal_protocol::effect::OperatorError;
use debal_protocol::input::{Input, Ticket};
use debal_protocol::message::Travel;
use debal_protocol::{NodeId, Reject, Verdict};

impl Driver {
    pub(super) fn on_net(&mut self, event: NetEvent) -> Result<(), Fatal> {
        match event {
            NetEvent::PeerUp(peer) => self.input(Input::PeerUp(NodeId(peer.0))).map(|_| ()),
            NetEvent::PeerDown(peer) => self.input(Input::PeerDown(NodeId(peer.0))).map(|_| ()),
            NetEvent::Direct { from, bytes } => {
                self.metrics.direct("in", bytes.len());
                self.on_bytes(Travel::Direct, Some(NodeId(from.0)), &bytes).map(|_| ())
            }
            NetEvent::Gossip { topic, bytes, token, .. } => {
                self.trace.received.push(gossip_time(&bytes));
                let verdict = self.on_bytes(outbox::travel(topic), None, &bytes)?;
                self.outbox.verdict(token, verdict);
                Ok(())
            }
            NetEvent::Listening(address) => {
                tracing::info!(%address, "listening");
                self.notify("listening", address.to_string());
                Ok(())
            }
            NetEvent::SendFailed { to, reason } => {
                tracing::debug!(%to, %reason, "a direct message failed; it will be resent");
                Ok(())
            }
            NetEvent::Warning(warning) => {
                match &warning {
                    // A member without peers cannot publish yet; it retries every epoch.
                    Warning::PublishFailed { .. } => tracing::debug!("{warning}"),
                    // The network has logged these itself.
                    Warning::AnchorUnreachable { .. } | Warning::ForeignNetwork { .. } => {}
                    _ => tracing::warn!("{warning}"),
                }
                self.notify("warning", warning.to_string());
                Ok(())
            }
        }
    }

    /// Opens an envelope and hands it to the node. Malformed messages are rejected here.
    fn on_bytes(
        &mut self,
        travel: Travel,
        from: Option<NodeId>,
        bytes: &[u8],
    ) -> Result<Verdict, Fatal> {
        let opened = self.node.open(travel, bytes).and_then(|message| {
            // A direct message must come from its signer, because direct messages are not relayed.
            let honest = from.is_none_or(|peer| peer == message.sender());
            honest.then_some(message).ok_or(Reject::unfitting("envelope", "another sender"))
        });
        match opened {
            Ok(message) => {
                self.metrics.message("in", message.message().name());
                self.input(Input::Message(message))
            }
            Err(reject) => {
                self.metrics.reject(reject.name());
                tracing::debug!(?travel, %reject, "message rejected");
                Ok(Verdict::from(&reject))
            }
        }
    }

    pub(super) fn on_request(&mut self, request: Request) -> Result<(), Fatal> {
        match request {
            Request::Operator { request, reply } => {
                if self.stop_at_tick_ms.is_some() && request.begins_work() {
                    let _ = reply.send(Err(OperatorError::Invalid("the agent is stopping")));
                    return Ok(());
                }
                self.next_ticket = self.next_ticket.saturating_add(1);
                let ticket = Ticket(self.next_ticket);
                self.waiting.insert(ticket, reply);
                self.input(Input::Operator { ticket, request }).map(|_| ())
            }
            Request::OperatorIf { condition, request, reply } => {
                if !condition(self.node.durable()) {
                    return Ok(());
                }
                self.on_request(Request::Operator { request, reply })
            }
            Request::Look(look) => {
                for change in self.changes.take() {
                    let step = change(&mut self.node, self.clock.now());
                    self.absorb(step)?;
                    self.commit()?;
                }
                look(&self.node, self.clock.now());
                Ok(())
            }
            Request::Input(input) => {
                if let Input::Channels { ends, .. } = &input {
                    // Cycles need connections to these peers.
                    ends.iter().for_each(|end| self.outbox.keep(end.peer));
                }
                self.input(input).map(|_| ())
            }
            Request::Stop { patience } => {
                let patience = u64::try_from(patience.as_millis()).unwrap_or(u64::MAX);
                let tick = self.clock.now().tick_ms.saturating_add(patience);
                // A second request to stop does not extend the first.
                self.stop_at_tick_ms.get_or_insert(tick);
                self.notify("stopping", "no new work is accepted".to_owned());
                Ok(())
            }
        }
    }
}
